"""Phases of a call and of an activation, as tables.

| Phase | The call is | If its deadline passes |
|---|---|---|
| QUEUED | in a mailbox, or not yet sent to a peer | it is removed, with the outcome `not_applied` |
| DISPATCHED | at a host or a peer | the outcome is `unknown`; a host's result is still applied |
| READ_PENDING | a read that the node answers after the turns ahead of it | the outcome is `not_applied` |
| HELD | finished, but its reply waits until the writes that it saw are committed | `unknown`; a read is `not_applied` |
| DONE | answered, or no longer awaited | - |

An activation binds an actor to one host of this node. A CRDT state is available locally, so LOADING ends at once. An
activation with an opaque state stays in LOADING until it has read the state from a majority, unless the actor is
declared as available or writes at the level `local`.

|          | bound | loaded | load_failed | aged | redefined | idle | drained | host_lost |
|----------|-------|--------|-------------|------|-----------|------|---------|-----------|
| COLD     | LOADING |      |             |      |           |      |         |           |
| LOADING  |       | ACTIVE | COLD        |      | DRAINING  |      |         | COLD      |
| ACTIVE   |       |        |             | LOADING | DRAINING | COLD |        | COLD      |
| DRAINING |       |        |             |      | DRAINING  |      | COLD    | COLD      |

COLD activations are dropped; the calls in their mailbox are placed again, or fail if the state could not be loaded.

A node that was paused or partitioned does not know whether another node has taken over its actors. An activation that
has had no majority confirmation for `claims.REVALIDATE_NS` has therefore *aged*, and reloads before its next turn.
"""

import enum
from typing import Final


class TurnPhase(enum.Enum):
    """How far a call has progressed. The table in the module's docstring describes each phase."""

    QUEUED = enum.auto()
    DISPATCHED = enum.auto()
    READ_PENDING = enum.auto()
    HELD = enum.auto()
    DONE = enum.auto()


class TurnKind(enum.IntEnum):
    """What an item in an actor's mailbox requests, which decides whether a host or the node executes it."""

    HANDLER = enum.auto()
    """A call of a handler at a host."""
    OWN = enum.auto()
    """A handler call that the node originates, such as `init` or `resolve`.

    Nobody waits for its reply, and any further calls that the handler requests are ignored.
    """
    READ = enum.auto()
    """A built-in read action such as `get`, which the node answers with the state, without calling the host."""
    UPDATE = enum.auto()
    """A direct update of the state (`State.Update`), without a handler. The node applies it in mailbox order."""
    STOP = enum.auto()
    """A request to passivate the actor. The node handles it in mailbox order."""
    RESTORE = enum.auto()
    """A request to reset the state to a saved revision and passivate the actor. It is handled in mailbox order."""


class Phase(enum.Enum):
    """The phase of an activation: not in memory, loading its state, running, or finishing its last turns."""

    COLD = enum.auto()
    LOADING = enum.auto()
    ACTIVE = enum.auto()
    DRAINING = enum.auto()


class LifecycleEvent(enum.Enum):
    """An event that changes the phase of an activation."""

    BOUND = enum.auto()
    """A host was chosen for the activation."""
    LOADED = enum.auto()
    """The state has been loaded."""
    REDEFINED = enum.auto()
    """The activation must end, because its node, host or definition changed, or the actor was stopped."""
    IDLE = enum.auto()
    """The actor is idle and is passivated, because its deactivation timeout has passed or it was evicted or deleted."""
    DRAINED = enum.auto()
    """The host has finished the last turn in flight of an activation that is ending."""
    HOST_LOST = enum.auto()
    LOAD_FAILED = enum.auto()
    """The state could not be read from a majority."""
    AGED = enum.auto()
    """The local state may be stale, so it must be reloaded from a majority before the next call runs."""


