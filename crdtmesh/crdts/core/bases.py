"""Bases: large, immutable sets of dots that many causal contexts share.

Each start of a node adds a replica id, whose dots stop changing when that run ends. A context therefore refers to a
base with the dots of ended runs, and stores only its differences from it. A base is only a representation: any set of
dots can be expressed against any base, so a badly chosen base costs time but never changes a result.

All lists here are flat, sorted, half-open intervals, as in `CausalContext.bounds`.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.errors import CodecError


class UnknownBase(CodecError):
    """An encoded context names a base that is not known here yet."""


class Base:
    """One version of a shard's base.

    Only the newest version holds its intervals, at 16 bytes each. An older version follows the steps to the newest, so
    a context that is kept for long does not keep a copy alive. A worker thread may read a version while it advances.

    Attributes:
        name: identifies the dots on all nodes.
        count: the number of dots.
        intervals: the number of intervals.
        step: leads to the next version.
    """

    __slots__ = ("_bounds", "count", "intervals", "name", "step")

    def __init__(self, name: bytes, bounds: array[int], count: int) -> None:
        self.name: Final = name
        self._bounds: array[int] | None = bounds
        self.count: Final = count
        self.intervals: Final = len(bounds) // 2
        self.step: Step | None = None

    def has(self, dot: int) -> bool:
        """Returns whether a dot is in this version."""
        bounds = self._bounds
        return bool(self.among([dot, dot + 1])) if bounds is None else bisect_right(bounds, dot) & 1 == 1

    def among(self, wanted: list[int]) -> list[int]:
        """Returns the parts of some intervals that are in this version."""
        version = self
        changed: list[int] = []
        while (bounds := version._bounds) is None:
            assert version.step is not None
            version, gained, lost = version.step
            changed = toggle(changed, within(wanted, toggle(gained, lost)))
        found = within(bounds, wanted)
        return toggle(found, changed) if changed else found

    def flat(self) -> list[int]:
        """Returns all intervals."""
        return self.among([0, 1 << 64])

    def advance(self, name: bytes, toggled: list[int]) -> Base:
        """Returns the version after this newest one, in which the membership of the `toggled` dots is inverted."""
        bounds = self._bounds
        assert bounds is not None
        lost = within(bounds, toggled)
        gained = toggle(toggled, lost)
        if toggled:
            start = bisect_left(bounds, toggled[0])
            bounds = bounds[:start] + array("Q", toggle(bounds[start:], toggled))
        following = Base(name, bounds, self.count + count_dots(gained) - count_dots(lost))
        self.step = Step(following, gained, lost)
        self._bounds = None
        return following


class Step(NamedTuple):
    """The next version of a base, with the dots that it has gained and lost."""

    base: Base
    gained: list[int]
    lost: list[int]


class Differences(NamedTuple):
    """A set of dots, expressed as a base with `added` dots outside it and `holes` inside it."""

    base: Base
    added: list[int]
    holes: list[int]


def against_newest(base: Base, added: list[int], holes: list[int]) -> Differences:
    """Expresses the same dots against the newest version of their base."""
    while base.step is not None:
        base, gained, lost = base.step
        moved_in = within(added, gained)
        moved_out = within(holes, lost)
        added = toggle(toggle(added, moved_in), toggle(lost, moved_out))
        holes = toggle(toggle(holes, moved_out), toggle(gained, moved_in))
    return Differences(base, added, holes)


def within(many: Sequence[int], few: Sequence[int]) -> list[int]:
    """Returns the intersection, with two bisections for each interval of `few`."""
    found: list[int] = []
    for at in range(0, len(few) if many else 0, 2):
        start, stop = few[at], few[at + 1]
        low = bisect_right(many, start)
        high = bisect_left(many, stop, low)
        if low & 1:
            found.append(start)
        found.extend(many[low:high])
        if high & 1:
            found.append(stop)
    return found


def toggle(a: Sequence[int], b: Sequence[int]) -> list[int]:
    """Returns the symmetric difference: the union of disjoint sets, or a set without one of its subsets."""
    many, few = (a, b) if len(a) >= len(b) else (b, a)
    found: list[int] = []
    done = 0
    for bound in few:
        at = bisect_left(many, bound, done)
        found.extend(many[done:at])
        done = at
        if at < len(many) and many[at] == bound:
            done += 1
        else:
            found.append(bound)
    found.extend(many[done:])
    return found


def count_dots(bounds: list[int]) -> int:
    """Returns the number of dots in the intervals."""
    return sum(bounds[1::2]) - sum(bounds[::2])
