"""Lets other threads take the GIL during long-running compiled loops.

Compiled code holds the GIL until it calls interpreted code. This module is therefore never compiled, and loops over
large collections call it periodically. The call itself is the only effect.
"""

from collections.abc import Collection, Iterable
from itertools import chain, islice
from typing import Final, TypeVar

T = TypeVar("T")

# Items between two pauses. The most expensive items, entries of a map of maps, take 6 µs each.
_ITEMS_PER_PAUSE: Final = 256


def pause() -> None:
    """Lets a waiting thread take the GIL."""


def with_pauses(items: Collection[T]) -> Iterable[T]:
    """Returns a single-use iterable over the items that periodically lets other threads take the GIL.

    Use it in loops where calling `pause` for each item would be too slow.
    """
    if len(items) <= _ITEMS_PER_PAUSE:
        return items
    rest = iter(items)
    return chain.from_iterable(islice(rest, _ITEMS_PER_PAUSE) for _ in range(0, len(items), _ITEMS_PER_PAUSE))
