"""UWMap: a map of values of any type, in which an update preserves the whole value against a concurrent removal.

State: DotMap from (key, type) to a DotFun from dot to a *content*: the canonical bytes of a nested store with its own
context. An update joins the contents that it has seen, applies the nested operation, and replaces those contents with
the result under a fresh dot. A removal supersedes the dots that it has seen.
Join: that of DotMap and DotFun. Value: `{key: {type: value}}`, where an entry's value is that of the join of its live
contents. The dots inside a content are also unique over the lifetime of the map, so contents from before and after a
removal can be joined without treating each other's elements as removed.

Conflicts: the update wins, together with the whole content that it was applied to. A removal of the key that has not
seen the update does not remove that content, which counts as concurrent with all that was written after the removal.
The nested type resolves concurrent updates of one entry.
`remove` without a type removes the key with all its types. A value that was emptied by its own operations is not
visible, but keeps its content, which records the removals, until its key is removed.

Types that keep one total for each replica (`PNCounter`, `PNCounterMap`, `GCounter`, `Vote`) are rejected, because a
restored content and its replica's newer total would replace each other. Use `ExactCounter` in this map. `Text` is
rejected too. Its writers number their characters, so a writer that cannot see its own characters from before a removal
would reuse their numbers, and a restored content would hide some of the new characters.

Use this map for small values, because each update writes and sends the whole content of its entry. A removal leaves
only the dots in the context. An update costs O(content), however many operations it has.

Source: update-wins maps as discussed in Almeida, Shoker, Baquero 2018, section 7.5. They are built here with the
wrapper for plain lattices, applied to the lattice of causal states.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType, Delta, Mutation
from crdtmesh.crdts.core.batches import mutate_all
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.deltas import encode_delta
from crdtmesh.crdts.core.dot_funs import DotFunType
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, InvalidOperation
from crdtmesh.crdts.maps.map_or import KeyAndType, key_and_type
from crdtmesh.crdts.maps.mixed_maps import Held, Update, decode_within, held, nested_kinds, shown
from crdtmesh.crdts.maps.nested import Nested, NestedType
from crdtmesh.crdts.sealed import Opaque

Contents = dict[Dot, bytes]
"""Dot to content."""

CONTENT_SIZE_BYTES_MAX: Final = 240 * 1024
"""Maximum size of a content. Every update writes, sends and logs the whole content, however little it changes."""

_SUMS: Final = "sums of one replica from before and after a removal don't join; take an ExactCounter, or an ORMap"
_NOT_HELD: Final[Mapping[str, str]] = {
    "GCounter": _SUMS,
    "PNCounter": _SUMS,
    "PNCounterMap": _SUMS,
    "Vote": _SUMS,
    "Text": "characters of one writer from before and after a removal share numbers; take an ORMap",
}
"""Types that need to see all earlier writes of their own replica, each with the explanation for the error message."""

_TYPES_REMEMBERED: Final = 64
"""Cache size. The cache must be bounded, because peers can name any number of unknown types."""


class UWMap(KeyAndType):
    """A map from strings to values of any type, in which an update wins over a concurrent removal of its key.

    The key's whole earlier value survives with the update.

    ```
    both read {k: ORSet {old}}
    A   update(k, ORSet, add, "new") ──┐
                                       ├─ sync ─  both read {k: ORSet {new, old}}
    B   remove(k) ─────────────────────┘
    ```

    `ORMap` would read `{new}` here, and `RWMap` nothing.

    The surviving value counts as concurrent with whatever was written after the key's removal. An old removal in an
    `RWSet`, `TwoPhaseSet`, `RWMap` or `DWFlag` therefore hides a new add, and an old JSON object hides a new list. If
    you remove keys and use them again, choose an `ORMap`.

    Operations: `update(key, type, operation, *arguments)`, `remove(key, type=any)`, `clear()`. It reads as key to type
    to value. Maps nest up to 4 deep. Each update writes and sends the whole content of its key, so use it for small
    values, up to about 240 KiB. `PNCounter`, `GCounter`, `PNCounterMap` and `Vote` can't be in it: use `ExactCounter`.
    Nor can `Text`: use an `ORMap` for it.
    """

    name: ClassVar[str] = "UWMap"

    def type_of(self, entry: bytes) -> DataType[Any]:
        """The type of the contents of an entry."""
        return _contents(key_and_type(entry)[1])

    def _nested_update(self, operation: Operation) -> Update:
        update = super()._nested_update(operation)
        for name in nested_kinds(operation):
            _require_held(name, InvalidOperation)
        return update

    def _update(
        self, store: Nested, key: str, kind: str, operations: Sequence[Operation], mutation: Mutation
    ) -> Delta[Nested] | None:
        entry = values.encode((key, kind))
        seen: Contents = store.keys.get(entry, {})
        data_type = held(kind)
        inner, context = _joined(data_type, seen.values(), mutation.table)
        delta = mutate_all(data_type, inner, operations, mutation)
        if delta is None:
            return None
        fresh = delta.context.difference(context)
        inner, _ = data_type.absorb(inner, context, delta)
        content = encode_delta(data_type, Delta(inner, context.union(delta.context)))
        if len(content) > CONTENT_SIZE_BYTES_MAX:
            raise InvalidOperation(
                f"UWMap writes the whole content of a key at each update; it would take {len(content)} bytes here, at "
                f"most {CONTENT_SIZE_BYTES_MAX} fit; split it over several keys, or use an ORMap"
            )
        dot = mutation.next_dot()
        return Delta(Nested({entry: {dot: content}}), CausalContext(mutation.table, (dot, *fresh, *seen)))

    def held_in(self, entry: bytes, inner: Any) -> Iterator[Held]:
        """Yields the join of an entry's contents, if their type is known."""
        key, name = key_and_type(entry)
        if not isinstance(kind := held(name), Opaque):
            yield Held(key, kind, _joined(kind, inner.values(), ReplicaTable()).store)

    def _read(self, entry: bytes, inner: Contents) -> tuple[PlainValue, bool]:
        kind = held(key_and_type(entry)[1])
        if isinstance(kind, Opaque):
            return None, False
        known = _joined(kind, inner.values(), ReplicaTable())
        return shown(kind, known.store)

    def _decode_inner(self, kind: DataType[Any], reader: Reader, depth: int) -> Any:
        assert isinstance(kind, _Contents)
        contents = kind.decode(reader)
        if isinstance(kind.inner, Opaque):
            return contents
        for content in contents.values():
            _decoded(kind.inner, content, ReplicaTable(), depth)
        return contents


