"""`ctx.state` of the sets."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import ClassVar, Generic, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidValue, shorten
from crdtmesh.sdk.live.any_class import T
from crdtmesh.sdk.live.base import LiveState, identify
from crdtmesh.sdk.live.snapshot import Entries


class Elements(Entries[bytes, PlainValue], Generic[T]):
    """Base of `ctx.state` classes that read as a sequence of distinct elements."""

    __slots__ = ()

    def __init__(self, elements: Iterable[T] = ()) -> None:
        """Creates a state that holds `elements`, for tests of handlers."""
        super().__init__(dict(map(identify, elements)))

    @property
    def value(self) -> tuple[T, ...]:
        """The elements, with this turn's changes so far."""
        return cast("tuple[T, ...]", tuple(self._value.values()))

    def _parse(self, value: PlainValue) -> dict[bytes, PlainValue]:
        if value is not None and not isinstance(value, list | tuple):
            raise ValueError(f"expected a list for a {self.type_name}, got {shorten(value)}")
        return dict(map(identify, value or ()))

    def __contains__(self, element: object) -> bool:
        try:
            return values.encode(cast("PlainValue", element)) in self._value
        except InvalidValue:
            return False

    def _put_in(self, element: T) -> None:
        key, plain = identify(element)
        self._record("add", plain)
        self._editable()[key] = plain

    def _take_out(self, element: T) -> None:
        key, plain = identify(element)
        self._record("remove", plain)
        self._editable().pop(key, None)

    def _is_alike(self, other: object) -> bool:
        return holds_alike(self._value, other)

    def __iter__(self) -> Iterator[T]:
        return iter(self.value)


def holds_alike(elements: dict[bytes, PlainValue], other: object) -> bool:
    """Whether `other` is a collection of the same elements, in any order.

    Args:
        elements: the elements, keyed by their canonical bytes.
        other: any object, such as a set, a list or another live object.
    """
    if not isinstance(other, Collection) or isinstance(other, str | bytes):
        return False
    try:
        return elements.keys() == {values.encode(element) for element in other}
    except InvalidValue:
        return False


class ORSet(LiveState, Generic[T]):
    """A set in which an add wins over every concurrent removal of the same element.

    `True`, `1`, `1.0` and `"1"` are four distinct elements. Lists come back as tuples. The order of iteration is
    unspecified.
    """

    __slots__ = ("_elements", "_undo")

    type_name: ClassVar[str] = "ORSet"

    def __init__(self, elements: Iterable[T] = ()) -> None:
        """Creates a set of `elements`, for tests of handlers."""
        super().__init__()
        # Canonical bytes to element. Python's own equality would merge 1, 1.0 and True.
        self._elements: dict[bytes, PlainValue] = {}
        # The undo log of the turn, oldest first: each changed element's canonical bytes, and the element or ABSENT
        # before.
        self._undo: list[tuple[bytes, PlainValue | _Absent]] = []
        self.load_value([cast("PlainValue", element) for element in elements])

    @property
    def value(self) -> tuple[T, ...]:
        """The elements, with this turn's changes so far."""
        return cast("tuple[T, ...]", tuple(self._elements.values()))

    def add(self, element: T) -> None:
        """Adds an element.

        Adding an element that is already present still has an effect: it survives concurrent removals.

        Raises:
            InvalidValue: the mesh can't hold the element; nothing was changed.
        """
        key, plain = identify(element)
        self._record("add", plain)
        self._undo.append((key, self._elements.get(key, ABSENT)))
        self._elements[key] = plain

    def remove(self, element: T) -> None:
        """Removes an element.

        Raises:
            KeyError: it is not in the set; nothing was changed.
        """
        if not self._take_out(element):
            raise KeyError(element)

    def discard(self, element: T) -> None:
        """Removes an element if it is in the set."""
        self._take_out(element)

    def clear(self) -> None:
        """Removes all elements that this node has seen."""
        if not self._elements:
            return
        self._record("clear")
        self._undo.extend(self._elements.items())
        self._elements.clear()

    def load_value(self, value: PlainValue) -> None:
        """Loads a full state: a sequence of elements."""
        if value is not None and not isinstance(value, list | tuple):
            raise ValueError(f"expected a list for an ORSet, got {shorten(value)}")
        self._elements = dict(map(identify, value or ()))
        self._operations = []
        self._undo.clear()

    def apply_change(self, added: Sequence[PlainValue], removed: Sequence[PlainValue]) -> None:
        """Applies other writers' additions and removals."""
        for element in removed:
            self._elements.pop(values.encode(element), None)
        for element in added:
            key, plain = identify(element)
            self._elements[key] = plain

    def roll_back(self) -> None:
        """Undoes this turn's changes."""
        self._operations = []
        for key, element in reversed(self._undo):
            if isinstance(element, _Absent):
                self._elements.pop(key, None)
            else:
                self._elements[key] = element
        self._undo.clear()

    def commit(self) -> None:
        """Makes this turn's changes the state."""
        self._operations = []
        self._undo.clear()

    def _take_out(self, element: T) -> bool:
        key = values.encode(cast("PlainValue", element))
        if key not in self._elements:
            return False
        self._record("remove", self._elements[key])
        self._undo.append((key, self._elements.pop(key)))
        return True

    def __contains__(self, element: object) -> bool:
        try:
            return values.encode(cast("PlainValue", element)) in self._elements
        except InvalidValue:
            return False

    def _is_alike(self, other: object) -> bool:
        return holds_alike(self._elements, other)

    def __iter__(self) -> Iterator[T]:
        return iter(cast("Iterable[T]", self._elements.values()))

    def __len__(self) -> int:
        return len(self._elements)


class _Absent:
    """Marks an element that was not in the set."""

    __slots__ = ()


ABSENT = _Absent()


class RWSet(Elements[T]):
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
        self._value = {}


class TwoPhaseSet(Elements[T]):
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
        self._value = {}


class GSet(Elements[T]):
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

    def reset(self) -> None:
        """Removes all elements that this node has seen. Concurrent adds survive."""
        self._record("reset")
        self._value = {}
