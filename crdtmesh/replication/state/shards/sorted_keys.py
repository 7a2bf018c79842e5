"""A sorted set of keys for listings: a B-tree with two levels.

In a single sorted list, each insertion would move half of all keys.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from typing import Final

# A leaf is split at twice this size. Moving that many references takes less time than the search for the position.
LEAF_KEYS: Final = 256


class SortedKeys:
    """Distinct byte strings in ascending order. Adding, removing and finding a key take O(log keys)."""

    __slots__ = ("_leaves", "_separators")

    def __init__(self, keys: Iterable[bytes]) -> None:
        ordered = sorted(keys)
        self._leaves = [ordered[start : start + LEAF_KEYS] for start in range(0, len(ordered) or 1, LEAF_KEYS)]
        # The keys of leaf i are less than separator i, and those of the later leaves are not.
        self._separators = [leaf[0] for leaf in self._leaves[1:]]

    def __contains__(self, key: bytes) -> bool:
        leaf = self._leaves[bisect_right(self._separators, key)]
        at = bisect_left(leaf, key)
        return at < len(leaf) and leaf[at] == key

    def copy(self) -> SortedKeys:
        """Returns an independent set with the same keys. Complexity: O(keys), in native code."""
        copied = SortedKeys(())
        copied._leaves = [leaf.copy() for leaf in self._leaves]
        copied._separators = self._separators.copy()
        return copied

    def add(self, key: bytes) -> None:
        """Adds a key that is not in the set."""
        index = bisect_right(self._separators, key)
        leaf = self._leaves[index]
        insort(leaf, key)
        if len(leaf) == 2 * LEAF_KEYS:
            self._separators.insert(index, leaf[LEAF_KEYS])
            self._leaves.insert(index + 1, leaf[LEAF_KEYS:])
            self._leaves[index] = leaf[:LEAF_KEYS]

    def remove(self, key: bytes) -> None:
        """Removes a key that is in the set."""
        index = bisect_right(self._separators, key)
        leaf = self._leaves[index]
        del leaf[bisect_left(leaf, key)]
        if not leaf and self._separators:
            del self._leaves[index]
            del self._separators[max(index - 1, 0)]

    def between(self, start: bytes, end: bytes) -> list[bytes]:
        """Returns the keys from `start` up to, but excluding, `end`."""
        found: list[bytes] = []
        for leaf in self._leaves[bisect_right(self._separators, start) : bisect_right(self._separators, end) + 1]:
            found += leaf[bisect_left(leaf, start) : bisect_left(leaf, end)]
        return found

    def starting_at(self, start: bytes) -> Iterator[bytes]:
        """Yields the keys from `start` on. Keys that are added or removed meanwhile may or may not be yielded."""
        keys = self._next_keys(start)
        while keys:
            yield from keys
            keys = self._next_keys(keys[-1] + b"\0")

    def _next_keys(self, start: bytes) -> list[bytes]:
        """Returns the first key from `start` on, with the rest of its leaf."""
        index = bisect_right(self._separators, start)
        for leaf in self._leaves[index : index + 2]:
            if keys := leaf[bisect_left(leaf, start) :]:
                return keys
        return []