class _Contents(DotFunType[bytes]):
    """The store type of one entry: a DotFun of encoded contents. `UWMap` creates and reads the contents."""

    name: ClassVar[str] = "UWMap"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    removal: ClassVar[str] = ""

    def __init__(self, inner: DataType[Any]) -> None:
        self.inner: Final = inner

    def _write(self, store: Contents, operation: Operation, mutation: Mutation) -> None:
        """Unused, because this type has no operations."""

    def value(self, store: Contents) -> None:
        """Unused, because `UWMap` decodes the contents itself."""

    def stamp(self, store: Contents) -> Stamp | None:
        """Returns the greatest stamp of all contents, or None if there is none or their type is unknown."""
        if isinstance(self.inner, Opaque):
            return None
        stores = [_decoded(self.inner, content, ReplicaTable(), 0).store for content in store.values()]
        return max((stamp for store in stores if (stamp := self.inner.stamp(store)) is not None), default=None)

    def _write_payload(self, writer: Writer, payload: bytes) -> None:
        writer.binary(payload)

    def _read_payload(self, reader: Reader, dot: Dot) -> bytes:
        return reader.binary()


@lru_cache(maxsize=_TYPES_REMEMBERED)
def _contents(name: str) -> _Contents:
    _require_held(name, CodecError)
    return _Contents(held(name))


def _decoded(kind: DataType[Any], content: bytes, table: ReplicaTable, depth: int) -> Delta[Any]:
    """Decodes a content. Raises `CodecError` if no update could have written it."""
    reader = Reader(content, table, size_bytes_max=CONTENT_SIZE_BYTES_MAX)
    context = reader.context()
    state = Delta(decode_within(kind, reader, depth), context)
    reader.finish()
    _require_held_within(kind, state.store)
    return state


def _joined(kind: DataType[Any], contents: Iterable[bytes], table: ReplicaTable) -> Delta[Any]:
    store, context = kind.bottom(), CausalContext(table)
    for number, content in enumerate(contents):
        found = _decoded(kind, content, table, 0)
        if number:
            store, _ = kind.absorb(store, context, found)
            context.update(found.context)
        else:
            store, context = found
    return Delta(store, context)


def _require_held(name: str, error: type[InvalidOperation | CodecError]) -> None:
    if name in _NOT_HELD:
        raise error(f"UWMap can't hold a {name}: {_NOT_HELD[name]}")


def _require_held_within(kind: DataType[Any], store: Any) -> None:
    _require_held(kind.name, CodecError)
    if isinstance(kind, NestedType):
        for entry, inner in store.keys.items():
            _require_held_within(kind.type_of(entry), inner)


UW_MAP: Final = UWMap()
"""The data type's only instance."""
