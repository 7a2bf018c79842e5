"""Catching up: decides when a replica has the events that its peers had, so that the node may count as a voter.

For each shard the first vector that a peer shows in this run is the mark to reach. Equality would be the wrong goal:
under load a peer is always a few events ahead. A system has caught up when each of its shards has.
"""

from collections.abc import Iterable

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.outputs import CaughtUp
from crdtmesh.replication.state.shard import Shard


class CatchUp:
    """The shards that still lack events which a peer had."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._behind: dict[str, set[int]] = {}
        self._marks: dict[tuple[str, int], CausalContext] = {}

    def compared(self, shard: Shard, theirs: CausalContext) -> None:
        """Notes the events that a peer has of a shard, and whether they are here; the first peer's vector counts."""
        name = shard.system, shard.number
        is_level = shard.number not in self._behind.get(shard.system, {shard.number})
        if is_level or self._marks.setdefault(name, theirs).issubset(shard.applied):
            self.agreed(shard.system, (shard.number,))

    def agreed(self, system: str, numbers: Iterable[int]) -> None:
        """Takes note of shards that are not behind."""
        behind = self._behind.setdefault(system, set(range(self._kernel.options.shards)))
        if not behind:
            return
        behind.difference_update(numbers)
        for number in numbers:
            self._marks.pop((system, number), None)
        if not behind:
            self._kernel.emit(CaughtUp(system))
