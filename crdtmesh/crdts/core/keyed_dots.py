"""Base class of the types whose store is one `KeyedDots`: a DotMap from element to dots, indexed for removals.

A type that keeps several kinds of markers for an element, such as adds and removals, prefixes the element's canonical
bytes with a byte for the kind. All markers then share one map, and one index finds any dot.

Each subclass defines its operations and the value of the live markers.
"""

import abc
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import Delta, Mutation, Touched
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.divisible import Divisible
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.stores import (
    DotSet,
    KeyedDots,
    dot_set,
    dots_of,
    join_dot_maps,
    join_dot_sets,
    read_keyed_dots,
    write_keyed_dots,
)
from crdtmesh.crdts.core.values import PlainValue

UNMARKED: Final = (b"",)
"""The value of `kinds` for a type with only one kind of marker, which needs no prefix."""
ADDED: Final = b"\0"
REMOVED: Final = b"\1"


class KeyedDotsType(Divisible):
    """Base class of sets in which each operation affects one element, except for the operation that empties the set."""

    name: ClassVar[str]
    operations: ClassVar[Mapping[str, tuple[str, ...]]]
    kinds: ClassVar[tuple[bytes, ...]]
    """The prefix for each kind of marker, in encoding order. All prefixes have the same length."""
    emptied_by: ClassVar[str] = "reset"
    """Name of the operation that takes no element and removes all observed dots."""

    def bottom(self) -> KeyedDots:
        """Returns a new empty set."""
        return KeyedDots()

    def is_bottom(self, store: KeyedDots) -> bool:
        """Whether the store holds nothing."""
        return not store.keys

    def dots(self, store: KeyedDots) -> Iterator[Dot]:
        """The live dots."""
        return store.dots()

    def copy(self, store: KeyedDots) -> KeyedDots:
        """A store that can be changed independently."""
        return store.copy()

    def count_parts(self, store: Any) -> int:
        """Returns the number of markers."""
        return len(store.keys)

    def copy_parts(self, store: Any, names: Iterable[bytes]) -> Any:
        """Returns a store with only the markers of these elements."""
        markers = [kind + name for name in names for kind in self.kinds]
        return KeyedDots({marker: store.keys[marker] for marker in markers if marker in store.keys})

    def replace_parts(self, store: Any, source: Any, names: Sequence[bytes]) -> None:
        """Gives these elements the markers that they have in `source`."""
        for name in names:
            for kind in self.kinds:
                store.assign(kind + name, source.keys.get(kind + name))

    def restrict(self, store: KeyedDots, keep: Callable[[Dot], bool]) -> KeyedDots:
        """Returns a new store with only the dots for which `keep` returns True."""
        restricted = ((key, dot_set(filter(keep, dots_of(dots)))) for key, dots in store.keys.items())
        return KeyedDots({key: dots for key, dots in restricted if dots is not None})

    def join(self, a: KeyedDots, a_context: CausalContext, b: KeyedDots, b_context: CausalContext) -> KeyedDots:
        """The join, as a new store."""
        require_same_table(a_context, b_context)
        return KeyedDots(join_dot_maps(a.keys, a_context, b.keys, b_context, join_dot_sets))

    def absorb(self, store: KeyedDots, context: CausalContext, delta: Delta[KeyedDots]) -> tuple[KeyedDots, Touched]:
        """Joins a delta in place, in O(delta). The first removal from a large set builds its index, in O(set)."""
        return store, store.absorb(context, delta.store, delta.context)

    def mutate(self, store: KeyedDots, operation: Operation, mutation: Mutation) -> Delta[KeyedDots] | None:
        """Returns the delta of an operation, or None if it has no effect (see the module of each type)."""
        require_operation(self.name, operation, self.operations)
        if operation.name != self.emptied_by:
            return self._write(store, operation.name, values.encode(operation.arguments[0]), mutation)
        if not store.keys:
            return None
        return Delta(KeyedDots(), CausalContext(mutation.table, (mutation.next_dot(), *store.dots())))

    @abc.abstractmethod
    def _write(self, store: KeyedDots, name: str, element: bytes, mutation: Mutation) -> Delta[KeyedDots] | None:
        """The delta of an operation on an element."""

    def stamp(self, store: KeyedDots) -> Stamp | None:
        """Returns None, because this type has no stamps."""
        return None

    @abc.abstractmethod
    def value(self, store: KeyedDots) -> tuple[PlainValue, ...]:
        """The elements, in the order of their canonical bytes."""

    def encode(self, store: KeyedDots, writer: Writer) -> None:
        """Write the elements of each kind with their dots."""
        if self.kinds == UNMARKED:
            write_keyed_dots(store.keys, writer)
            return
        for kind in self.kinds:
            width = len(kind)
            write_keyed_dots({key[width:]: dots for key, dots in store.keys.items() if key.startswith(kind)}, writer)

    def decode(self, reader: Reader) -> KeyedDots:
        """Reads a store. The elements of each kind must be distinct and in ascending order."""
        if self.kinds == UNMARKED:
            return KeyedDots(read_keyed_dots(reader))
        keys: dict[bytes, DotSet] = {}
        for kind in self.kinds:
            keys.update((kind + key, dots) for key, dots in read_keyed_dots(reader).items())
        return KeyedDots(keys)


class AddRemoveType(KeyedDotsType):
    """Base class of sets with separate markers for adds and removals. An element with both markers is absent."""

    kinds: ClassVar[tuple[bytes, ...]] = (ADDED, REMOVED)

    def absorb(self, store: KeyedDots, context: CausalContext, delta: Delta[KeyedDots]) -> tuple[KeyedDots, Touched]:
        """Joins a delta in place. Reports each element whose markers changed, even if it stays present or absent."""
        markers = store.absorb(context, delta.store, delta.context)
        return store, list(dict.fromkeys([marker[1:] for marker in markers])) if markers else ()

    def value(self, store: KeyedDots) -> tuple[PlainValue, ...]:
        """The elements, in the order of their canonical bytes."""
        return values.decode_all(
            key[1:] for key in sorted(store.keys) if key[:1] == ADDED and REMOVED + key[1:] not in store.keys
        )
