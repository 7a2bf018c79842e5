"""Base class of the maps with one nested type: string keys, `remove(key)`, and a value that reads as a plain dict."""

from collections.abc import Mapping
from typing import Any, ClassVar

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType, Delta, Mutation
from crdtmesh.crdts.core.gil_yield import with_pauses
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten
from crdtmesh.crdts.maps.nested import Nested, NestedType


class TypedMap(NestedType):
    """Base of maps whose entries are text keys and whose values are all of type `inner`."""

    inner: ClassVar[DataType[Any]]
    updates: ClassVar[Mapping[str, str]]
    """For each operation that is forwarded to a key's value, the nested type's operation.

    It receives the arguments after the key.
    """

    def type_of(self, entry: bytes) -> DataType[Any]:
        """Returns the nested type. Rejects a key that is not a string."""
        if not values.is_text(entry):
            raise CodecError(f"expected text as a key, got {shorten(entry)}")
        return self.inner

    def _write(self, store: Nested, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        key = operation.arguments[0]
        if not isinstance(key, str):
            raise InvalidOperation(f"{self.name}.{operation.name} takes text as a key, got {shorten(key)}")
        entry = values.encode(key)
        if operation.name == "remove":
            return self._removed(store, [entry], mutation)
        return self._update(store, entry, operation, mutation)

    def _update(self, store: Nested, entry: bytes, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        """Returns the delta of an operation on one entry."""
        inner = Operation(self.updates[operation.name], tuple(operation.arguments[1:]))
        return self._updated(store, entry, (inner,), mutation)

    def value(self, store: Nested) -> dict[str, PlainValue]:
        """Returns `{key: value}`, with the keys in the order of their canonical bytes."""
        ordered = sorted(store.keys)
        read = map(self.inner.value, map(store.keys.__getitem__, with_pauses(ordered)))
        return {str(key): value for key, value in zip(values.decode_all(ordered), read, strict=True)}
