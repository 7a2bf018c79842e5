"""Asks for a checkpoint soon after a user's entry was deleted.

Until a checkpoint has trimmed the log, the log still has the entry's earlier updates, and a backup would copy them.
"""

from collections.abc import Callable
from typing import Final

from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.state.entries.stream_keys import STREAM_MARK
from crdtmesh.replication.task_kinds import NEVER_NS, Timer, TimerKey, Timers

DELAY_NS: Final = 4_000_000_000
"""The wait for further deletions, so that all entries of one customer share a checkpoint."""

INTERVAL_NS: Final = 60_000_000_000
"""The minimum time between two such checkpoints. It bounds their cost where entries expire all the time."""

# The delay of the disk write that stores a deletion which nothing waits for, and of a start while a checkpoint runs.
_SOON_NS: Final = 1_000_000_000

_TIMER: Final = (Timer.WRITE, "erasure")


class Erasures:
    """Decides when deletions need a checkpoint. Its timer causes the disk write with which that begins."""

    def __init__(self, timers: Timers[TimerKey], now_ns: Callable[[], int]) -> None:
        self._timers = timers
        self._now_ns = now_ns
        self._due_ns = NEVER_NS
        self._earliest_ns = now_ns()
        # Whether the next disk write has a deletion. A checkpoint that begins with that write does not trim it.
        self._is_unwritten = False

    def deleted(self, system: str, key: str = "") -> None:
        """Records that an entry was deleted, or without `key` that some entries may have been."""
        if system == MESH_SYSTEM or (
            SEPARATOR in key and f"{STREAM_MARK}/" not in key
        ):  # a stream's blocks hold users' data
            return
        self._is_unwritten = True
        if self._due_ns == NEVER_NS:
            self._schedule()
            self._timers.arm_by((Timer.WRITE, None), self._now_ns() + _SOON_NS)

    def take_due(self, *, is_running: bool) -> bool:
        """Returns whether a checkpoint must begin with the disk write that is being prepared. Call it for each one."""
        now_ns = self._now_ns()
        is_unwritten, self._is_unwritten = self._is_unwritten, False
        if now_ns < self._due_ns:
            return False
        if is_running:  # that checkpoint may have begun before the deletion
            self._timers.arm_by(_TIMER, now_ns + _SOON_NS)
            return False
        self._due_ns, self._earliest_ns = NEVER_NS, now_ns + INTERVAL_NS
        if is_unwritten:
            self._schedule()
        return True

    def _schedule(self) -> None:
        self._due_ns = max(self._now_ns() + DELAY_NS, self._earliest_ns)
        self._timers.arm(_TIMER, self._due_ns)
