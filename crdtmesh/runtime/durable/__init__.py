"""Work that outlives its node: durable and delayed calls, messages, jobs, cron schedules, timers and projections.

A *task* is written once, with the state of the turn that requested it, and is then only removed. Every node stores all
tasks. Calls and messages share one delivery core. Jobs (`jobs`) use the same lease, heap, retry decision, rule for
poison tasks and dead letters. They have their own dispatcher and limit, because each job has an owner and occupies a
slot of a particular host (`docs/internals/decisions/runtime/job-records.md`).

    task            `ScheduledCall`, `TaskList`, and the `Source` protocol
    scheduler       due times; routes changed entries to the other components
    call_queue      the source of calls; `messages` has the source of messages
    ownership       which node runs a queue; the package `liveness` says whether its owner has failed
    own_work        what a node runs without a majority, with `shared_calls`
    outbox_relay    moves confirmed calls out of a state; `stranded_outboxes` finds those that a crash left there
    dispatcher      in-flight limits and the start of tasks; `parking` holds the task lists that must wait
    load_window     limits how many actors load their state for a task at once
    retry           the retry decision; `attempts` counts failures and isolates poison tasks
    completions     removals in batches, reply calls, and `dead_letters`
    call_commands   list, retry, drop and cancel, with `call_index`, `call_list` and `cancellation`
    queue_control   pause and resume (`registry.pauses`); finds and drops waiting work by selector

The normal life of a delayed call, which node A accepts and node B owns:

    A               stores the call, acknowledges it, and replicates it
    every node      puts the call into its actor's task list when the voters' clock reaches its due time
    B ──► voters    renews its lease twice per second (`replication.quorum.lease`)
    B ──► voters    once per queue: writes its name into the queue's register, then catches up
    B ──► host      runs the turn; an opaque state records the task as applied (`turns.task_pins`)
    B               removes the call, batched with calls that ended within 20 ms, and replicates the removal
    other nodes     drop the call from their task lists; they have done no other work for it

`docs/concepts/guarantees.md` has the contract, and `tests/simulation/durable_work_model.py` models its rules.
"""
