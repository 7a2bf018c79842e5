"""The parts of a list of durable work that a page is cut from, without visiting the rows of the other pages."""

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from heapq import merge
from typing import Final, Generic, NamedTuple, TypeVar

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.delivery.call_index import CallGroup, CallIndex
from crdtmesh.runtime.durable.tasks.task import time_of

T = TypeVar("T")

# How long later pages may show the due times and owners of a snapshot. A program reads its pages well within that time.
_SNAPSHOT_NS: Final = 5_000_000_000


class CallSubset(NamedTuple):
    """Some calls of an index: whole groups and single `others`, except for `excluded`, which is a part of these."""

    source: CallIndex
    groups: Sequence[CallGroup] = ()
    others: Collection[EntryKey] = ()
    excluded: Collection[EntryKey] = ()

    @property
    def total(self) -> int:
        """The number of calls."""
        totals = self.source.totals()
        return sum([totals[group] for group in self.groups]) + len(self.others) - len(self.excluded)

    def after(self, after: EntryKey) -> Iterator[EntryKey]:
        """Yields the keys above `after`, in order."""
        others = sorted([key for key in self.others if key > after])
        keys = merge(others, *[self.source.keys_after(group, after) for group in self.groups])
        return (key for key in keys if key not in self.excluded)

    def earliest(self) -> Iterator[tuple[int, EntryKey]]:
        """Yields the times and keys, in order."""
        others = sorted([(time_of(key), key) for key in self.others])
        calls = merge(others, *[self.source.earliest(group) for group in self.groups])
        return (call for call in calls if call[1] not in self.excluded)


class Snapshot(Generic[T]):
    """The sorted rows of the latest paged list, for work that has no index. The next such list replaces them."""

    def __init__(self) -> None:
        self._version: object = None
        self._taken_ns = 0
        self._keys: list[EntryKey] = []
        self._rows: dict[EntryKey, T] = {}

    def __len__(self) -> int:
        return len(self._keys)

    def renew(self, version: object, read: Callable[[], Iterable[tuple[EntryKey, T]]], *, now_ns: int) -> None:
        """Reads the rows again, unless they were read recently and `version` is the same."""
        if version != self._version or now_ns > self._taken_ns + _SNAPSHOT_NS:
            self._version, self._taken_ns = version, now_ns
            self._rows = dict(read())
            self._keys = sorted(self._rows)

    def clear(self) -> None:
        """Frees the rows."""
        self._version, self._keys, self._rows = None, [], {}

    def after(self, after: EntryKey) -> Iterator[tuple[EntryKey, T]]:
        """Yields the rows whose keys are above `after`, in order."""
        for at in range(bisect_right(self._keys, after), len(self._keys)):
            yield self._keys[at], self._rows[self._keys[at]]
