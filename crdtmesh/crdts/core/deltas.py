"""Encoding, decomposition and difference of the deltas and states of any type.

States and deltas have the same structure, a store with a context, so `Delta` represents both here.
"""

from collections.abc import Iterator, Sequence
from typing import TypeVar

from crdtmesh.crdts.core.base import DataType, Delta
from crdtmesh.crdts.core.codec import MESSAGE_SIZE_BYTES_MAX, Reader, Writer
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.dots import Dot, ReplicaTable

S = TypeVar("S")


def write_delta(writer: Writer, data_type: DataType[S], delta: Delta[S]) -> None:
    """Writes a delta into a message. All deltas in a message share its list of replica ids."""
    writer.context(delta.context)
    data_type.encode(delta.store, writer)


def read_delta(reader: Reader, data_type: DataType[S]) -> Delta[S]:
    """Read a delta from a message.

    Raises:
        CodecError: the items are not a delta of this type.
    """
    context = reader.context()
    return Delta(data_type.decode(reader), context)


def encode_delta(data_type: DataType[S], delta: Delta[S]) -> bytes:
    """Returns the canonical bytes of a delta or state with its context. Equal deltas have equal bytes on all nodes."""
    writer = Writer(delta.context.table)
    write_delta(writer, data_type, delta)
    return writer.finish()


def decode_delta(
    data_type: DataType[S], data: bytes, table: ReplicaTable, *, size_bytes_max: int = MESSAGE_SIZE_BYTES_MAX
) -> Delta[S]:
    """Decodes a delta or state.

    Args:
        data_type: the type that encoded it.
        data: the encoded bytes, which may be untrusted.
        table: the table into which new replica ids are interned.
        size_bytes_max: a larger message is rejected without being parsed.

    Raises:
        CodecError: the bytes are not a delta of this type.
    """
    reader = Reader(data, table, size_bytes_max=size_bytes_max)
    delta = read_delta(reader, data_type)
    reader.finish()
    return delta


def encode_store(data_type: DataType[S], store: S, table: ReplicaTable) -> bytes:
    """Returns the canonical bytes of a store, using only its live dots as the context.

    Entries are stored, compared and hashed in this form. Two replicas with the same live data produce the same bytes,
    even if their full contexts differ. `decode_delta` reads the result.
    """
    return encode_delta(data_type, Delta(store, CausalContext(table, data_type.dots(store))))


def join(data_type: DataType[S], a: Delta[S], b: Delta[S]) -> Delta[S]:
    """Returns the join of two states or deltas, without modifying them."""
    return Delta(data_type.join(a.store, a.context, b.store, b.context), a.context.union(b.context))


def decompose(data_type: DataType[S], state: Delta[S]) -> Iterator[Delta[S]]:
    """The join-irreducible parts of a state: one for each of its dots, live or removed. O(n log n).

    Source: Enes et al., ICDE 2019, applied to one dot store under one context.
    """
    live = sorted(data_type.dots(state.store))
    alone = dict(_alone(data_type, state.store, live)) if live else {}
    for dot in state.context:
        yield Delta(alone.get(dot, data_type.bottom()), CausalContext.of_one(state.context.table, dot))


def _alone(data_type: DataType[S], store: S, dots: Sequence[Dot]) -> Iterator[tuple[Dot, S]]:
    """Yields each dot with the store restricted to that dot. `dots` must be all dots of the store, sorted.

    The store is halved recursively, which avoids a scan of the whole store for each dot.
    """
    if len(dots) == 1:
        yield dots[0], data_type.restrict(store, dots[0].__eq__)
        return
    middle = len(dots) // 2
    yield from _alone(data_type, data_type.restrict(store, dots[middle].__gt__), dots[:middle])
    yield from _alone(data_type, data_type.restrict(store, dots[middle].__le__), dots[middle:])


def difference(data_type: DataType[S], a: Delta[S], b: Delta[S]) -> Delta[S]:
    """Returns the smallest delta that has the same effect on `b` as joining `a`. It is empty if `b` includes `a`.

    The delta contains the dots of `a` that `b` has not seen, and the dots that `a` has removed but are still live in
    `b`.
    """
    require_same_table(a.context, b.context)
    news = a.context.difference(b.context)
    live = set(data_type.dots(a.store))
    removed = [dot for dot in data_type.dots(b.store) if dot in a.context and dot not in live]
    news.update(CausalContext(a.context.table, removed))
    return Delta(data_type.restrict(a.store, news.__contains__), news)
