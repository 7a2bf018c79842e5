"""Pauses in long work, where other threads may go on.

Compiled code keeps the interpreter until it calls something that is interpreted. So this module is left out when the
others are compiled, and loops over what there may be many of come by every now and then. Nothing happens here.
"""

from collections.abc import Collection, Iterable
from itertools import chain, islice
from typing import Final, TypeVar

T = TypeVar("T")

# The dearest items, entries of a map of maps, take 6 µs each.
_IN_A_ROW: Final = 256


def pause() -> None:
    """Lets another thread have the interpreter, if one waits for it."""


def with_pauses(items: Collection[T]) -> Iterable[T]:
    """The items in their order, for one pass; with a pause now and then, where a call for each would cost too much."""
    if len(items) <= _IN_A_ROW:
        return items
    rest = iter(items)
    return chain.from_iterable(islice(rest, _IN_A_ROW) for _ in range(0, len(items), _IN_A_ROW))
