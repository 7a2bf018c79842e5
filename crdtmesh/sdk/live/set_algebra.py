"""The methods and operators of Python's `set`, for the sets of `ctx.state`.

The mixins of `MutableSet` would not do: they use Python's equality, which merges 1, 1.0 and True, and they would leave
a set half changed if one element were invalid.
"""

import abc
from collections.abc import Collection, Hashable, Iterable, Mapping, MutableSet
from collections.abc import Set as AbstractSet
from contextlib import suppress
from itertools import chain
from typing import Any, Self, TypeVar, cast

from crdtmesh.crdts.errors import InvalidValue, shorten
from crdtmesh.sdk.live.any_class import T
from crdtmesh.sdk.live.base import identify, normal
from crdtmesh.sdk.live.registry import live_type

S = TypeVar("S")


class SetAlgebra(MutableSet[T]):
    """Builds all of `set` on `add` and `discard`. Elements are compared by their canonical bytes."""

    __slots__ = ()

    @property
    @abc.abstractmethod
    def _members(self) -> Mapping[Any, Any]:
        """The elements, keyed by their canonical bytes."""

    def update(self, *others: Iterable[T]) -> None:
        """Adds each element as `add` does, even if it is present: `|=`."""
        self._change(added=chain(*others))

    def difference_update(self, *others: Iterable[object]) -> None:
        """Removes each element as `discard` does: `-=`."""
        self._change(removed=chain(*others))

    def intersection_update(self, *others: Iterable[object]) -> None:
        """Removes the elements that are not in all the others: `&=`."""
        self._change(removed=_without(self._members, self._common(others)))

    def symmetric_difference_update(self, other: Iterable[T]) -> None:
        """Removes the given elements that are present, and adds the rest: `^=`."""
        theirs = _keyed(other)
        self._change(added=_without(theirs, self._members), removed=self._common([theirs.values()]).values())

    def clear(self) -> None:
        """Removes each present element as `discard` does."""
        self._change(removed=self)

    def copy(self) -> set[T]:
        """Returns an independent `set`, as all methods and operators that build a new value do.

        A `set` cannot hold a dict, or both 1 and True. With such elements, the result is an independent `ORSet`.
        """
        return _new_set(self._members.values())

    def union(self, *others: Iterable[S]) -> set[T | S]:
        """The elements of this set and of the others: `|`."""
        return _new_set({**self._members, **_keyed(chain(*others))}.values())

    def intersection(self, *others: Iterable[object]) -> set[T]:
        """The elements that are also in all the others: `&`."""
        return _new_set(self._common(others).values())

    def difference(self, *others: Iterable[object]) -> set[T]:
        """The elements that are in none of the others: `-`."""
        return _new_set(_without(self._members, _keyed(chain(*others))))

    def symmetric_difference(self, other: Iterable[S]) -> set[T | S]:
        """The elements that are in exactly one of the two: `^`."""
        theirs = _keyed(other)
        return _new_set(_without(self._members, theirs) + _without(theirs, self._members))

    def issubset(self, other: Iterable[object]) -> bool:
        """Whether every element is in the other: `<=`."""
        return len(self._common([other])) == len(self)

    def issuperset(self, other: Iterable[object]) -> bool:
        """Whether every element of the other is in this set: `>=`."""
        return not _without(_keyed(other), self._members)

    def isdisjoint(self, other: Iterable[object]) -> bool:
        """Whether the two have no element in common."""
        return not self._common([other])

    def _change(self, added: Iterable[Any] = (), removed: Iterable[Any] = ()) -> None:
        """Checks all elements before the first change. Removals come first, because a grow-only set refuses them."""
        additions: list[Any] = list(map(normal, added))
        removals: list[Any] = list(map(normal, removed))
        for element in removals:
            self.discard(element)
        for element in additions:
            self.add(element)

    def _common(self, others: Iterable[Iterable[object]]) -> Mapping[Any, Any]:
        """Returns the members that are in all the others. It visits only their elements, as the state may be large."""
        common = self._members
        for other in others:
            common = {key: common[key] for key in _keyed(other) if key in common}
        return common

    def __or__(self, other: Iterable[S]) -> set[T | S]:
        return self.union(_operand(other))

    def __and__(self, other: Iterable[object]) -> set[T]:
        return self.intersection(_operand(other))

    def __sub__(self, other: Iterable[object]) -> set[T]:
        return self.difference(_operand(other))

    def __rsub__(self, other: Iterable[S]) -> set[S]:
        return _new_set(_without(_keyed(_operand(other)), self._members))

    def __xor__(self, other: Iterable[S]) -> set[T | S]:
        return self.symmetric_difference(_operand(other))

    __ror__ = __or__
    __rand__ = __and__
    __rxor__ = __xor__

    def __ior__(self, other: Iterable[T]) -> Self:  # type: ignore[override,misc]  # narrower than `|`, as for `set`
        self.update(_operand(other))
        return self

    def __iand__(self, other: Iterable[object]) -> Self:
        self.intersection_update(_operand(other))
        return self

    def __isub__(self, other: Iterable[object]) -> Self:
        self.difference_update(_operand(other))
        return self

    def __ixor__(self, other: Iterable[T]) -> Self:  # type: ignore[override,misc]  # narrower than `^`, as for `set`
        self.symmetric_difference_update(_operand(other))
        return self

    # The inherited `<` and `>` call these two.

    def __le__(self, other: object) -> bool:
        return self.issubset(other) if isinstance(other, AbstractSet) else NotImplemented

    def __ge__(self, other: object) -> bool:
        return self.issuperset(other) if isinstance(other, AbstractSet) else NotImplemented


def _operand(other: Iterable[S]) -> Iterable[S]:
    """Operators also take lists, because arguments and stored values arrive as such, but they do not split a text."""
    if isinstance(other, str | bytes):
        raise TypeError(f"expected a set or a list, got {shorten(other)}; put a single element in braces")
    return other


def _keyed(elements: Iterable[object]) -> dict[Hashable, Any]:
    """Keys elements by their canonical bytes. An element that no state can hold is its own key."""
    keyed: dict[Hashable, Any] = {}
    for element in elements:
        try:
            key, stored = identify(element)
            keyed[key] = stored
        except InvalidValue:
            keyed[element] = element
    return keyed


def _without(members: Mapping[Any, Any], others: Mapping[Any, Any]) -> list[Any]:
    return [element for key, element in members.items() if key not in others]


def _new_set(elements: Collection[Any]) -> set[Any]:
    """Returns a set of distinct elements; see `SetAlgebra.copy`."""
    with suppress(TypeError):  # an element is not hashable
        result = set(elements)
        if len(result) == len(elements):
            return result
    detached = live_type("ORSet")()
    detached.load_value(tuple(elements))
    return cast("set[Any]", detached)
