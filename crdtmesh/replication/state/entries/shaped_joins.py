"""Joins many pairs of rows at once, by running their type's code on one pair of each kind.

Two pairs take the same path through `absorb` and `encode` if they have the same shapes (`packed_shapes`), and if their
dots have the same order and the same memberships in the other side's context. The type joins one such pair. Its result
shows where each variable goes, and the other results are assembled from columns. No type's join is written twice.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import repeat
from operator import sub
from typing import Any, Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import N_MAX, Dot
from crdtmesh.crdts.core.scalars import pack_scalar, unpack_message
from crdtmesh.replication.state.entries.columns import Column, grouped_by, picked, shifted
from crdtmesh.replication.state.entries.packed_shapes import KEY_AT, Alike, DotColumn, Interval, Shape


def join_alike(
    ours: Alike,
    theirs: Alike,
    *,
    known: CausalContext,
    covered: CausalContext,
    join: Callable[[int], bytes],
    alike_min: int,
) -> Iterator[tuple[Sequence[int], Iterable[bytes]]]:
    """Joins each of our rows with their row at the same index. Yields positions in `theirs` with the resulting rows.

    Args:
        known, covered: the contexts of our rows and of theirs.
        join: joins the pair at a position of `theirs` by its type. Its result is empty if the entry becomes empty.
        alike_min: fewer pairs of one kind are joined one by one.
    """
    our_firsts, their_firsts = ours.firsts(), theirs.firsts()
    tests = [*ours.memberships(our_firsts, covered), *theirs.memberships(their_firsts, known)]
    for mine, my_firsts in zip(ours.shape.intervals, our_firsts, strict=True):
        for other, other_firsts in zip(theirs.shape.intervals, their_firsts, strict=True):
            if mine.shares_replica(other):
                tests.append(_distances(my_firsts, other_firsts, -other.length - 1, mine.length + 1))
    for members in grouped_by([test for test in tests if len(test) > 1], len(ours.positions)):
        positions = picked(theirs.positions, members)
        if len(members) >= alike_min and (sample := join(positions[0])):
            result = Shape(unpack_message(sample), known.table)
            rows = _assembled(result, _Side(ours, our_firsts, members), _Side(theirs, their_firsts, members))
            if rows and rows[0] == sample:
                yield positions, rows
                continue
        yield positions, map(join, positions)


def _distances(ours: DotColumn, theirs: DotColumn, least: int, greatest: int) -> Column:
    """Returns how far each of their dots is beyond ours, within limits. The result is empty if all are at one limit.

    Beyond the limits, two intervals neither overlap nor touch, so only their order matters.
    """
    numbers, shift = list(map(sub, theirs.numbers, ours.numbers)), theirs.shift - ours.shift
    least, greatest = least - shift, greatest - shift
    if max(numbers) <= least or min(numbers) >= greatest:
        return ()
    return list(map(min, map(max, numbers, repeat(least)), repeat(greatest)))


class _Side:
    """Some rows of one shape. The dots of the first of them stand for the corresponding dots of all.

    Attributes:
        payloads: the positions of each dot's payload items.
    """

    __slots__ = ("_alike", "_members", "dots", "payloads")

    def __init__(self, alike: Alike, firsts: list[DotColumn], members: Sequence[int]) -> None:
        self._alike: Final = alike
        self._members: Final = members
        self.dots: Final[dict[Dot, DotColumn]] = {}
        # The shape's sample need not be the first member.
        renamed: dict[Dot, Dot] = {}
        for interval, (numbers, shift) in zip(alike.shape.intervals, firsts, strict=True):
            for step in range(interval.length):
                dot = numbers[members[0]] + shift + step
                renamed[interval.first + step] = dot
                self.dots[dot] = DotColumn(numbers, shift + step)
        self.payloads: Final[dict[Dot, list[int]]] = {}
        for payload in alike.shape.payloads:
            self.payloads.setdefault(renamed[payload.dot], []).extend(range(payload.at, payload.at + payload.width))

    def column(self, at: int) -> Column:
        return picked(self._alike.columns[at], self._members)

    def dot_column(self, dot: Dot) -> DotColumn:
        numbers, shift = self.dots[dot]
        return DotColumn(picked(numbers, self._members), shift)


def _assembled(result: Shape, ours: _Side, theirs: _Side) -> list[bytes] | None:
    """Returns the joined rows, given the first. None if one dot has two payloads, between which a type must choose."""
    for dot in ours.payloads.keys() & theirs.payloads.keys():
        for mine, other in zip(ours.payloads[dot], theirs.payloads[dot], strict=True):
            if pack_scalar(ours.column(mine)) != pack_scalar(theirs.column(other)):
                return None
    columns: list[Iterable[Any]] = [repeat(item) for item in result.items]
    columns[KEY_AT] = ours.column(KEY_AT)
    for at, gaps in _gaps(result, ours, theirs):
        columns[at] = gaps
    sources = {dot: (side, iter(places)) for side in (theirs, ours) for dot, places in side.payloads.items()}
    for payload in result.payloads:
        side, places = sources[payload.dot]
        for at in range(payload.at, payload.at + payload.width):
            columns[at] = side.column(next(places))
    return list(map(pack_scalar, zip(*columns, strict=False)))  # `repeat` is infinite


def _gaps(result: Shape, ours: _Side, theirs: _Side) -> Iterator[tuple[int, Iterable[int]]]:
    """Yields the position and the column of each gap in the joined rows' contexts. It reverses `Alike.firsts`."""
    before: Interval | None = None
    earlier = DotColumn((), 0)
    for interval in result.intervals:
        firsts = (ours if interval.first in ours.dots else theirs).dot_column(interval.first)
        if before is not None and before.shares_replica(interval):
            shift = firsts.shift - earlier.shift - before.length - 1
            yield interval.at, shifted(map(sub, firsts.numbers, earlier.numbers), shift)
        else:
            yield interval.at, shifted(firsts.numbers, firsts.shift - (interval.first & ~N_MAX) - 1)
        before, earlier = interval, firsts
