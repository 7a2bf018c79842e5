"""The kinds of work that a replica schedules: flush steps, timers and maintenance tasks.

A `FlushStep` runs before the next disk write. A `Timer` is a deadline, such as a call's timeout or a delayed
write. A `MaintenanceTask` keeps replicas converged, and runs only while the disk is writable. A node without peers is
not woken for maintenance tasks; it runs those that are due when it is awake anyway.
"""

import enum
from collections.abc import Hashable
from typing import Final

from gossip.timers import NEVER_NS, Timers

__all__ = ["BY_VOTER_LISTS", "NEVER_NS", "FlushStep", "MaintenanceTask", "Timer", "TimerKey", "Timers"]


class FlushStep(enum.IntEnum):
    """The components that may have work to do before the next disk write, in the order in which they run."""

    BACKGROUND = enum.auto()
    SUCCESSION = enum.auto()
    RECOVERY = enum.auto()
    HANDOVER = enum.auto()
    VOTER = enum.auto()
    COORDINATOR = enum.auto()
    LEASE = enum.auto()
    TOKENS = enum.auto()
    EVENT_WRITER = enum.auto()
    """The event writer runs last, because it passes the records of all steps to the disk."""


BY_VOTER_LISTS: Final = (
    FlushStep.RECOVERY,
    FlushStep.HANDOVER,
    FlushStep.VOTER,
    FlushStep.COORDINATOR,
    FlushStep.LEASE,
)
"""The flush steps that depend on the voter lists."""


class Timer(enum.IntEnum):
    """The kinds of timers. The second item of a `TimerKey` distinguishes timers of the same kind."""

    LEVEL = enum.auto()
    TOKEN = enum.auto()
    EXPLANATION = enum.auto()
    WRITE = enum.auto()
    """Writes the records whose disk write was postponed because no reply waits for them."""
    FORWARD = enum.auto()
    """Forwards batched events to this node's neighbours in the spanning tree (`push.tree`)."""
    PUSH = enum.auto()
    """Sends pushes that were delayed for batching."""
    LEASE = enum.auto()
    """Renews the lease under which this node runs durable calls and jobs (`quorum.lease.lease`), or lets it expire."""
    AGE = enum.auto()
    """Fires whenever this node's time as the only voter doubles, to record the mesh's age (`quorum.bootstrap`)."""
    BASES = enum.auto()
    """Moves the dots of ended runs into the shared bases (`ended_runs.base_exchange`)."""
    STREAMS = enum.auto()
    """Sweeps streams, and ends their followers' waits at gaps (`streams.streams`)."""
    SUCCESSION = enum.auto()
    """Claims and confirms ended runs, so that counters can fold their totals (`ended_runs.succession`)."""
    ANNOUNCE = enum.auto()
    """Emits the next `Changed` events of a large shard transfer."""
    BACKGROUND = enum.auto()
    """Ends the pause after a step of background work (`pacing`)."""


TimerKey = tuple[Timer, Hashable]


class MaintenanceTask(enum.IntEnum):
    """The kinds of background work that keep replicas converged."""

    ROUND = enum.auto()
    """Starts an anti-entropy round with a peer."""
    LACK = enum.auto()
    """Requests missing events from peers, after a grace period in which their pushes could still have arrived."""
    TRIM = enum.auto()
    AUDIT = enum.auto()
    STEP = enum.auto()
    """Continues hashing a shard for an audit or a shard transfer, which is too slow for one event loop iteration."""
