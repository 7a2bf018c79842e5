"""Validates many rows at once, by decoding one row of each shape.

A row is a flat list of items. Its *variables* are its key, the gaps of its context, and the items that its type reads
as payloads (`Reader.payload`, `time`, `amounts`). All other items are its *shape*:

    2  ids  "likes"  "PNCounter"  2  0 0 41 0  1 0 7 0  2  0 5 0  1 100 0
            ^key                         ^gap      ^gap      ^ ^    ^^^ ^ payloads

A type that declares `joins_by_dots` promises that `decode`, `absorb` and `encode` only copy payloads, and use dots only
for their order and for membership in contexts. Two rows of one shape then take the same path through `decode`. So it is
enough to decode one of them, and to check the variables of the others as columns. `shaped_joins` uses the same promise.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import repeat
from operator import add, and_, itemgetter, or_
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.clock import TIME_MAX
from crdtmesh.crdts.core.codec import AMOUNT_MAX, Reader
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable
from crdtmesh.crdts.core.writer import ONE_DOT
from crdtmesh.replication.state.entries.columns import Column, grouped_by, picked, shifted
from crdtmesh.replication.state.entries.packing import read_items
from crdtmesh.replication.state.entries.unknown_types import type_of

Items = list[Any]
"""An unpacked row."""

KEY_AT: Final = 2
TYPE_AT: Final = 3
_CONTEXT_AT: Final = 4

# Limit on the layouts that are tried for the rows of one length, so that unlike rows waste little time.
_LAYOUTS_MAX: Final = 3

# Limits on a shape's context. A join compares each interval of one row with each interval of the other.
_INTERVALS_MAX: Final = 12
_DOTS_MAX: Final = 64

# All gaps of a row together then still give valid dots.
_GAP_MAX: Final = N_MAX // (2 * _INTERVALS_MAX)


class Payload(NamedTuple):
    """The `width` items from position `at`, which belong to a dot. They are integers up to `greatest`, or a value."""

    at: int
    width: int
    dot: Dot
    greatest: int | None


class Interval(NamedTuple):
    """An interval of a sample's context. Its gap is the item at position `at`."""

    at: int
    first: Dot
    length: int

    def shares_replica(self, other: Interval) -> bool:
        """Whether both have dots of one replica."""
        return self.first >> DOT_BITS == other.first >> DOT_BITS


class DotColumn(NamedTuple):
    """One dot of each row, which is its number plus `shift`. That saves an addition for each row."""

    numbers: Column
    shift: int


class _Probe(Reader):
    """A reader that records which items are payloads."""

    __slots__ = ("_dot", "payloads")

    def __init__(self, items: Items, table: ReplicaTable) -> None:
        super().__init__(items, table, adds_ids=False)
        self._dot: Dot = 0
        self.payloads: list[Payload] = []

    def dot_at(self, rank: int) -> Dot:
        self._dot = super().dot_at(rank)
        return self._dot

    def payload(self) -> bytes:
        self.payloads.append(Payload(self._at, 1, self._dot, None))
        return super().payload()

    def time(self) -> int:
        self.payloads.append(Payload(self._at, 1, self._dot, TIME_MAX))
        return super().time()

    def amounts(self) -> tuple[int, int]:
        self.payloads.append(Payload(self._at, 2, self._dot, AMOUNT_MAX))
        return super().amounts()

    def intervals(self, items: Items) -> list[Interval]:
        """Returns the intervals of the row's context, after the row has been read. See `Writer.context`."""
        if items[_CONTEXT_AT] == ONE_DOT:
            replica, gap = items[_CONTEXT_AT + 1 : _CONTEXT_AT + 3]
            return [Interval(_CONTEXT_AT + 2, (self._replicas[replica] << DOT_BITS) + gap + 1, 1)]
        found: list[Interval] = []
        at = _CONTEXT_AT + 1
        for _ in range(items[_CONTEXT_AT]):
            stop, count = self._replicas[items[at]] << DOT_BITS, items[at + 1] + 1
            for gap_at in range(at + 2, at + 2 + 2 * count, 2):
                interval = Interval(gap_at, stop + 1 + items[gap_at], items[gap_at + 1] + 1)
                found.append(interval)
                stop = interval.first + interval.length
            at += 2 + 2 * count
        return found


class Shape:
    """The shape of a sample row. Creating it decodes the sample, and raises `CodecError` if that is malformed.

    Attributes:
        items, row: the sample, unpacked and decoded.
        variables, fixed: the positions of the variables, and of all other items.
    """

    __slots__ = ("fixed", "intervals", "items", "payloads", "row", "variables")

    def __init__(self, items: Items, table: ReplicaTable) -> None:
        probe = _Probe(items, table)
        self.items: Final = items
        self.row: Final = read_items(probe)
        self.payloads: Final = probe.payloads
        self.intervals: Final = probe.intervals(items)
        self.variables: Final = [KEY_AT, *[each.at for each in self.intervals]]
        self.variables.extend([each.at + step for each in self.payloads for step in range(each.width)])
        self.fixed: Final = sorted(set(range(len(items))).difference(self.variables))

    @property
    def is_small(self) -> bool:
        """Whether its context is small enough for a join by columns, and not empty."""
        return 0 < len(self.intervals) <= _INTERVALS_MAX and len(self.row.context) <= _DOTS_MAX


