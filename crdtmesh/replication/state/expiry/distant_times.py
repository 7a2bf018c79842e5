"""Expiry times that are not due soon, packed into arrays.

A time in the dicts and the heap of `Expiry` takes about 400 bytes, and here it takes eight. That matters because most
times are distant: a node that finishes one job a second has 86,400 results that expire within the next day.

A time is stored at the number of the companion entry that holds it. The arrays are split into blocks, and a heap orders
the blocks by their earliest time. A sweep therefore reads only the blocks that have a time which is coming near.
"""

from array import array
from typing import Final, NamedTuple

from crdtmesh.common.keyed_heap import KeyedHeap

HORIZON_MS: Final = 900_000
"""A time is distant if it is further away than this. A block is swept at most twice in this period."""

# A sweep of one block schedules at most this many times, which takes about 2 ms.
_BLOCK_TIMES: Final = 256

_NO_TIME: Final = (1 << 63) - 1


class Slot(NamedTuple):
    """Identifies a companion entry by its system, its shard's number and its own number."""

    system: str
    shard: int
    number: int


class DistantTimes:
    """The distant expiry times of one replica. All times are in milliseconds since 1970."""

    def __init__(self) -> None:
        # Both are keyed by system, shard and block number. A rank is a lower bound of the times in its block.
        self._blocks: dict[tuple[str, int, int], array[int]] = {}
        self._earliest: KeyedHeap[tuple[str, int, int]] = KeyedHeap()
        self.count = 0

    def get(self, slot: Slot) -> int | None:
        """Returns the time in a slot, or None."""
        times = self._blocks.get((slot.system, slot.shard, slot.number // _BLOCK_TIMES))
        time_ms = _NO_TIME if times is None else times[slot.number % _BLOCK_TIMES]
        return None if time_ms == _NO_TIME else time_ms

    def put(self, slot: Slot, time_ms: int) -> None:
        """Sets the time in a slot."""
        block = slot.system, slot.shard, slot.number // _BLOCK_TIMES
        times = self._blocks.get(block)
        if times is None:
            times = self._blocks[block] = array("q", [_NO_TIME]) * _BLOCK_TIMES
        if times[slot.number % _BLOCK_TIMES] == _NO_TIME:
            self.count += 1
        time_ms = min(time_ms, _NO_TIME - 1)
        times[slot.number % _BLOCK_TIMES] = time_ms
        earliest_ms = self._earliest.rank_of(block)
        if earliest_ms is None or time_ms < earliest_ms:
            self._earliest.put(block, time_ms)

    def remove(self, slot: Slot) -> None:
        """Empties a slot, and frees its block if that was the last time in it."""
        if self.get(slot) is None:
            return
        block = slot.system, slot.shard, slot.number // _BLOCK_TIMES
        times = self._blocks[block]
        times[slot.number % _BLOCK_TIMES] = _NO_TIME
        self.count -= 1
        if all(time_ms == _NO_TIME for time_ms in times):
            del self._blocks[block]
            self._earliest.remove(block)

    def next_sweep_ms(self) -> int | None:
        """Returns when `sweep` has work next, or None if there are no times."""
        earliest_ms = self._earliest.next_due()
        return None if earliest_ms is None else earliest_ms - HORIZON_MS // 2

    def sweep(self, wall_ms: int) -> list[Slot]:
        """Returns the slots of one block whose times are no longer distant. The caller must set or remove each."""
        slots: list[Slot] = []
        for block in self._earliest.pop_due(wall_ms + HORIZON_MS // 2, 1):
            system, shard, block_number = block
            earliest_ms = _NO_TIME
            for index, time_ms in enumerate(self._blocks[block]):
                if time_ms <= wall_ms + HORIZON_MS:
                    slots.append(Slot(system, shard, block_number * _BLOCK_TIMES + index))
                else:
                    earliest_ms = min(earliest_ms, time_ms)
            if earliest_ms != _NO_TIME:
                self._earliest.put(block, earliest_ms)
        return slots
