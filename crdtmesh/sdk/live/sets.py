"""`ctx.state` of the sets."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, ClassVar, Generic, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidValue, shorten
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.any_class import T
from crdtmesh.sdk.live.base import identify
from crdtmesh.sdk.live.entries import Entries
from crdtmesh.sdk.live.set_algebra import SetAlgebra
from crdtmesh.sdk.live.undo import UndoDict


class Elements(Entries[bytes, PlainValue], Generic[T]):
    """Base of `ctx.state` classes that read as a sequence of distinct elements.

    They are keyed by their canonical bytes, because Python's own equality would merge 1, 1.0 and True.
    """

    __slots__ = ()

    def __init__(self, elements: Iterable[T] = ()) -> None:
        """Creates a state that holds `elements`, for tests of handlers."""
        by_key = dict(map(identify, elements))
        if isinstance(elements, set | frozenset):  # their order differs between processes, so take a node's order
            by_key = dict(sorted(by_key.items()))
        super().__init__(by_key)

    @property
    def value(self) -> tuple[T, ...]:
        """The elements, with this turn's changes so far."""
        return cast("tuple[T, ...]", tuple(self._value.values()))

    def _parse(self, value: PlainValue) -> UndoDict[bytes, PlainValue]:
        if value is not None and not isinstance(value, list | tuple):
            raise ValueError(f"expected a list for a {self.type_name}, got {shorten(value)}")
        return UndoDict(self._undo, map(identify, value or ()))

    def __contains__(self, element: object) -> bool:
        try:
            return values.encode(cast("PlainValue", element)) in self._value
        except InvalidValue:
            return False

    def _is_alike(self, other: object) -> bool:
        """Whether `other` is a collection of the same elements, in any order."""
        if not isinstance(other, Collection) or isinstance(other, str | bytes):
            return False
        try:
            return set(self._value) == {values.encode(element) for element in other}
        except InvalidValue:
            return False

    def __iter__(self) -> Iterator[T]:
        return iter(self.value)


class _Set(Elements[T], SetAlgebra[T]):
    """The common base of the sets."""

    __slots__ = ()

    def apply_change(self, added: Sequence[PlainValue], removed: Sequence[PlainValue]) -> None:
        """Applies other writers' changes. The elements then have the same order as after loading the full state."""
        self._merge(self._parse(added), map(values.encode, removed))
        self._value.sort()

    def discard(self, element: T) -> None:
        """The same as `remove`."""
        self.remove(element)

    def pop(self) -> T:
        """Removes any element and returns it. Raises KeyError if the set is empty."""
        if not self._value:
            raise KeyError("pop from an empty set")
        element = cast("T", self._value[self._value.last_key()])
        self.remove(element)
        return element

    @property
    def _members(self) -> UndoDict[bytes, PlainValue]:
        return self._value

    def _perform(self, name: str, *arguments: Any) -> None:
        super()._perform("discard" if name == "remove" else name, *arguments)

    def _put_in(self, element: T) -> None:
        key, plain = identify(element)
        self._record("add", plain)
        self._value[key] = plain

    def _take_out(self, element: T) -> None:
        key, plain = identify(element)
        self._record("remove", plain)
        self._value.discard(key)


class ORSet(_Set[T]):
    """A set in which an add wins over every concurrent removal of the same element.

    `True`, `1`, `1.0` and `"1"` are four distinct elements. Lists come back as tuples. The order of iteration is
    unspecified.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "ORSet"

    def add(self, element: T) -> None:
        """Adds an element.

        Adding an element that is already present still has an effect: it survives concurrent removals.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        self._put_in(element)

    def remove(self, element: T) -> None:
        """Removes an element.

        Raises:
            KeyError: it is not in the set; nothing was changed.
        """
        if identify(element)[0] not in self._value:
            raise KeyError(element)
        self._take_out(element)

    def discard(self, element: T) -> None:
        """Removes an element if it is in the set."""
        if identify(element)[0] in self._value:
            self._take_out(element)

    def clear(self) -> None:
        """Removes all elements that this node has seen."""
        if self._value:
            self._record("clear")
            self._replace_all({})

    def apply_change(self, added: Sequence[PlainValue], removed: Sequence[PlainValue]) -> None:
        """Applies other writers' changes. New elements come last, as in the other SDKs."""
        self._merge(self._parse(added), map(values.encode, removed))

    def __iter__(self) -> Iterator[T]:
        return iter(cast("Iterable[T]", self._value.values()))


class RWSet(_Set[T]):
    """A set in which a removal wins over every concurrent add of the same element."""

    __slots__ = ()

    type_name: ClassVar[str] = "RWSet"

    def add(self, element: T) -> None:
        """Adds an element, overriding every removal that this node has seen.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        self._put_in(element)

    def remove(self, element: T) -> None:
        """Removes an element. The removal wins over concurrent adds, even if the element is absent here.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        self._take_out(element)

    def reset(self) -> None:
        """Forgets the adds and removals that this node has seen. Concurrent updates survive."""
        self._record("reset")
        self._replace_all({})


class TwoPhaseSet(_Set[T]):
    """A set whose removed elements never return, until a `reset`.

    `True`, `1`, `1.0` and `"1"` are four distinct elements. This copy does not know which elements were removed. If a
    turn adds such an element, it is visible until the turn ends, but the add has no effect.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "TwoPhaseSet"

    def add(self, element: T) -> None:
        """Adds an element, unless it was ever removed.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        self._put_in(element)

    def remove(self, element: T) -> None:
        """Removes an element permanently, whether or not it is present.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        self._take_out(element)

    def reset(self) -> None:
        """Forgets the adds and removals that this node has seen. Concurrent updates survive."""
        self._record("reset")
        self._replace_all({})


class GSet(_Set[T]):
    """A grow-only set. Elements can be removed only by resetting the whole set."""

    __slots__ = ()

    type_name: ClassVar[str] = "GSet"

    def add(self, element: T) -> None:
        """Adds an element, unless it is already present.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        if element not in self:
            self._put_in(element)

    def remove(self, element: T) -> None:
        """Raises `InvalidOperation`, as every method that would remove an element does."""
        raise invalid_operation(
            f"a GSet only grows, so {shorten(element)} cannot be removed; call reset() to empty it, or use an ORSet"
        )

    def reset(self) -> None:
        """Removes all elements that this node has seen. Concurrent adds survive."""
        self._record("reset")
        self._replace_all({})
