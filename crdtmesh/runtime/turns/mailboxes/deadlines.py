"""A heap of turn deadlines with lazy deletion, so that a call that ends in time costs no removal."""

import heapq
from collections.abc import Iterator, Mapping

from crdtmesh.runtime.model.objects import Turn
from gossip.timers import NEVER_NS


class Deadlines:
    """A heap of (deadline, turn number).

    The item of a finished turn remains until it reaches the top, or until such items make up most of the heap.

    Attributes:
        first_ns: a lower bound for the next deadline; NEVER_NS if the heap is empty.
    """

    __slots__ = ("_heap", "_live", "first_ns")

    def __init__(self, live: Mapping[int, Turn]) -> None:
        self._heap: list[tuple[int, int]] = []
        self._live = live
        self.first_ns = NEVER_NS

    def add(self, deadline_ns: int, number: int) -> None:
        """Adds a turn's deadline. Amortised complexity: O(1) for ascending deadlines, otherwise O(log n)."""
        heap = self._heap
        heapq.heappush(heap, (deadline_ns, number))
        self.first_ns = heap[0][0]
        if len(heap) & 0xFFF == 0 and len(heap) > 2 * len(self._live) + 4096:
            live = self._live
            heap[:] = [item for item in heap if item[1] in live]
            heapq.heapify(heap)

    def due(self, now_ns: int) -> Iterator[Turn]:
        """Removes and yields the unfinished turns whose deadline is at or before `now_ns`."""
        heap = self._heap
        while heap and heap[0][0] <= now_ns:
            turn = self._live.get(heapq.heappop(heap)[1])
            if turn is not None:
                yield turn
        self.first_ns = heap[0][0] if heap else NEVER_NS

    def next_ns(self) -> int:
        """Returns the next deadline of an unfinished turn, or NEVER_NS. Amortised complexity: O(log n)."""
        heap, live = self._heap, self._live
        if not live:
            heap.clear()
        while heap and heap[0][1] not in live:
            heapq.heappop(heap)
        self.first_ns = heap[0][0] if heap else NEVER_NS
        return self.first_ns
