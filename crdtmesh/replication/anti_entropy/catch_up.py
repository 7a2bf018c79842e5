"""Catch-up: decides when a replica has the events that its peers had, so that it may count toward quorums.

The catch-up target of each shard is the first vector that a peer reports in this run. Waiting for equality would not
work, because under load a peer is always a few events ahead. A system has caught up when all its shards have.
"""

from collections.abc import Iterable

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.outputs import CaughtUp
from crdtmesh.replication.state.shard import Shard


class CatchUp:
    """Tracks the shards that have not reached their catch-up target."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._behind: dict[str, set[int]] = {}
        self._marks: dict[tuple[str, int], CausalContext] = {}

    def compared(self, shard: Shard, theirs: CausalContext) -> None:
        """Checks a shard against its catch-up target. The first vector passed for a shard becomes the target."""
        name = shard.system, shard.number
        is_level = shard.number not in self._behind.get(shard.system, {shard.number})
        if is_level or self._marks.setdefault(name, theirs).issubset(shard.applied):
            self.agreed(shard.system, (shard.number,))

    def agreed(self, system: str, numbers: Iterable[int]) -> None:
        """Marks shards as caught up, and emits `CaughtUp` when the last shard of the system is marked."""
        behind = self._behind.setdefault(system, set(range(self._kernel.options.shards)))
        if not behind:
            return
        behind.difference_update(numbers)
        for number in numbers:
            self._marks.pop((system, number), None)
        if not behind:
            self._kernel.emit(CaughtUp(system))
