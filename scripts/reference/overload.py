# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rules of load shedding."""

_TEXT = """
A node that gets more requests than it can serve keeps serving at its capacity. It refuses the rest early, with the code `mailbox_full` and the outcome `not_applied`, so they are safe to retry after a pause. For what to do about it, see the [runbook](../operations/runbooks.md#an-overloaded-node).

## Deadlines

A call has one timeout, from the client to the handler. Each step passes on the time that is left, so no clocks are compared. The Python, Go and TypeScript hosts skip a call that has expired or was cancelled before its turn starts.

A call that times out in a mailbox fails as `not_applied`. Once its host has it, the outcome of a timeout is `unknown`, even if the host skips it.

## Queues

| Queue | A request waits for |
|---|---|
| A host | Handlers that block it. In Go, these are handlers that occupy all processors. |
| An actor's mailbox | The actor's earlier turns |
| A client's stream of reads and updates | The node's event loop, or one of the stream's 1,024 requests in flight |
| Large updates: over 40 KiB or 64 operations | The node's worker thread |

The node measures a queue while it has a backlog, separately for each action. That takes three turns, and at least 150 ms. It then predicts when each request will end:

- No request is refused until the queue has really kept one waiting for nine tenths of that request's timeout. So a burst whose first turns are slow is served.
- The first request is then refused when its predicted wait exceeds one and a half times the time that it has left.
- From then on, a request must fit with a tenth of its timeout to spare. A call that waits for a host must also leave the time that its action's turns have recently taken, up to half of its timeout. This ends after a second without a refusal.

Under a lasting overload, the requests that succeed therefore take most of their timeout. Shorter timeouts give shorter queues.

These wait instead of being refused for their deadline: one-way calls, effects, messages, durable calls, jobs, the node's own timers and projections, pipes and forwards, and the later items of a stream. Waiting costs durable work no attempt.

## Fairness

The callers of a busy host take turns. A caller is one client connection, one peer, or the node itself. All HTTP and unary gRPC calls of a node count as one caller. Within a caller's share, its actors take turns, and so do the instances of a template.

One caller's calls to an actor keep their order, and no call passes a one-way call. If a mailbox is full, a new call displaces the last call of a caller that has over twice as many in flight.

## Concurrent actors

A call of a [concurrent actor](../guides/actors.md#concurrent-actors) needs one of its host's *slots*. There are 256 by default and at most 4,096, for all actions and instances together. Calls that wait for a slot follow the rules above, and instances take turns. If calls of a stateless actor fail while they wait, the error and the log event `actor.calls_queued` name the option.

| Subject | Rule |
|---|---|
| Placement | A node with a host runs its own calls. A named actor's calls go to the least busy of that node's hosts, and an instance stays on one of them. A node without a host uses the peer to which it has the fewest calls in flight. |
| `init` | Runs on each host, before that host's calls. |
| Timeouts | A call holds its slot until its handler has ended. A thread cannot be cancelled, so give blocking requests a timeout. |
| Durable calls | Use slots, on the node that owns the actor's queue. At most 256 are in flight. |
| Messages | Use slots, and are shared among all hosts. A host holds at most 64 durable messages of a subscriber, or its `prefetch`. |
| Ordered subscribers | Run on one node, one message at a time, beside the limit. |
| Timers | Run on one node. An occurrence is skipped while the previous one runs. |
| Jobs | Have their own `limit`. |
| Streams | Need no slot. A synchronous Python generator has one thread for its whole stream. |
| Nested calls | A handler may call its own actor or template, directly or through others. If the call runs on the same node, it needs no slot and cannot deadlock. A call through `ctx.client` or `ctx.blocking_client` needs one. |
| Nodes of 0.5.0 | A host of such a node warns, and takes one call at a time. Such a node sends its calls to one node. |

`python -m benchmarks concurrent_calls` offers 500 calls a second to an action of 0.2 s on three nodes.

## Limits

- Waits inside a handler, such as for a lock or a connection pool, are invisible to the node, because it does not limit how many actors wait at once. Bound such waits in the handler, or with the limit of a concurrent actor.
- Hosts that do not report when they start a turn, such as Spawn's HTTP hosts, have mailboxes that are bounded only by count.
- A refusal costs the node and the client CPU time too. A flood of the cheapest requests lowers the capacity, so use a [rate limit](../operations/security.md#endpoints) for clients that you do not control.

## Monitoring

| In `crdtmesh status --format json` | Metric | Meaning |
|---|---|---|
| `queue.delay_ms` | `crdtmesh_queue_delay_seconds` | The longest wait in a backlog during the last second |
| `queue.refused` | `crdtmesh_queue_refused_total` | Requests that were refused for their deadline |

`crdtmesh status` also warns for a minute after a refusal. `python -m benchmarks overload` measures a burst of ten times the capacity.
"""


def overload() -> str:
    """Returns the page."""
    return _TEXT