class Alike:
    """Rows of one shape, as columns.

    Attributes:
        positions: where the rows are in the list that was given to `sort_by_shape`.
        columns: each variable, by its position in a row.
    """

    __slots__ = ("columns", "positions", "shape")

    def __init__(self, shape: Shape, positions: Sequence[int], columns: dict[int, Column]) -> None:
        self.shape: Final = shape
        self.positions: Final = positions
        self.columns: Final = columns

    def part(self, members: Sequence[int]) -> Alike:
        """Returns the rows at these ascending indexes."""
        if len(members) == len(self.positions):
            return self
        columns = {at: picked(self.columns[at], members) for at in self.shape.variables}
        return Alike(self.shape, picked(self.positions, members), columns)

    def are_valid(self) -> bool:
        """Returns True if the gaps and payloads are certainly valid. Otherwise the rows must be decoded one by one."""
        has_valid_gaps = all(_are_integers(self.columns[each.at], _GAP_MAX) for each in self.shape.intervals)
        return has_valid_gaps and all(map(self._is_valid, self.shape.payloads))

    def _is_valid(self, payload: Payload) -> bool:
        first, last = self.columns[payload.at], self.columns[payload.at + payload.width - 1]
        if payload.greatest is None:
            return values.are_canonical(first)
        if payload.width == 1:
            return _are_integers(first, payload.greatest)
        are_amounts = _are_integers(first, payload.greatest) and _are_integers(last, payload.greatest)
        return are_amounts and all(map(or_, first, last))

    def firsts(self) -> list[DotColumn]:
        """Returns the first dot of each interval."""
        found: list[DotColumn] = []
        before: Interval | None = None
        for interval in self.shape.intervals:
            gaps = self.columns[interval.at]
            if before is not None and before.shares_replica(interval):
                numbers, shift = found[-1]
                found.append(DotColumn(list(map(add, numbers, gaps)), shift + before.length + 1))
            else:
                found.append(DotColumn(gaps, (interval.first & ~N_MAX) + 1))
            before = interval
        return found

    def memberships(self, firsts: list[DotColumn], context: CausalContext) -> Iterator[Column]:
        """Yields columns that say which dots a context has. A column of one item holds for a whole interval."""
        for interval, (numbers, shift) in zip(self.shape.intervals, firsts, strict=True):
            bounds = context.bounds_of(interval.first >> DOT_BITS)
            at = bisect_right(bounds, min(numbers) + shift)
            if at == bisect_right(bounds, max(numbers) + shift + interval.length - 1):
                yield (at & 1,)
                continue
            for step in range(shift, shift + interval.length):
                yield list(map(and_, map(bisect_right, repeat(bounds), shifted(numbers, step)), repeat(1)))

    def are_within(self, context: CausalContext) -> bool:
        """Returns True if a context has all dots of all rows."""
        return all(map(all, self.memberships(self.firsts(), context)))


def sort_by_shape(rows: Sequence[Items], table: ReplicaTable, alike_min: int) -> tuple[list[Alike], list[int]]:
    """Returns the groups of at least `alike_min` rows with one shape, and the positions of the remaining rows.

    Raises:
        CodecError: a row that served as a sample is malformed.
    """
    found: list[Alike] = []
    others: list[int] = []
    for positions in grouped_by([list(map(len, rows)), list(map(itemgetter(TYPE_AT), rows))], len(rows)):
        left = positions
        if getattr(type_of(rows[positions[0]][TYPE_AT]), "joins_by_dots", False):
            for _ in range(_LAYOUTS_MAX):
                if len(left) >= alike_min:
                    groups, left = _with_one_layout(rows, left, table, alike_min)
                    found += groups
        others += left
    return found, others


def _with_one_layout(
    rows: Sequence[Items], positions: Sequence[int], table: ReplicaTable, alike_min: int
) -> tuple[list[Alike], list[int]]:
    """Returns the frequent shapes that have their variables where one of the rows has them, and the other positions."""
    sample = len(positions) // 2
    layout = Shape(rows[positions[sample]], table)
    if not layout.is_small:
        return [], list(positions)
    found: list[Alike] = []
    left: list[int] = []
    columns = list(zip(*picked(rows, positions), strict=True))
    for members in grouped_by(picked(columns, layout.fixed), len(positions)):
        if len(members) >= alike_min:
            shape = layout if sample in members else Shape(rows[positions[members[0]]], table)
            if shape.variables == layout.variables and shape.is_small:
                found.append(Alike(shape, positions, {at: columns[at] for at in shape.variables}).part(members))
                continue
        left += picked(positions, members)
    return found, sorted(left)


def _are_integers(column: Column, greatest: int) -> bool:
    return set(map(type, column)) == {int} and min(column) >= 0 and max(column) <= greatest
