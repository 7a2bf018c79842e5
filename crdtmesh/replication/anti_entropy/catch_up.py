"""Catch-up: decides when a replica has the events that its peers had, so that it may become a voter of a system.

A shard has caught up once it has applied its *target*: the first set of applied events that a peer reports for it.
Waiting for equality would not work, because under load a peer is always a few events ahead. A system has caught up when
all its shards have.
"""

from collections.abc import Iterable

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.outputs import CaughtUp
from crdtmesh.replication.state.shards.shard import Shard


class CatchUp:
    """Tracks the shards that still lack some of the events that a peer first reported having."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._lagging: dict[str, set[int]] = {}
        self._targets: dict[tuple[str, int], CausalContext] = {}

    def compared(self, shard: Shard, theirs: CausalContext) -> None:
        """Marks a shard as caught up if it has applied all events that a peer first reported for it.

        `theirs` is the set of events that a peer has applied. Only the first such report sets the target.
        """
        name = shard.system, shard.number
        is_caught_up = shard.number not in self._lagging.get(shard.system, {shard.number})
        if is_caught_up or self._targets.setdefault(name, theirs).issubset(shard.applied):
            self.agreed(shard.system, (shard.number,))

    def agreed(self, system: str, numbers: Iterable[int]) -> None:
        """Marks shards as caught up, and emits `CaughtUp` when the last shard of the system is marked."""
        lagging = self._lagging.setdefault(system, set(range(self._kernel.options.shards)))
        if not lagging:
            return
        lagging.difference_update(numbers)
        for number in numbers:
            self._targets.pop((system, number), None)
        if not lagging:
            self._kernel.emit(CaughtUp(system))
