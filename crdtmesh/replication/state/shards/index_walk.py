"""Reads a shard's dot index in slices, because it may have a million dot ranges."""

from collections import deque
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.replication.state.shards.shard import Shard


class IndexWalk:
    """Finds the entries that own a set of dots. The index may change between two slices."""

    __slots__ = ("_left", "_shard")

    def __init__(self, shard: Shard, dots: CausalContext) -> None:
        self._shard: Final = shard
        self._left: Final = deque(shard.indexed(dots).intervals())

    @property
    def is_done(self) -> bool:
        """Whether all dots have been visited."""
        return not self._left

    def take(self, ranges_max: int) -> list[tuple[Dot, Dot, int]]:
        """Returns the next dot ranges, in ascending order: first dot, last dot and the number of their entry."""
        found: list[tuple[Dot, Dot, int]] = []
        index = self._shard.index
        while self._left and len(found) < ranges_max:
            first, last = self._left.popleft()
            found += index.dots_within(first >> DOT_BITS, first & N_MAX, last & N_MAX, ranges_max - len(found))
            if len(found) == ranges_max:
                _, reached, _ = found[-1]
                if reached < last:
                    self._left.appendleft((reached + 1, last))
        return found
