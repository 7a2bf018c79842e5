"""Base class of the maps with values of any type: string keys, nested operations, and the limit on nesting depth.

An entry is identified by its key *and* its type. If two replicas concurrently create one key with different types, both
entries exist and are never joined. Each subclass defines what an update adds, and how a removal affects concurrent
updates.
"""

import abc
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType, Delta, Mutation
from crdtmesh.crdts.core.batches import Changes
from crdtmesh.crdts.core.codec import Reader
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, InvalidOperation, UnknownType, shorten
from crdtmesh.crdts.maps.nested import Nested, NestedType
from crdtmesh.crdts.sealed import Opaque, carried

NESTING_MAX: Final = 4
"""Maximum nesting depth of maps.

Each map uses two of the 28 levels that a value may have on the wire. Four maps use eight, and the elements of the
innermost type use one, which leaves 19 levels for arguments.
"""

MIXED_MAPS: Final = frozenset({"ORMap", "RWMap", "UWMap"})
"""Names of the maps with values of any type. Only these count toward `NESTING_MAX`."""

_NOT_RESETTABLE: Final[Mapping[str, str]] = {
    "BoundedCounter": "a removed slot would give spent rights back; keep it as a state of its own",
    "Row": "it is created and deleted as a whole; keep it as a state of its own, in a table",
    "YDocument": "editors would bring back what was removed; keep it as a state of its own",
}
"""Types that cannot be map values because removing a key resets its value, each with the error's explanation."""

# Referenced by name, like the types above, to avoid importing it.
_DOCUMENT: Final = "JsonDocument"


class Update(NamedTuple):
    """An `update` of a map, parsed into key, type and nested operation. The nested type validates the rest."""

    key: str
    kind: str
    operation: Operation


Waiting: TypeAlias = dict[str, dict[str, list[Operation]]]
"""Nested operations that have not been applied yet, by key and type."""


class Held(NamedTuple):
    """A nested value of a map. It is not visible if a concurrent removal has won over it."""

    key: str
    data_type: DataType[Any]
    store: Any
    is_visible: bool = True


