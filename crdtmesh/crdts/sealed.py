"""Sealed stores: an encoding that lets a node store and replicate values of a type that it does not know.

Every node that reads this format knows the built-in types. The store of any other type, such as one that a package
registers, is *sealed* wherever it is written with its type name. Its live dots come first, followed by the store's
canonical bytes under the context of those dots. A node that knows the type decodes the bytes. Other nodes keep them
unchanged in an `Opaque` store and replicate them. Joins, removals and repairs are still exact, because they need only
the dots.

Stores from several deltas remain separate *parts* of an opaque store, because only a node that knows the type can join
them. A dot has the same meaning in every part that holds it. Two opaque stores are therefore equal if their dots are
equal, however they are divided into parts. Their bytes become canonical again when a node that knows the type writes
them.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, ClassVar, Final, NamedTuple, cast

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.base import WHOLE, DataType, Delta, Mutation, Touched
from crdtmesh.crdts.core.codec import Reader, Writer, require_ascending
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import dot_set, dots_of
from crdtmesh.crdts.errors import CodecError, InvalidOperation, UnknownType

PART_BYTES_MAX: Final = 1024 * 1024
"""A larger store is sealed in several parts, because earlier versions cannot decode a part above 4 MiB."""


class Part(NamedTuple):
    """One sealed encoding of a store, with the dots in it that are still live.

    Attributes:
        sealed: the bytes as they were received.
        live: the dots in `sealed` that have not been removed.
    """

    sealed: bytes
    live: frozenset[Dot]


class OpaqueStore:
    """The live dots and sealed bytes of an entry whose type is not known here.

    Attributes:
        parts: sorted by their bytes. Each part has at least one live dot.
        live: the live dots of all parts.
    """

    __slots__ = ("live", "parts")
    __hash__ = None  # type: ignore[assignment]  # equal stores may have different parts

    def __init__(self, parts: Mapping[bytes, frozenset[Dot]] | None = None) -> None:
        given = {} if parts is None else parts
        live_parts = (Part(sealed, live) for sealed, live in sorted(given.items()) if live)
        self.parts: Final = tuple(part for part in live_parts if not any(map(part.live.__lt__, given.values())))
        self.live: Final[frozenset[Dot]] = frozenset().union(*(part.live for part in self.parts))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, OpaqueStore):
            return NotImplemented
        return self.live == other.live

    def __repr__(self) -> str:
        return f"OpaqueStore({sorted(self.live)!r:.100} in {len(self.parts)} parts)"


class Opaque:
    """Stands in for a data type that this node does not know. It has no operations, and its value is None."""

    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {}

    def __init__(self, name: str) -> None:
        self.name: Final = name

    def bottom(self) -> OpaqueStore:
        """A store without dots."""
        return OpaqueStore()

    def is_bottom(self, store: OpaqueStore) -> bool:
        """Whether nothing is live."""
        return not store.live

    def dots(self, store: OpaqueStore) -> Iterator[Dot]:
        """The live dots."""
        return iter(store.live)

    def copy(self, store: OpaqueStore) -> OpaqueStore:
        """The store itself: it is immutable."""
        return store

    def restrict(self, store: OpaqueStore, keep: Callable[[Dot], bool]) -> OpaqueStore:
        """Returns a store in which only the dots for which `keep` returns True are live."""
        return OpaqueStore({sealed: frozenset(filter(keep, live)) for sealed, live in store.parts})

    def join(self, a: OpaqueStore, a_context: CausalContext, b: OpaqueStore, b_context: CausalContext) -> OpaqueStore:
        """The parts of both, without the dots that one side has seen and does not hold."""
        require_same_table(a_context, b_context)
        live = {dot for dot in a.live if dot in b.live or dot not in b_context}
        live |= {dot for dot in b.live if dot in a.live or dot not in a_context}
        parts: dict[bytes, frozenset[Dot]] = {}
        for sealed, dots in (*a.parts, *b.parts):
            parts[sealed] = parts.get(sealed, frozenset()) | (dots & live)
        return OpaqueStore(parts)

    def absorb(
        self, store: OpaqueStore, context: CausalContext, delta: Delta[OpaqueStore]
    ) -> tuple[OpaqueStore, Touched]:
        """Joins a delta by building a new store, in O(store). That is acceptable because there are few parts."""
        joined = self.join(store, context, delta.store, delta.context)
        return joined, () if joined == store else WHOLE

    def mutate(self, store: OpaqueStore, operation: Operation, mutation: Mutation) -> None:
        """Rejects every operation, because this node does not know the type.

        Raises:
            InvalidOperation: always.
        """
        raise InvalidOperation(f"this node does not know the type {self.name!r:.64}; ask one that does")

    def stamp(self, store: OpaqueStore) -> None:
        """Returns None, because the sealed bytes cannot be searched for stamps."""

    def value(self, store: OpaqueStore) -> None:
        """Returns None, because the sealed bytes cannot be decoded."""

    def encode(self, store: OpaqueStore, writer: Writer) -> None:
        """Writes the parts unchanged."""
        _write(writer, store.live, [part.sealed for part in store.parts])

    def decode(self, reader: Reader) -> OpaqueStore:
        """Reads the parts without decoding their stores."""
        live, parts = _read(reader)
        store = OpaqueStore({sealed: _dots_within(sealed, live, reader.table) for sealed in parts})
        if store.live != live:
            raise CodecError(f"expected a sealed store of {len(live)} dots, got one of {len(store.live)}")
        return store


class Sealed:
    """Wraps a known type so that its stores are encoded sealed. All other methods are delegated to that type."""

    def __init__(self, inner: DataType[Any]) -> None:
        self._inner: Final = inner

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def encode(self, store: Any, writer: Writer) -> None:
        """Write the store as one part, or a large one as several."""
        live = sorted(self._inner.dots(store))
        _write(writer, frozenset(live), sorted(self._parts(store, live, writer.table)))

    def _parts(self, store: Any, live: list[Dot], table: ReplicaTable) -> list[bytes]:
        """Encodes a store with the dots `live`, splitting it until each part is small enough or has a single dot."""
        part = deltas.encode_store(self._inner, store, table)
        if len(part) <= PART_BYTES_MAX or len(live) < 2:
            return [part]
        count = min(len(live), -(-len(part) // PART_BYTES_MAX))
        step = -(-len(live) // count)
        return [
            each
            for dots in (live[start : start + step] for start in range(0, len(live), step))
            for each in self._parts(self._inner.restrict(store, frozenset(dots).__contains__), dots, table)
        ]

    def decode(self, reader: Reader) -> Any:
        """Decodes all parts and returns their union."""
        live, parts = _read(reader)
        store, nothing = self._inner.bottom(), CausalContext(reader.table)
        for sealed in parts:
            _dots_within(sealed, live, reader.table)
            opened = deltas.decode_delta(self._inner, sealed, reader.table, size_bytes_max=len(sealed))
            store = self._inner.join(store, nothing, self._inner.restrict(opened.store, live.__contains__), nothing)
        if frozenset(self._inner.dots(store)) != live:
            raise CodecError(f"expected a sealed {self._inner.name} of {len(live)} dots, got one of others")
        return store


def carried(name: str) -> DataType[Any]:
    """Returns the type used to store and send a value together with its type name. Accepts unknown names."""
    if registry.is_built_in(name):
        return registry.get(name)
    try:
        return cast("DataType[Any]", Sealed(registry.get(name)))
    except UnknownType:
        return Opaque(name)


def _write(writer: Writer, live: frozenset[Dot], parts: list[bytes]) -> None:
    dots = dot_set(live)
    assert dots is not None, "an entry without dots is not written"
    writer.dots(dots)
    writer.integer(len(parts))
    for part in parts:
        writer.binary(part)


def _read(reader: Reader) -> tuple[frozenset[Dot], list[bytes]]:
    live = frozenset(dots_of(reader.dots()))
    parts = [reader.binary() for _ in range(reader.count())]
    require_ascending(parts)
    return live, parts


def _dots_within(sealed: bytes, live: frozenset[Dot], table: ReplicaTable) -> frozenset[Dot]:
    """Returns the dots of `live` that a part contains.

    Raises:
        CodecError: there are none, the part is malformed, or it names a replica id that `table` lacks.
    """
    scratch = ReplicaTable()
    Reader(sealed, scratch, size_bytes_max=len(sealed)).context()
    if any(scratch.id_of(number) not in table for number in range(1, len(scratch) + 1)):
        raise CodecError("expected a sealed store of the dots before it, got one of other replicas")
    context = Reader(sealed, table, size_bytes_max=len(sealed)).context()
    dots = frozenset(dot for dot in live if dot in context)
    if not dots:
        raise CodecError("expected a sealed store of the dots before it, got one of others")
    return dots
