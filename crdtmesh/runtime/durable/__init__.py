"""Work that outlives its node: durable and delayed calls, messages, jobs, cron schedules, timers and projections.

A *task* is written once, with the state of the turn that requested it, and is then only removed. Every node stores all
tasks. Calls and messages share one delivery core. Jobs (`jobs`) use the same lease, heap, retry decision, rule for
poison tasks and dead letters. They have their own dispatcher and limit, because each job has an owner and occupies a
slot of a particular host (`docs/internals/design/runtime.md#job-records`).

    control, listing          an operator's commands and lists
    scheduler                 due times; routes changed entries to the other packages
    schedules, projections    cron schedules and timers; the delivery of events
    expiry                    the end of instances
    delivery                  ownership of queues, in-flight limits, attempts, completions and dead letters
    jobs, calls, messages     the three kinds of stored work
    tasks                     what those share: `ScheduledCall`, the `Source` protocol, and the retry decision

The normal life of a delayed call, which node A accepts and node B owns:

    A               stores the call, acknowledges it, and replicates it
    every node      puts the call into its actor's task list when the voters' clock reaches its due time
    B ──► voters    renews its lease twice per second (`replication.quorum.lease.lease`)
    B ──► voters    once per queue: writes its name into the queue's register, then catches up
    B ──► host      runs the turn; an opaque state records the task as applied (`turns.deduplication.task_pins`)
    B               removes the call, batched with calls that ended within 20 ms, and replicates the removal
    other nodes     drop the call from their task lists; they have done no other work for it

`docs/concepts/guarantees.md` has the contract, and `tests/simulation/durable_work_model.py` models its rules.
"""
