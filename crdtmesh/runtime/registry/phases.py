"""Phases of a call and of an activation, as tables.

| call | it is | a deadline, or a lost caller, then means |
|---|---|---|
| QUEUED | in a mailbox, or not yet taken for a peer | it is taken out: not_applied |
| DISPATCHED | with a host or a peer | the caller is told `unknown`; a host's answer is still applied |
| RIDING | a read, answered by the node behind the turns before it | not_applied |
| HELD | done, its reply waits for the commit of the writes that it could have seen | unknown |
| DONE | replied to, or nobody waits | - |

An activation binds an actor to one host of this node. A replicated state is local, so LOADING lasts no time; an opaque
one waits in it until a majority was asked for the state.

|          | bound | loaded | load_failed | aged | redefined | idle | drained | host_lost |
|----------|-------|--------|-------------|------|-----------|------|---------|-----------|
| COLD     | LOADING |      |             |      |           |      |         |           |
| LOADING  |       | ACTIVE | COLD        |      | DRAINING  |      |         | COLD      |
| ACTIVE   |       |        |             | LOADING | DRAINING | COLD |        | COLD      |
| DRAINING |       |        |             |      | DRAINING  |      | COLD    | COLD      |

COLD activations are dropped; the calls in their mailbox are placed again.

An opaque state ages: a node that stood still, or is cut off, does not know that another one has taken its actors over.
So an activation that has had no word of a majority for `claims.REVALIDATE_NS` asks one again before it goes on.
"""

import enum
from types import MappingProxyType
from typing import Final


class TurnPhase(enum.Enum):
    """How far a call is; see the table above."""

    QUEUED = enum.auto()
    DISPATCHED = enum.auto()
    READ_PENDING = enum.auto()
    HELD = enum.auto()
    DONE = enum.auto()


class TurnKind(enum.IntEnum):
    """The kind of work that a call is, for a host or the node: `Turns` has a row for each."""

    HANDLER = enum.auto()
    """A host's handler."""
    OWN = enum.auto()
    """The same, called by the node itself: nobody waits, and the answer's requests beside the state are ignored."""
    READ = enum.auto()
    """The node: a default read action."""
    UPDATE = enum.auto()
    """The node: operations from outside, in the actor's queue."""
    STOP = enum.auto()
    """The node: takes the actor out of memory, in the actor's queue."""
    RESTORE = enum.auto()
    """The node: puts a revision in the place of the state, and takes the actor out of memory, in its queue."""


class Phase(enum.Enum):
    """Where in its life an activation is."""

    COLD = enum.auto()
    LOADING = enum.auto()
    ACTIVE = enum.auto()
    DRAINING = enum.auto()


class LifecycleEvent(enum.Enum):
    """An event that moves an activation on."""

    BOUND = enum.auto()
    """A host was chosen."""
    LOADED = enum.auto()
    """The state is there."""
    REDEFINED = enum.auto()
    """Its host is no longer the one to run it, or means another state by it; or somebody stopped the actor."""
    IDLE = enum.auto()
    """Nothing happened for the deactivation timeout."""
    DRAINED = enum.auto()
    """The last turn in flight was answered."""
    HOST_LOST = enum.auto()
    LOAD_FAILED = enum.auto()
    """Too few nodes could be asked for the state."""
    AGED = enum.auto()
    """There is a call, and no word of a majority for too long."""


class TimedTask(enum.IntEnum):
    """A task that a runtime does when its time has come; the parts that learn of a time arm it."""

    RETRY = enum.auto()
    """To place calls that have no place yet."""
    RESUME = enum.auto()
    """To ask for the next ballot."""
    MOVE = enum.auto()
    """To end activations that another node owns."""
    PASSIVATE = enum.auto()
    DECIDE = enum.auto()
    """To ask for the fates of refused writes."""
    SCHEDULE = enum.auto()
    """To make the calls of timers, and those that were for later."""
    JOBS = enum.auto()
    """To write down how far jobs are."""
    PUBLISH = enum.auto()
    """To publish the durable messages that wait until the node has caught up."""
    REPEAT = enum.auto()
    """To make plain writes again on whose value all voters had agreed."""


TRANSITIONS: Final = MappingProxyType(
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
"""The whole life cycle; a transition that is not in it can't happen."""
