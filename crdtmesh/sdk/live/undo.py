"""Containers that are changed in place and keep an undo log, so that a turn costs only what it touches."""

from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from functools import partial
from typing import Any, Final, TypeAlias, TypeVar

K = TypeVar("K", bound=str | bytes)
V = TypeVar("V")

UndoLog: TypeAlias = list[Callable[[], object]]
"""The inverse of each change of a turn, oldest first. All containers of one state share a log."""

_UNRANKED: Final = -1


class UndoDict(Mapping[K, V]):
    """A dict that logs the inverse of each change. Undoing a removal also restores the key's position.

    The keys that came from the node are in sorted order. Keys that were added since then follow, in the order of their
    ranks. A dict cannot insert in the middle, so it is sorted lazily, by the next iteration.
    """

    __slots__ = ("_is_ordered", "_items", "_log", "_next_rank", "_ranks")

    def __init__(self, log: UndoLog, items: Mapping[K, V] | Iterable[tuple[K, V]] = ()) -> None:
        self._log = log
        self._items: dict[K, V] = dict(items)
        keys = list(self._items)
        self._ranks: dict[K, int] = {} if keys == sorted(keys) else {key: rank for rank, key in enumerate(keys)}
        self._next_rank = len(keys)
        self._is_ordered = True

    def sort(self) -> None:
        """Gives the keys the order of a whole state from the node. This cannot be undone."""
        if self._ranks:
            self._ranks = {}
            self._is_ordered = False

    def last_key(self) -> K:
        """Returns the last key, or raises KeyError if there is none."""
        # `reversed` would scan the slots of removed keys again on each call, but `popitem` frees them.
        key, value = self._ordered().popitem()
        self._items[key] = value
        return key

    def values(self) -> ValuesView[V]:
        """The values, in the order of their keys."""
        return self._ordered().values()

    def items(self) -> ItemsView[K, V]:
        """The keys and values, in order."""
        return self._ordered().items()

    def __setitem__(self, key: K, value: V) -> None:
        if key in self._items:
            self._log.append(partial(self._replace, key, self._items[key]))
        else:
            self._log.append(partial(self._drop, key))
            self._ranks[key] = self._next_rank
            self._next_rank += 1
        self._items[key] = value

    def __delitem__(self, key: K) -> None:
        self._log.append(partial(self._restore, key, self._items[key], self._ranks.get(key, _UNRANKED)))
        self._drop(key)

    def discard(self, key: K) -> None:
        """Removes a key if it is present."""
        if key in self._items:
            del self[key]

    def merge(self, changed: Mapping[K, V], removed: Iterable[K]) -> None:
        """Discards some keys, and writes others."""
        for key in removed:
            self.discard(key)
        for key, value in changed.items():
            self[key] = value

    def _replace(self, key: K, value: V) -> None:
        self._items[key] = value

    def _drop(self, key: K) -> None:
        del self._items[key]
        self._ranks.pop(key, None)

    def _restore(self, key: K, value: V, rank: int) -> None:
        self._items[key] = value
        if rank != _UNRANKED:
            self._ranks[key] = rank
        self._is_ordered = False

    def _ordered(self) -> dict[K, V]:
        if not self._is_ordered:
            keys = sorted(key for key in self._items if key not in self._ranks)
            keys += sorted(self._ranks, key=self._ranks.__getitem__)
            self._items = {key: self._items[key] for key in keys}
            self._is_ordered = True
        return self._items

    def __getitem__(self, key: K) -> V:
        return self._items[key]

    def __contains__(self, key: object) -> bool:
        return key in self._items

    def __iter__(self) -> Iterator[K]:
        return iter(self._ordered())

    def __len__(self) -> int:
        return len(self._items)


def splice(log: UndoLog, items: list[Any], start: int, stop: int, new: list[Any]) -> None:
    """Replaces `items[start:stop]` by `new`, and logs the inverse. The indices must be within the list."""
    log.append(partial(list.__setitem__, items, slice(start, start + len(new)), items[start:stop]))
    items[start:stop] = new
