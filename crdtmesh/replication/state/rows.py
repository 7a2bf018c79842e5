"""Rows of entries on disk: key, type, a context of the live dots, and the store.

A row is read in two steps. A start needs only the names of all entries. The rest is decoded when an entry is first
read.
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.codec import FORMAT, Reader, Writer, named_replica_ids
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.scalars import HEADER_SIZES, pack_header, pack_scalar, unpack_message
from crdtmesh.crdts.core.writer import ONE_DOT
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.options import NAME_BYTES_MAX
from crdtmesh.replication.state.events import AnyType, EntryName
from crdtmesh.replication.state.unknown_types import read_store, type_of, write_store

# msgpack's strings and binary items: first byte, and how many bytes of length follow it.
_TEXT_WIDTHS: Final = {0xD9: 1, 0xDA: 2, 0xDB: 4}
_BINARY_WIDTHS: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4}

# Where the names begin behind up to 15 replica ids, by what stands between the number of items and these.
_NAMES_AT: Final = {bytes((FORMAT, 0xC4, size)): 4 + size for size in range(0, 256, 16)}

# A text of less than 32 bytes has its length in its first byte: how many it takes with that one.
_SHORT_TEXTS: Final = {0b1010_0000 | size: 1 + size for size in range(32)}

_WRITE_ITEMS: Final = 11


class Row(NamedTuple):
    """The entry in a row; the context is that of its live dots."""

    name: EntryName
    data_type: AnyType
    context: CausalContext
    store: Any


def write_row(name: EntryName, data_type: AnyType, store: Any, table: ReplicaTable) -> bytes:
    """The bytes of an entry."""
    writer = Writer(table)
    writer.text(name.key)
    writer.text(name.type_name)
    writer.context(CausalContext(table, data_type.dots(store)))
    write_store(writer, data_type, store)
    return writer.finish()


def read_row(data: bytes, table: ReplicaTable) -> Row:
    """The entry of a row.

    Raises:
        CodecError: these are not the bytes of an entry.
    """
    # Its size was bounded before: by the message that brought it, or when this node wrote it.
    reader = Reader(data, table, size_bytes_max=len(data))
    name = EntryName(reader.text(), reader.text())
    data_type = type_of(name.type_name)
    context = reader.context()
    store = read_store(reader, data_type)
    reader.finish()
    return Row(name, data_type, context, store)


def context_of_foreign(data: bytes, table: ReplicaTable) -> CausalContext:
    """The dots of a row of a peer.

    Args:
        table: of the shard; it is not changed.

    Raises:
        CodecError: it is no row, or one with replica ids that were not named before; nothing of it may be kept.
    """
    ids = named_replica_ids(data)
    if not ids or not all(replica_id in table for replica_id in ids):
        raise CodecError("expected a row with dots of replica ids that were named before")
    name, _, context, _ = read_row(data, table)
    if not all(0 < len(text.encode()) <= NAME_BYTES_MAX for text in name):
        raise CodecError(f"expected a key and a type of 1 to {NAME_BYTES_MAX} bytes")
    return context


def require_below(context: CausalContext, low: CausalContext) -> None:
    """Refuses a row of a peer that has no dots, or dots that the peer has not told before.

    Raises:
        CodecError: its dots don't lie in `low`; nothing of it may be kept.
    """
    if not context or not context.issubset(low):
        raise CodecError("expected a row whose dots lie below the mark of the offer")


def name_in(data: bytes) -> tuple[str, str]:
    """Key and type of a row, without a look at the rest of it. Complexity: O(key).

    Raises:
        CodecError: it does not begin like an entry.
    """
    return _begin(data)[:2]


def names_in(rows: Iterable[tuple[int, bytes]], by_type: dict[str, dict[bytes, int]]) -> None:
    """Puts the names of many rows, as `name_in` finds them, under their type and key, each with the number beside it.

    A key is put in as it stands in the row, in UTF-8; a malformed one is found when it is first read as a text.

    Raises:
        CodecError: one of them does not begin like an entry; those before it were put in.
    """
    found = {pack_scalar(type_name): keys for type_name, keys in by_type.items()}
    for number, data in rows:
        try:
            # Nearly all rows have up to 15 replica ids and short names, which is read here: a start does it for each.
            at = _NAMES_AT[data[1:4]]
            middle = at + _SHORT_TEXTS[data[at]]
            found[data[middle : middle + _SHORT_TEXTS[data[middle]]]][data[at + 1 : middle]] = number
        except LookupError:  # one of the others, or the first of its type
            key, type_name = name_in(data)
            found[pack_scalar(type_name)] = keys = by_type.setdefault(type_name, {})
            keys[key.encode()] = number


def is_bottom_in(data: bytes) -> bool:
    """Whether the entry of a row has no live dot, so that its context, which follows the names, is empty."""
    return data[_begin(data)[2]] == 0


def canonical_in(data: bytes) -> tuple[tuple[str, str], bytes | None]:
    """The name of a row, and the bytes that `unknown_types.canonical` gives for its entry, without decoding it.

    A row is the canonical bytes of its store with the two names put in. None for a type whose stores are sealed, and
    for an entry that is bottom.
    """
    key, type_name, at = _begin(data)
    if not registry.is_built_in(type_name) or data[at] == 0:
        return (key, type_name), None
    start = HEADER_SIZES.get(data[0], 1)
    count = data[0] & 0b1111 if start == 1 else int.from_bytes(data[1:start], "big")
    return (key, type_name), pack_header(count - 2) + data[start : _names_at(data)] + data[at:]


def single_write_in(data: bytes) -> list[Any] | None:
    """The value in the row of a register that one write has set, as an item of the flat decoder, in a list; else None.

    Raises:
        CodecError: the row is malformed.
    """
    items = unpack_message(data)
    # Format, replica ids, two names; the context of one dot; one write: its rank, time and value.
    return items[_WRITE_ITEMS - 1 :] if len(items) == _WRITE_ITEMS and items[4] == ONE_DOT else None


def _begin(data: bytes) -> tuple[str, str, int]:
    """Key and type of a row, and where its context begins."""
    try:
        key, at = _text(data, _names_at(data))
        type_name, at = _text(data, at)
    except (IndexError, KeyError, UnicodeDecodeError) as error:
        raise CodecError("expected replica ids, a key and a type") from error
    return key, type_name, at


def _names_at(data: bytes) -> int:
    """Where the names begin, behind the format and the replica ids."""
    at = HEADER_SIZES.get(data[0], 1)
    if data[at] != FORMAT:
        raise CodecError(f"expected format {FORMAT}, got {data[at : at + 1].hex()}")
    width = _BINARY_WIDTHS[data[at + 1]]
    return at + 2 + width + int.from_bytes(data[at + 2 : at + 2 + width], "big")


def _text(data: bytes, at: int) -> tuple[str, int]:
    if (size := _SHORT_TEXTS.get(data[at])) is not None:
        return data[at + 1 : at + size].decode(), at + size
    start = at + 1 + _TEXT_WIDTHS[data[at]]
    stop = start + int.from_bytes(data[at + 1 : start], "big")
    if stop > len(data):
        raise IndexError
    return data[start:stop].decode(), stop