class TimedTask(enum.IntEnum):
    """A task that the runtime runs when its timer fires. The component that knows the due time arms the timer."""

    RETRY = enum.auto()
    """Tries again to find a host or peer for the calls that have none."""
    FETCH = enum.auto()
    """Resumes the writes that wait for an entry that looks expired (`routing.expiry_reads`)."""
    RESUME = enum.auto()
    """Requests new ballots for preempted activations after their backoff, and retries updates that need a ballot."""
    MOVE = enum.auto()
    """Ends the activations of actors that should now run on another node."""
    PASSIVATE = enum.auto()
    DECIDE = enum.auto()
    """Asks a majority again about writes whose outcome is still unknown (`turns.ballots.in_doubt_writes`)."""
    SCHEDULE = enum.auto()
    """Starts the timer calls and delayed calls that are due."""
    PACE = enum.auto()
    """Starts some of the timer calls and plain messages that wait (`routing.pacer`)."""
    JOBS = enum.auto()
    """Does the bookkeeping for jobs that is due, such as storing their progress."""
    PUBLISH = enum.auto()
    """Publishes the durable messages that were held back until this node had learned the subscriptions."""
    REBALANCE = enum.auto()
    """Takes prefetched messages back from slow consumers (`durable.control.recalls`)."""
    HANDOFF = enum.auto()
    """Asks again whether a moving actor has finished its task on another node (`durable.delivery.handoffs`)."""
    REPEAT = enum.auto()
    """Repeats under a ballot the writes that reached a linearizable register without one (`routing.reproposals`)."""
    RELAY = enum.auto()
    """Looks for outbox calls that a failed node has left in a state (`durable.calls.stranded_outboxes`)."""
    FINISHED = enum.auto()
    """Drops the records of tasks that have no other copy (`durable.tasks.finished_tasks`)."""
    REPAIR = enum.auto()
    """Checks the instances that have no record (`durable.expiry.repairs`)."""
    LINKS = enum.auto()
    """Looks for live nodes that are linked to too few voters (`liveness.partial_links`)."""
    DETECT = enum.auto()
    """Asks the peers whether they miss the same nodes (`liveness.failure_detector`)."""
    REQUESTS = enum.auto()
    """Fails the requests to peers whose timeout has passed (`routing.peer_requests`)."""
    WITHHOLD = enum.auto()
    """Releases the work that an interrupted drop has kept from starting."""
    SHARE = enum.auto()
    """Records that a majority has this node's delayed calls (`durable.calls.shared_calls`)."""
    RIGHTS = enum.auto()
    """Fetches rights of bounded counters, and resumes the decrements that wait for them."""
    EXPIRE = enum.auto()
    """Ends the instances whose states have expired (`durable.expiry.instance_expiry`)."""
    OPEN_WORK = enum.auto()
    """Indexes the stored work that can still run (`durable.delivery.open_work`)."""
    WAITING_ROUTES = enum.auto()
    """Forgets the waiting pipes and forwards whose work has ended."""
    PIPED_RESULTS = enum.auto()
    """Removes the large piped results whose work has ended."""
    STANDING = enum.auto()
    """Notices that a node which has returned has caught up (`standing`)."""
    SHED = enum.auto()
    """Orders the calls that wait for a host, and refuses those that cannot meet their deadline (`backlogs`)."""


TRANSITIONS: Final = frozendict(
    {
        (Phase.COLD, LifecycleEvent.BOUND): Phase.LOADING,
        (Phase.LOADING, LifecycleEvent.LOADED): Phase.ACTIVE,
        (Phase.LOADING, LifecycleEvent.LOAD_FAILED): Phase.COLD,
        (Phase.LOADING, LifecycleEvent.REDEFINED): Phase.DRAINING,
        (Phase.LOADING, LifecycleEvent.HOST_LOST): Phase.COLD,
        (Phase.ACTIVE, LifecycleEvent.AGED): Phase.LOADING,
        (Phase.ACTIVE, LifecycleEvent.REDEFINED): Phase.DRAINING,
        (Phase.ACTIVE, LifecycleEvent.IDLE): Phase.COLD,
        (Phase.ACTIVE, LifecycleEvent.HOST_LOST): Phase.COLD,
        (Phase.DRAINING, LifecycleEvent.REDEFINED): Phase.DRAINING,
        (Phase.DRAINING, LifecycleEvent.DRAINED): Phase.COLD,
        (Phase.DRAINING, LifecycleEvent.HOST_LOST): Phase.COLD,
    }
)
"""All legal transitions. Any other transition is a bug."""