class MixedMap(NestedType):
    """Base of maps whose values are of any registered type."""

    @abc.abstractmethod
    def held_in(self, entry: bytes, inner: Any) -> Iterator[Held]:
        """Yields the nested values of one entry."""

    def mutate(self, store: Nested, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        """Returns the delta of an operation, or None if it has no effect."""
        if operation.name == "put":
            raise InvalidOperation(
                f"{self.name} has no operation 'put': a ready-made value would be merged with what is there; "
                "call update, or use an LWWMap for values that are replaced as a whole"
            )
        if operation.name != "update":
            return super().mutate(store, operation, mutation)
        update = self._nested_update(operation)
        return self._update(store, update.key, update.kind, (update.operation,), mutation)

    def mutate_all(self, store: Nested, operations: Sequence[Operation], mutation: Mutation) -> Delta[Nested] | None:
        """The joined delta of several operations; see `batches.mutate_all`.

        Updates of one entry are batched until the next removal of their key. A value that is rewritten as a whole, such
        as the content of a `UWMap` at any depth, is therefore written once per batch.
        """
        changes = Changes(self, store, operations, mutation)
        waiting: Waiting = {}
        for operation in operations:
            if operation.name == "update":
                update = self._nested_update(operation)
                waiting.setdefault(update.key, {}).setdefault(update.kind, []).append(update.operation)
                continue
            self._carry_out(changes, _taken(waiting, operation), mutation)
            changes.add(self.mutate(changes.store(), operation, mutation))
        self._carry_out(changes, waiting, mutation)
        return changes.delta()

    def _carry_out(self, changes: Changes[Nested], waiting: Waiting, mutation: Mutation) -> None:
        if not waiting:
            return
        store = changes.store()  # read once, because updates of different entries do not affect each other
        for key, kinds in waiting.items():
            for kind, operations in kinds.items():
                changes.add(self._update(store, key, kind, operations, mutation))

    @abc.abstractmethod
    def _update(
        self, store: Nested, key: str, kind: str, operations: Sequence[Operation], mutation: Mutation
    ) -> Delta[Nested] | None:
        """The delta of operations on the value of one type under a key."""

    def _key(self, operation: Operation) -> str:
        key = operation.arguments[0]
        if not isinstance(key, str):
            raise InvalidOperation(f"{self.name}.{operation.name} takes text as a key, got {shorten(key)}")
        values.encode(key)
        return key

    def _nested_update(self, operation: Operation) -> Update:
        """Parses an `update`. Raises `InvalidOperation` if it is malformed or its type cannot be a map value."""
        require_operation(self.name, operation, self.operations)
        key = self._key(operation)
        kind, name, *arguments = operation.arguments[1:]
        if not isinstance(kind, str) or not isinstance(name, str):
            raise InvalidOperation(
                f"{self.name}.update takes a key, a type and an operation, got {shorten(operation.arguments[1:])}"
            )
        _require_room(operation)
        if kind in _NOT_RESETTABLE:
            raise InvalidOperation(f"{self.name}: a key can't hold a {kind}: {_NOT_RESETTABLE[kind]}")
        try:
            registry.get(kind)
        except UnknownType as error:
            raise InvalidOperation(f"{self.name}.update: {error}") from error
        return Update(key, kind, Operation(name, tuple(arguments)))

    def _decode_inner(self, kind: DataType[Any], reader: Reader, depth: int) -> Any:
        return decode_within(kind, reader, depth)


def held(name: str) -> DataType[Any]:
    """Returns the data type for a map value with this type name, or an `Opaque` type if the name is unknown.

    Raises:
        CodecError: this type cannot be a map value.
    """
    if name in _NOT_RESETTABLE:
        raise CodecError(f"{name} can't be under a key: {_NOT_RESETTABLE[name]}")
    return carried(name)


def decode_within(kind: DataType[Any], reader: Reader, depth: int) -> Any:
    """Read the store of a value that is within `depth` maps.

    Raises:
        CodecError: the store is malformed, or maps are nested too deeply.
    """
    if not isinstance(kind, MixedMap):
        return kind.decode(reader)
    if depth >= NESTING_MAX:
        raise CodecError(f"maps are nested deeper than {NESTING_MAX}")
    return kind._decode(reader, depth + 1)


def shown(kind: DataType[Any], store: Any) -> tuple[PlainValue, bool]:
    """Returns the value of a nested store, and whether it is visible in reads.

    It is visible if its type is known and it holds a dot. A map or document must also have a visible key, because it
    may hold nothing but records of removals.
    """
    if isinstance(kind, Opaque):
        return None, False
    read = kind.value(store)
    return read, bool(read) if isinstance(kind, MixedMap) or kind.name == _DOCUMENT else not kind.is_bottom(store)


def _taken(waiting: Waiting, removal: Operation) -> Waiting:
    """Removes and returns the pending updates that must be applied before a removal.

    These are the updates of its key, or of its key and type. A removal without a key needs all pending updates.
    """
    match list(removal.arguments):
        case [str(key)]:
            return {key: waiting.pop(key, {})}
        case [str(key), str(kind)]:
            return {key: {kind: waiting.get(key, {}).pop(kind, [])}}
    taken = waiting.copy()
    waiting.clear()
    return taken


def nested_kinds(operation: Operation) -> list[str]:
    """The types that a chain of updates goes through, outermost first."""
    kinds: list[str] = []
    arguments = operation.arguments
    while len(arguments) >= 3 and isinstance(arguments[1], str):
        kinds.append(arguments[1])
        if arguments[1] not in MIXED_MAPS or arguments[2] != "update":
            break
        arguments = arguments[3:]
    return kinds


def _require_room(operation: Operation) -> None:
    """Checks the nesting depth of the maps, and that the arguments leave enough levels for the maps around them."""
    depth = 1 + sum(kind in MIXED_MAPS for kind in nested_kinds(operation))
    if depth > NESTING_MAX:
        raise InvalidOperation(f"maps nest up to {NESTING_MAX} deep, got {depth}; use a state of its own")
    wrapped: PlainValue = tuple(operation.arguments)
    for _ in range(2 * NESTING_MAX):
        wrapped = (wrapped,)
    values.encode(wrapped)
