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
"""


def durable_work() -> str:
    """Returns the page's text."""
    return _TEXT
