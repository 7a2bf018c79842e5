"""Base class of the types whose store is one DotFun: a dict from dot to an immutable payload.

Such a type wraps a lattice that has no removal, so that its key can be deleted and recreated. Each write stores a
payload under a fresh dot and supersedes the dots that it replaces, and a removal supersedes the dots that it has seen.
Without dots, deleted content would come back from any replica that still holds it.

Each subclass defines which dots a write supersedes, the value of the live payloads, and their encoding. `PNCounter` and
`LWWRegister` implement the same methods directly.
"""

import abc
from collections.abc import Callable, Iterator, Mapping
from typing import ClassVar, Generic, TypeVar

from crdtmesh.crdts.core.base import WHOLE, Delta, Mutation, Touched
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.stores import Ordered, absorb_dot_fun, join_dot_funs, read_dot_fun, write_dot_fun
from crdtmesh.crdts.core.values import PlainValue

V = TypeVar("V", bound=Ordered)


class DotFunType(abc.ABC, Generic[V]):
    """Base of data types whose store is `dict[Dot, V]`."""

    name: ClassVar[str]
    operations: ClassVar[Mapping[str, tuple[str, ...]]]
    removal: ClassVar[str]
    """Name of the operation that takes no arguments and removes all observed dots."""

    def bottom(self) -> dict[Dot, V]:
        """A new empty store."""
        return {}

    def is_bottom(self, store: dict[Dot, V]) -> bool:
        """Whether the store holds nothing."""
        return not store

    def dots(self, store: dict[Dot, V]) -> Iterator[Dot]:
        """The live dots."""
        return iter(store)

    def copy(self, store: dict[Dot, V]) -> dict[Dot, V]:
        """A store that can be changed independently; payloads are immutable and shared."""
        return store.copy()

    def restrict(self, store: dict[Dot, V], keep: Callable[[Dot], bool]) -> dict[Dot, V]:
        """Returns a new store with only the dots for which `keep` returns True."""
        return {dot: payload for dot, payload in store.items() if keep(dot)}

    def join(
        self, a: dict[Dot, V], a_context: CausalContext, b: dict[Dot, V], b_context: CausalContext
    ) -> dict[Dot, V]:
        """The join, as a new store."""
        require_same_table(a_context, b_context)
        return join_dot_funs(a, a_context, b, b_context)

    def absorb(
        self, store: dict[Dot, V], context: CausalContext, delta: Delta[dict[Dot, V]]
    ) -> tuple[dict[Dot, V], Touched]:
        """Joins a delta in place, in O(min(payloads in the store, dots in the delta))."""
        return store, WHOLE if absorb_dot_fun(store, context, delta.store, delta.context) else ()

    def mutate(self, store: dict[Dot, V], operation: Operation, mutation: Mutation) -> Delta[dict[Dot, V]] | None:
        """Returns the delta of an operation, or None if it has no effect (see the module of each type)."""
        require_operation(self.name, operation, self.operations)
        if operation.name == self.removal:
            return Delta({}, CausalContext(mutation.table, (mutation.next_dot(), *store))) if store else None
        return self._write(store, operation, mutation)

    @abc.abstractmethod
    def _write(self, store: dict[Dot, V], operation: Operation, mutation: Mutation) -> Delta[dict[Dot, V]] | None:
        """Returns the delta of any operation other than the removal. The number of arguments is already checked."""

    def stamp(self, store: dict[Dot, V]) -> Stamp | None:
        """Returns None, because this type has no stamps."""
        return None

    @abc.abstractmethod
    def value(self, store: dict[Dot, V]) -> PlainValue:
        """Returns the value of the store as newly created plain data."""

    def encode(self, store: dict[Dot, V], writer: Writer) -> None:
        """Write the size, then dot and payload of each entry in canonical order."""
        write_dot_fun(store, writer, lambda payload: self._write_payload(writer, payload))

    def decode(self, reader: Reader) -> dict[Dot, V]:
        """Reads a store that `encode` wrote."""
        return read_dot_fun(reader, lambda dot: self._read_payload(reader, dot))

    @abc.abstractmethod
    def _write_payload(self, writer: Writer, payload: V) -> None:
        """Write one payload."""

    @abc.abstractmethod
    def _read_payload(self, reader: Reader, dot: Dot) -> V:
        """Reads the payload of a dot. Raises `CodecError` for a payload that no operation can produce."""


def written(mutation: Mutation, payload: V, superseded: tuple[Dot, ...] | list[Dot]) -> Delta[dict[Dot, V]]:
    """Returns a delta that stores `payload` under a fresh dot and removes the `superseded` dots."""
    dot = mutation.next_dot()
    return Delta({dot: payload}, CausalContext.of_write(mutation.table, dot, superseded))


def slots(store: Mapping[Dot, V]) -> dict[int, V]:
    """Maps each interned replica to its newest payload, for types in which a replica replaces only its own payload.

    If lost deltas left several payloads of one replica live, the newest payload includes the older ones.
    """
    newest: dict[int, Dot] = {}
    for dot in store:
        replica = dot >> DOT_BITS
        if dot > newest.get(replica, 0):
            newest[replica] = dot
    return {replica: store[dot] for replica, dot in newest.items()}


def own_dots(store: Mapping[Dot, V], replica: int) -> list[Dot]:
    """The live dots of one replica."""
    return [dot for dot in store if dot >> DOT_BITS == replica]
