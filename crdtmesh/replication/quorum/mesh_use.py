"""Two replicated flags that say how much a mesh would lose by a merge with another (`node.voting.origins`).

A mesh is *seeded* once it has an application's value under a ballot. It is *used* once such a value may be more than
what `init` and timers write at any first start. A flag is written before the value that it describes.
"""

from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

UNDECIDED: Final = 0
SEEDED: Final = 1
USED: Final = 2

_FLAGS: Final = {
    USED: mesh_kinds.BOOTSTRAP.key("used"),
    SEEDED: mesh_kinds.BOOTSTRAP.key("seeded"),
}

# After a node has run for this long, the writes of its timers are no longer those of a first start.
_FIRST_START_NS: Final = 3_600 * 1_000_000_000


class MeshUse:
    """Reads and writes the flags."""

    def __init__(self, kernel: Kernel, updates: Updates) -> None:
        self._kernel = kernel
        self._updates = updates
        self._started_ns = kernel.now_ns
        self._stored = UNDECIDED
        self._assumed = UNDECIDED

    @property
    def level(self) -> int:
        """`UNDECIDED`, `SEEDED` or `USED`."""
        return max(self._read(), self._assumed)

    def record(self, *, is_own: bool, wall_ms: int) -> None:
        """Call it before an application's value is written under a ballot. `is_own` means by `init` or a timer.

        Raises:
            ReplicationError: this node cannot write.
        """
        if self._stored == USED:
            return
        is_first_start = is_own and self._kernel.now_ns < self._started_ns + _FIRST_START_NS
        level = max(SEEDED if is_first_start else USED, self._assumed)
        if self._read() < level:
            self._updates.apply(Update(_FLAGS[level], [Operation("set", (True,))]), ticket=None, wall_ms=wall_ms)

    def assume_used(self, *, wall_ms: int) -> None:
        """Marks a mesh as used whose values have no flag. If this node cannot write, only its hellos say so."""
        self._assumed = USED
        if self._kernel.read_only_reason is None and not self._kernel.is_identity_lost:
            self.record(is_own=False, wall_ms=wall_ms)

    def clear(self, *, wall_ms: int) -> None:
        """Removes the flags, because this node's values have lost their ballots."""
        self._stored = self._assumed = UNDECIDED
        for key in _FLAGS.values():
            if self._kernel.systems.entry(key) is not None:
                self._updates.apply(Update(key, [Operation("clear")]), ticket=None, wall_ms=wall_ms)

    def _read(self) -> int:
        for level, key in _FLAGS.items():
            if level > self._stored and (entry := self._kernel.systems.entry(key)) is not None and entry.value():
                self._stored = level
        return self._stored
