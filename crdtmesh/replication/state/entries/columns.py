"""Selects and groups the items of long lists with loops that run in C, for code that treats many rows at once."""

from collections.abc import Hashable, Iterable, Sequence
from itertools import repeat
from operator import add, eq
from typing import Any

from crdtmesh.crdts.core.scalars import pack_flat, pack_scalar

Column = Sequence[Any]
"""The items that many rows have at one position."""


def picked[T](items: Sequence[T], positions: Sequence[int]) -> Sequence[T]:
    """Returns the items at these positions."""
    if isinstance(positions, range):
        return items[positions.start : positions.stop]
    return list(map(items.__getitem__, positions))


def shifted(numbers: Iterable[int], step: int) -> Iterable[int]:
    """Adds a step to each number."""
    return map(add, numbers, repeat(step)) if step else numbers


def grouped(marks: Sequence[Hashable]) -> Iterable[Sequence[int]]:
    """Returns the ascending positions of each distinct mark."""
    if not marks:
        return []
    if all(map(eq, marks, repeat(marks[0]))):
        return [range(len(marks))]
    groups: dict[Hashable, list[int]] = {}
    for position, mark in enumerate(marks):
        groups.setdefault(mark, []).append(position)
    return groups.values()


def grouped_by(columns: Iterable[Column], count: int) -> Iterable[Sequence[int]]:
    """Groups `count` rows by their items in all columns. Items are compared packed, because 1, 1.0 and True differ."""
    if not count:
        return []
    varying = [each for each in columns if pack_flat(each) != pack_scalar(each[0]) * count]
    return grouped(list(map(pack_scalar, zip(*varying, strict=True)))) if varying else [range(count)]
