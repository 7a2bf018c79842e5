# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of durable calls, jobs and messages, which the guides leave out."""

_TEXT = """
The guides to [durable calls](../guides/durable-calls.md), [jobs](../guides/jobs.md) and [topics](../guides/topics.md) have the usual cases. A *task* is a durable call, a job or a durable message.

## Tasks and majorities

- A node that starts or returns catches up with a majority before it runs any task. Without a majority it first waits ten seconds.
- A single-writer actor moves to that node only between two tasks, so no running task is repeated ([`test_handoffs.py`](../../tests/unit/crdtmesh/runtime/durable/test_handoffs.py)).
- The outbox calls of single-writer actors and cron occurrences belong to no node, so they wait for a majority.
- A cluster with [exactly two voters](../concepts/majorities.md#two-nodes) has its own rule for work without a majority.
- A node that starts or wakes without a majority does not run delayed calls and jobs that came due before then and had replicated, because the majority may have run or cancelled them. Sleep is a suspend, ten seconds in which the process did not run, or a forward step of the clock by as much, as when a virtual machine resumes. This does not apply with two voters.
- After such a step, a new call with a delay waits for up to two seconds until a voter confirms or corrects the time. Without an answer, the delay counts from the node's own clock, so the call does not run early. If that clock is wrong, the call may be late by the size of the step. Other results of the same host may wait for those two seconds too.
- If a node reaches some peers but no majority for ten seconds, the majority takes over its work, and also runs the calls and messages that are submitted there.

## Tasks that crash their host

If a host dies while it runs several calls, messages or jobs, that attempt counts against none of them. A task that was interrupted in this way twice becomes a suspect. A host runs one suspect at a time, however long that takes, and a crash then counts against that task. So only the task that crashes the host becomes a dead letter.

Each node counts the attempts of calls and messages in its own memory. If another node takes over, it counts from 1, so one call can crash the hosts of each node in turn. If a handler takes down the node as well, for example by exhausting the memory of a container that runs both, the count is lost and the call is retried without limit. Start the node without that host, and remove the call with `crdtmesh calls drop ID`.

A takeover or an orderly shutdown does not count as a job's crash. If a suspected job's node crashes, the job is taken over only as late as from a [silent node](../concepts/majorities.md#failover).

## Cancelling across nodes

`ctx.cancel_call` and replacing affect only the calls that have reached their node. During a partition, all cancelling is best effort: an unreachable node may still run the call. A node that has just started catches up first. If it finds no majority, `client.cancel_call` fails with the outcome `unknown`, unless the call was submitted there offline.

## Jobs in a partition

| Situation | What happens |
|---|---|
| A [majority](../concepts/majorities.md) is connected | It takes over the jobs of missing nodes. |
| A node is isolated | It keeps accepting jobs, runs them, and reports their outcomes. After a grace period of ten seconds it also starts the older jobs that it owns. The majority may run those too, so their `result()` and `cancel()` wait until the partition heals. |
| One of exactly two voters is missing | The remaining voter [takes over](../concepts/majorities.md#two-nodes), and can report and cancel all jobs. It runs the missing voter's jobs only on its own hosts. If that was a partition and both nodes finished a job, the owner's outcome replaces the other. |
| Half of three or more voters are missing | The jobs of the missing nodes wait for a majority, or for `crdtmesh members remove`. |

See also [what is not guaranteed](../concepts/guarantees.md#not-guaranteed). A job that a voter or non-voter accepted offline is not taken over until that node reaches a majority or is removed, because it may already have reported its outcome.

## One job id at two nodes

If two nodes accept and run the same job id, its nested calls and effects are usually applied once. They are applied twice if the two due times fall into different periods, which last half of `result_ttl` and at most 12 hours. This is how a job that reuses an expired id counts as new. Submitting with the same future `at=` and `result_ttl` avoids the risk.

## Jobs that cannot start

| Cause | When the job fails |
|---|---|
| Its actor has hosts, but a release has removed the action or given the actor a state | A day after its due time |
| No node knows its actor | A day after its due time, if the job's node has run for an hour. If the actor's hosts have only gone offline, the job waits for a host until its node restarts. |
| Its argument was lost with a disk before it had replicated | After a day, because a stopped node may have the argument. The error is `storage_failed`. Submitting the id again supplies the argument. |

## Durable messages

A node that has just started, or was out of contact, catches up before it stores a durable message. After its start it waits five seconds for a majority, or about 15 if gossip shows that a majority is alive, and then uses the subscriptions that it knows.

For an ordered subscriber, if an earlier message has not been replicated to the delivering node yet, later messages wait for it. If only an unreachable node may have it, the later messages are delivered after 15 seconds; the earlier message is then delivered out of order when that node returns. If a node becomes unreachable while the earlier message is being fetched from it, the 15 seconds start then.

## Pipes and forwards

A *route* is a pipe or a forward. These rules apply to the route of a durable call, durable message, cron occurrence or job.

| Case | What happens |
|---|---|
| The target has no host, or is overloaded | The work waits without using an attempt, and the first actor's handler does not run again. `crdtmesh calls` shows the reason. A subscriber with `in_order` gets no later message meanwhile. |
| The first actor is stateless, and its node restarts or another node takes over | Its handler runs again, because a waiting route is only in memory. |
| No host has declared the target, or its action | The work becomes a dead letter a day after its due time. |
| 1,024 routes of one actor wait, or 64 MiB of them | Its further work waits before the handler runs. The instances of a stateless template share this limit. |
| The target fails | The first action's retry policy applies. A stateful first actor repeats only the route, and a stateless one runs its handler again. |
| A stateless actor pipes another result in a retry, such as one with a timestamp | The target takes it for a new call. Results are compared as encoded bytes. With `repeat_calls`, so is each route after a failed attempt. |
| A stateful actor pipes more than 3 MiB | The result is not stored. It can wait for a host, but after a restart or a failure the work becomes a dead letter. |

## Late retries

An actor keeps the id of stored work for as long as that work [can run again](../guides/errors.md#idempotent-retries). The id counts only for that work, so a later call may reuse it after the deduplication window. A stateless actor's retry does not request the same durable effects again.

| An actor keeps | Up to | Beyond that |
|---|---|---|
| Single-writer: the durable calls and messages that it has applied | 4,096 | New work displaces the oldest dead letter, or waits if there is none. A dead letter that may have been displaced runs only if forced. |
| Single-writer: the routes and nested calls of unfinished work | 2,048 | The oldest is displaced. A nested call is then applied again. Work whose route may have been applied becomes a dead letter that runs only if forced. After a restart or a takeover, that includes a stateless actor's backlog if it is older than the displaced id. |
| CRDT: the ids of unfinished work | 4,096 | The oldest falls back to the deduplication window. |
| Any: the nested calls of jobs | 1,024 | The oldest is applied again. |
| Any: the unconfirmed calls of one other cluster, for all instances of a template together | 4,096 | The oldest falls back to the deduplication window, and finished calls go first. A single-writer actor still has its [receipt](sites.md#exactly-once). |

Before you run `crdtmesh calls retry --force ID`, check the state of the actor that the dead letter names. If the first actor still has its record, only the route is repeated. Otherwise its handler runs again too.

While a member runs version 0.5.0, ids last as they do in that version.
"""


def durable_work() -> str:
    """Returns the page's text."""
    return _TEXT
