"""Chores of a replica: its work before a group is closed, and later, by timers.

`Timer`s are for calls and records that wait. `MaintenanceTask`s keep the replicas alike: they are done while there are
peers and the disk takes writes. A node by itself is not woken for them, and does those that are due when it is awake
anyway.
"""

import enum
from collections.abc import Hashable
from typing import Final

from gossip.timers import NEVER_NS, Timers

__all__ = ["BY_VOTER_LISTS", "NEVER_NS", "FlushStep", "MaintenanceTask", "Timer", "TimerKey", "Timers"]


class FlushStep(enum.IntEnum):
    """The parts that may have work before the open group is closed, in the order of their turns."""

    RECOVERY = enum.auto()
    HANDOVER = enum.auto()
    VOTER = enum.auto()
    COORDINATOR = enum.auto()
    LEASE = enum.auto()
    TOKENS = enum.auto()
    OUTLET = enum.auto()
    """It closes the group."""


BY_VOTER_LISTS: Final = (
    FlushStep.RECOVERY,
    FlushStep.HANDOVER,
    FlushStep.VOTER,
    FlushStep.COORDINATOR,
    FlushStep.LEASE,
)
"""The parts that depend on the voter lists."""


class Timer(enum.IntEnum):
    """The purposes of timers; the token beside one tells several of a kind apart."""

    LEVEL = enum.auto()
    TOKEN = enum.auto()
    EXPLANATION = enum.auto()
    WRITE = enum.auto()
    """Records that were left to be written later."""
    PASS_ON = enum.auto()
    """Events that were gathered for the neighbours."""
    PUSH = enum.auto()
    """Pushes that waited for the next ones."""
    LEASE = enum.auto()
    """The lease is to be renewed, or expires."""
    AGE = enum.auto()
    """A node has been the only voter for twice as long as before."""


TimerKey = tuple[Timer, Hashable]


class MaintenanceTask(enum.IntEnum):
    """The kinds of work that keep replicas alike."""

    ROUND = enum.auto()
    """To compare with a peer."""
    LACK = enum.auto()
    """To ask for events that were missing, if they still are."""
    TRIM = enum.auto()
    AUDIT = enum.auto()
    STEP = enum.auto()
    """The next slice of work that is too long for one turn."""
