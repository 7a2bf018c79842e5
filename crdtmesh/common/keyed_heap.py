"""A priority queue with removal by key, for items that may be cancelled or replaced long before they are due."""

from collections.abc import Hashable
from heapq import heapify, heappop, heappush
from typing import Any, Final, Generic, TypeVar

K = TypeVar("K", bound=Hashable)

_STALE_MIN: Final = 64


class KeyedHeap(Generic[K]):
    """Keys in the order of their *ranks*, lowest first. A rank is a time, or a tuple of numbers.

    Unlike in `gossip.timers.Timers`, keys of equal rank are ordered by key. The key of a call begins with its due time,
    so calls whose retries are due together stay oldest first.

    Removal is lazy: an item stays in the heap until it reaches the top, or until stale items outnumber the live ones.
    Every operation takes amortised O(log n).
    """

    __slots__ = ("_items", "_ranks")

    def __init__(self) -> None:
        self._ranks: dict[K, Any] = {}
        self._items: list[tuple[Any, K]] = []

    def __len__(self) -> int:
        return len(self._ranks)

    def rank_of(self, key: K) -> Any:
        """Returns the rank of a key, or None if the key is not queued."""
        return self._ranks.get(key)

    def put(self, key: K, rank: Any) -> None:
        """Adds a key, or changes its rank."""
        before = self._ranks.get(key)
        if before != rank:
            self._ranks[key] = rank
            heappush(self._items, (rank, key))
            if before is not None:
                self._compact()

    def remove(self, key: K) -> None:
        """Removes a key; unknown keys are ignored."""
        if self._ranks.pop(key, None) is not None:
            self._compact()

    def first(self) -> tuple[Any, K] | None:
        """Returns the lowest rank and its key, or None if the heap is empty."""
        items = self._items
        while items:
            if self._ranks.get(items[0][1]) == items[0][0]:
                return items[0]
            heappop(items)
        return None

    def pop(self) -> tuple[Any, K] | None:
        """Removes and returns the lowest rank and its key, or None if the heap is empty."""
        first = self.first()
        if first is not None:
            heappop(self._items)
            del self._ranks[first[1]]
        return first

    def next_due(self) -> int | None:
        """For ranks that are times, returns the earliest time, or None if the heap is empty."""
        first = self.first() if self._items else None
        return None if first is None else int(first[0])

    def pop_due(self, now: int, most: int) -> list[K]:
        """For ranks that are times, removes and returns up to `most` keys that are due at `now`, earliest first."""
        keys: list[K] = []
        while len(keys) < most and (first := self.first()) is not None and first[0] <= now:
            self.pop()
            keys.append(first[1])
        return keys

    def front(self, most: int) -> list[K]:
        """Returns up to `most` keys from the top of the heap. The first has the lowest rank; the rest are unsorted."""
        self.first()
        return list(dict.fromkeys([key for rank, key in self._items[:most] if self._ranks.get(key) == rank]))

    def _compact(self) -> None:
        if len(self._items) > 2 * len(self._ranks) + _STALE_MIN:
            self._items = [(rank, key) for key, rank in self._ranks.items()]
            heapify(self._items)
