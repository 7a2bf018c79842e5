"""Base class of the maps with values of any type: string keys, nested operations, and the limit on nesting depth.

An entry is identified by its key *and* its type. If two replicas concurrently create one key with different types, both
entries exist and are never joined. Each subclass defines what an update adds, and how a removal affects concurrent
updates.
"""

import abc
from collections.abc import Mapping, Sequence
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
"""Maps within maps. Each takes two of the 28 levels that a value may have on the wire: with 4, eight and one for the
outermost elements are taken, and arguments keep 19."""

MIXED_MAPS: Final = frozenset({"ORMap", "RWMap", "UWMap"})
"""The maps of this kind, by name: those that count for `NESTING_MAX`."""

_NOT_RESETTABLE: Final[Mapping[str, str]] = {
    "BoundedCounter": "a removed slot would give spent rights back; keep it as a state of its own",
    "YDocument": "editors would bring back what was removed; keep it as a state of its own",
}
"""Types that no key may hold, since its removal is a reset, each with the reason and the way out."""

# Named and not imported, as those above.
_DOCUMENT: Final = "JsonDocument"


class Update(NamedTuple):
    """A nested operation of a map, checked as far as the map can."""

    key: str
    kind: str
    operation: Operation


Waiting: TypeAlias = dict[str, dict[str, list[Operation]]]
"""Nested operations that are yet to be carried out, by key and type."""


class MixedMap(NestedType):
    """Base of maps whose values are of any registered type."""

    def mutate(self, store: Nested, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        """The delta of an operation; nested operations without effect have none."""
        if operation.name == "put":
            raise InvalidOperation(
                f"{self.name} has no operation 'put': a ready-made value would be merged with what is there; "
                "call update, and remove before it to replace what is there"
            )
        if operation.name != "update":
            return super().mutate(store, operation, mutation)
        update = self._nested_update(operation)
        return self._update(store, update.key, update.kind, (update.operation,), mutation)

    def mutate_all(self, store: Nested, operations: Sequence[Operation], mutation: Mutation) -> Delta[Nested] | None:
        """The joined delta of several operations; see `batches.mutate_all`.

        Updates of one entry are carried out together, before the next removal of their key: a value that is written as
        a whole, at whatever depth, is written once for all of them.
        """
        changes = Changes(self, store, mutation)
        waiting: Waiting = {}
        for operation in operations:
            if operation.name == "update":
                update = self._nested_update(operation)
                waiting.setdefault(update.key, {}).setdefault(update.kind, []).append(update.operation)
                continue
            self._carry_out(changes, _taken(waiting, operation), mutation)
            changes.add(self.mutate(changes.store, operation, mutation))
        self._carry_out(changes, waiting, mutation)
        return changes.delta()

    def _carry_out(self, changes: Changes[Nested], waiting: "Waiting", mutation: Mutation) -> None:
        for key, kinds in waiting.items():
            for kind, operations in kinds.items():
                changes.add(self._update(changes.store, key, kind, operations, mutation))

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
        """The nested operation of an update; raises InvalidOperation where no nested type could do it."""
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
    """The type by which a map keeps a value under a key; an `Opaque` one if this node does not know it.

    Raises:
        CodecError: no key may hold this type.
    """
    if name in _NOT_RESETTABLE:
        raise CodecError(f"{name} can't be under a key: {_NOT_RESETTABLE[name]}")
    return carried(name)


def decode_within(kind: DataType[Any], reader: Reader, depth: int) -> Any:
    """Read the store of a value that is within `depth` maps.

    Raises:
        CodecError: it is no such store, or a map nested too deep.
    """
    if not isinstance(kind, MixedMap):
        return kind.decode(reader)
    if depth >= NESTING_MAX:
        raise CodecError(f"maps are nested deeper than {NESTING_MAX}")
    return kind._decode(reader, depth + 1)


def shown(kind: DataType[Any], store: Any) -> tuple[PlainValue, bool]:
    """The value under a key, and whether it shows at all.

    It does if it holds a dot and its type is known here; a map or document only if it has a key to show, since what it
    keeps of removals is nobody's content.
    """
    if isinstance(kind, Opaque):
        return None, False
    read = kind.value(store)
    return read, bool(read) if isinstance(kind, MixedMap) or kind.name == _DOCUMENT else not kind.is_bottom(store)


def _taken(waiting: Waiting, removal: Operation) -> Waiting:
    """Takes out what a removal must see: all of its key, or of one type of it; everything for one without a key."""
    match list(removal.arguments):
        case [str(key)]:
            return {key: waiting.pop(key, {})}
        case [str(key), str(kind)]:
            return {key: {kind: waiting.get(key, {}).pop(kind, [])}}
    taken = waiting.copy()
    waiting.clear()
    return taken


def kinds_on_the_way(operation: Operation) -> list[str]:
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
    """Refuse maps nested too deep, and arguments that are too deep to be read out of the map."""
    depth = 1 + sum(kind in MIXED_MAPS for kind in kinds_on_the_way(operation))
    if depth > NESTING_MAX:
        raise InvalidOperation(f"maps nest up to {NESTING_MAX} deep, got {depth}; use a state of its own")
    wrapped: PlainValue = tuple(operation.arguments)
    for _ in range(2 * NESTING_MAX):
        wrapped = (wrapped,)
    values.encode(wrapped)
