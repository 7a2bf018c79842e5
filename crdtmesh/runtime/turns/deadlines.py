"""Heap of deadlines: finds the next one in O(log n); a call that ends in time leaves its item there."""

import heapq
from collections.abc import Iterator, Mapping

from crdtmesh.runtime.registry.records import Turn
from gossip.timers import NEVER_NS


class Deadlines:
    """A heap of (deadline, turn number); an ended turn stays until it comes up, or such turns are most of the heap.

    Attributes:
        first_ns: none is due before; NEVER_NS while there are none.
    """

    __slots__ = ("_heap", "_live", "first_ns")

    def __init__(self, live: Mapping[int, Turn]) -> None:
        self._heap: list[tuple[int, int]] = []
        self._live = live
        self.first_ns = NEVER_NS

    def add(self, deadline_ns: int, number: int) -> None:
        """Adds a turn. Complexity: O(1) for deadlines that grow, O(log n) otherwise, amortised."""
        heap = self._heap
        heapq.heappush(heap, (deadline_ns, number))
        self.first_ns = heap[0][0]
        if len(heap) & 0xFFF == 0 and len(heap) > 2 * len(self._live) + 4096:
            live = self._live
            heap[:] = [item for item in heap if item[1] in live]
            heapq.heapify(heap)

    def due(self, now_ns: int) -> Iterator[Turn]:
        """Takes out the turns whose deadline is at or before now."""
        heap = self._heap
        while heap and heap[0][0] <= now_ns:
            turn = self._live.get(heapq.heappop(heap)[1])
            if turn is not None:
                yield turn
        self.first_ns = heap[0][0] if heap else NEVER_NS

    def next_ns(self) -> int:
        """The next deadline of a turn that has not ended, else NEVER_NS. Complexity: O(log n) amortised."""
        heap, live = self._heap, self._live
        if not live:
            heap.clear()
        while heap and heap[0][1] not in live:
            heapq.heappop(heap)
        self.first_ns = heap[0][0] if heap else NEVER_NS
        return self.first_ns
