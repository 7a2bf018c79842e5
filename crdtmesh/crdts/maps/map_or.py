"""ORMap: an observed-remove map whose values are of any registered type, including maps.

State: DotMap from (key, type) to the nested store, all under one context. Keys are strings. If two replicas
concurrently create a key with different types, the key holds both values, and they are never joined.
Join: that of DotMap, recursively. Value: `{key: {type: value}}`, omitting entries that hold no dot or no key. An empty
ORSet or map is therefore an absent key.

Conflicts: removing a key resets its value (reset-remove). A concurrent update survives to the extent that it would
survive a reset of the nested type. Everything that the removal has seen is removed, at every depth. `remove` without a
type removes the key with all its types. Use `UWMap` if the earlier content should survive along with the update, and
`RWMap` if nothing should survive.

A removal leaves only the dots in the context. An update costs as much as the nested update. A large map finds
superseded dots through an index, which is built once in O(dots).

A value of a type that this node does not know is stored, joined, replicated and removed with its key, but is not
visible in reads.

`update(key, type, operation, *arguments)` carries a nested operation. For a map in a map, the arguments are again those
of `update`. Maps nest up to 4 deep.

Source: Almeida, Shoker, Baquero 2018, section 7.5; reset-remove as in Riak's maps.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, ClassVar, Final, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType, Delta, Mutation, Touched
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.gil_yield import with_pauses
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, shorten
from crdtmesh.crdts.maps.mixed_maps import Held, MixedMap, held, shown
from crdtmesh.crdts.maps.nested import Nested

_RECENT_ENTRIES: Final = 1_024
_RECENT_ENTRY_BYTES_MAX: Final = 128
"""Limits of the cache of decoded entries (about 600 kB). One update needs the type of its entry about ten times."""

_GONE_MAX: Final = 64
"""The key index is rebuilt when it exceeds twice the number of live entries by more than this."""


class KeyAndType(MixedMap):
    """Base class of `ORMap` and `UWMap`, whose entries are identified by key and type and use observed removal."""

    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "update": ("key", "type", "operation", "*arguments"),
        "remove": ("key", "type=any"),
        "clear": (),
    }

    def type_of(self, entry: bytes) -> DataType[Any]:
        """The nested type of an entry."""
        return held(key_and_type(entry)[1])

    def copy_parts(self, store: Any, names: Iterable[bytes]) -> Any:
        """Returns an independent map with the keys of these entries, each with all its types."""
        entries = [entry for name in names for entry in entries_of(store, key_and_type(name)[0])]
        return super().copy_parts(store, entries)

    def replace_parts(self, store: Any, source: Any, names: Sequence[bytes]) -> None:
        """Replaces entries; see `NestedType.replace_parts`."""
        _index(store, names)
        super().replace_parts(store, source, names)

    def part_name(self, key: PlainValue) -> bytes:
        """Returns an entry of the key. Its type does not matter, because a part has all types of its key."""
        return values.encode((key, ""))

    def part_key(self, name: bytes) -> PlainValue:
        """Returns the key of an entry."""
        return key_and_type(name)[0]

    def _write(self, store: Nested, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        key, kind = self._key(operation), operation.arguments[1:]
        values.encode(tuple(kind))
        return self._removed(store, entries_of(store, key, *kind), mutation)

    def absorb(self, store: Nested, context: CausalContext, delta: Delta[Nested]) -> tuple[Nested, Touched]:
        """The join in place; see `NestedType.absorb`."""
        _index(store, delta.store.keys)
        return super().absorb(store, context, delta)

    def _update(
        self, store: Nested, key: str, kind: str, operations: Sequence[Operation], mutation: Mutation
    ) -> Delta[Nested] | None:
        return self._updated(store, values.encode((key, kind)), operations, mutation)

    def value(self, store: Nested) -> dict[str, PlainValue]:
        """Returns `{key: {type: value}}`, ordered by the canonical bytes of each (key, type) pair."""
        read: dict[str, dict[str, PlainValue]] = {}
        for entry in with_pauses(sorted(store.keys)):
            key, kind = key_and_type(entry)
            value, is_shown = self._read(entry, store.keys[entry])
            if is_shown:
                read.setdefault(key, {})[kind] = value
        return cast("dict[str, PlainValue]", read)

    def held_in(self, entry: bytes, inner: Any) -> Iterator[Held]:
        """Yields the value of an entry."""
        yield Held(key_and_type(entry)[0], self.type_of(entry), inner)

    def _read(self, entry: bytes, inner: Any) -> tuple[PlainValue, bool]:
        """Returns the value of an entry, and whether the entry is visible."""
        return shown(self.type_of(entry), inner)


class ORMap(KeyAndType):
    """A map from strings to values of any type, maps included.

    ```
    both read {k: ORSet {old}}
    A   update(k, ORSet, add, "new") ──┐
                                       ├─ sync ─  both read {k: ORSet {new}}
    B   remove(k) ─────────────────────┘
    ```

    - `update(key, type, operation, *arguments)`: applies an operation of the given type to the value under the key, and
      creates the entry if necessary
    - `remove(key, type=any)`: resets what it has seen under the key, at every depth
    - `clear()`: does so for all keys that it has seen

    Reads as key to type to value. An entry is a key *and* a type: if two replicas create one key with different types,
    the key holds both values. An entry that holds nothing, such as a set whose last element was removed, is absent.

    Concurrent updates of one entry are merged by the rules of its type. An update concurrent with a removal of its key
    survives to the extent that it would survive the type's own reset. A set keeps the concurrently added elements, an
    `ExactCounter` the concurrently added amounts, and a `PNCounter` the updating replica's whole count. `UWMap` and
    `RWMap` resolve this differently.

    Limits:

    - A value cannot have a type without a reset: `BoundedCounter` or `YDocument`. Nor can it be a `Row`.
    - There is no `put`. To replace a value, call `remove` and `update` in one turn.
    - Maps nest up to 4 deep. The arguments for an inner map are again those of `update`.
    - A node stores and replicates values of types that it does not know, but omits them from reads.
    """

    name: ClassVar[str] = "ORMap"


def _index(store: Nested, entries: Iterable[bytes]) -> None:
    """Adds entries to the key index, if that is built. Drops the index once most of its keys have been removed."""
    named = store.named
    if named is None:
        return
    if len(named) > 2 * len(store.keys) + _GONE_MAX:
        store.named = None
        return
    for entry in entries:
        key = key_and_type(entry)[0]
        known = named.get(key, ())
        if entry not in known:
            named[key] = (*known, entry)


def entries_of(store: Nested, key: str, kind: PlainValue = None) -> list[bytes]:
    """Returns the entries of a key, optionally only those of the type `kind`.

    Building the key index takes O(entries). That happens on the first call, and again after many removals.
    """
    if store.named is None:
        named: dict[str, tuple[bytes, ...]] = {}
        for entry in store.keys:
            name = key_and_type(entry)[0]
            named[name] = (*named.get(name, ()), entry)
        store.named = named  # assigned only when complete, because other threads may be reading this store
    found = [entry for entry in store.named.get(key, ()) if entry in store.keys]
    return found if kind is None else [entry for entry in found if key_and_type(entry)[1] == kind]


def key_and_type(entry: bytes) -> tuple[str, str]:
    """Decodes an entry into its key and its type name.

    Raises:
        CodecError: the bytes do not encode a key and a type.
    """
    return _decode_recent(entry) if len(entry) <= _RECENT_ENTRY_BYTES_MAX else _decode_entry(entry)


@lru_cache(maxsize=_RECENT_ENTRIES)
def _decode_recent(entry: bytes) -> tuple[str, str]:
    return _decode_entry(entry)


def _decode_entry(entry: bytes) -> tuple[str, str]:
    match values.items_of(entry, 2):
        case [str(key), str(kind)]:
            return key, kind
    raise CodecError(f"expected a key and a type, got {shorten(entry)}")


OR_MAP: Final = ORMap()
"""The data type's only instance."""
