"""The row format of an entry on disk: key, type name, a context of the live dots, and the store.

A row is decoded in two steps. Startup reads only the names, and the rest is decoded when the entry is first used.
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
from crdtmesh.replication.state.entries.events import AnyType, EntryName
from crdtmesh.replication.state.entries.unknown_types import read_store, type_of, write_store

# For msgpack strings and binaries: the width of the length field, by first byte.
_TEXT_WIDTHS: Final = {0xD9: 1, 0xDA: 2, 0xDB: 4}
_BINARY_WIDTHS: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4}

# Lookup table for the offset of a row's key, if the row has at most 15 replica ids. It is indexed by bytes 1 to 3 of
# the row: the format number, and the msgpack header of the replica ids.
_NAMES_AT: Final = {bytes((FORMAT, 0xC4, size)): 4 + size for size in range(0, 256, 16)}

# For msgpack strings of less than 32 bytes: the total size including the first byte, by first byte.
_SHORT_TEXTS: Final = {0b1010_0000 | size: 1 + size for size in range(32)}

# The first byte of a msgpack string whose second byte is its size.
_TEXT_8: Final = 0xD9

_WRITE_ITEMS: Final = 11

_PACKED_ONE_DOT: Final = pack_scalar(ONE_DOT)

_new: Final[Any] = tuple.__new__  # a named tuple's own constructor takes twice as long

CACHED_ROW_BYTES_MAX: Final = 512
"""A decoded entry keeps a row up to this size until it changes, so that packing it again needs no encoding."""


class UnpackedEntry(NamedTuple):
    """A decoded row. `context` contains the entry's live dots."""

    name: EntryName
    data_type: AnyType
    context: CausalContext
    store: Any


def write_row(name: EntryName, data_type: AnyType, store: Any, table: ReplicaTable) -> bytes:
    """Encodes an entry as a row."""
    writer = Writer(table)
    writer.text(name.key)
    writer.text(name.type_name)
    writer.context(CausalContext(table, data_type.dots(store)))
    write_store(writer, data_type, store)
    return writer.finish()


def read_row(data: bytes, table: ReplicaTable) -> UnpackedEntry:
    """Decodes a row.

    Raises:
        CodecError: the bytes are not a valid row.
    """
    # No size limit here: the size was checked when the row was received or written.
    return read_items(Reader(data, table, size_bytes_max=len(data)))


def read_items(reader: Reader) -> UnpackedEntry:
    """Decodes the row of a new reader."""
    key, type_name = reader.text(), reader.text()
    data_type = type_of(type_name)
    context = reader.context()
    store = read_store(reader, data_type)
    reader.finish()
    row: UnpackedEntry = _new(UnpackedEntry, (_new(EntryName, (key, type_name)), data_type, context, store))
    return row


def read_foreign_row(data: bytes, table: ReplicaTable) -> UnpackedEntry:
    """Validates and decodes a row from a peer, so that it may be stored as it is.

    Args:
        table: the replica ids that the shard knows; not modified.

    Raises:
        CodecError: the row is malformed or uses replica ids that are not in `table`. It must be discarded.
    """
    row = read_items(Reader(data, table, size_bytes_max=len(data), adds_ids=False))
    if data[HEADER_SIZES.get(data[0], 1)] != FORMAT:  # a restart finds the names by their offset
        raise CodecError("expected the format number of a row in one byte")
    key, type_name = row.name
    if not (0 < len(key.encode()) <= NAME_BYTES_MAX and 0 < len(type_name.encode()) <= NAME_BYTES_MAX):
        raise CodecError(f"expected a key and a type of 1 to {NAME_BYTES_MAX} bytes")
    return row


def context_of_foreign(data: bytes, table: ReplicaTable) -> CausalContext:
    """Returns the live dots of a row from a shard transfer. Raises `CodecError` as `read_foreign_row`, or if empty."""
    context = read_foreign_row(data, table).context
    if not context.bounds:
        raise CodecError("expected a row that has dots")
    return context


def replica_ids_in(rows: Iterable[bytes]) -> list[bytes]:
    """Returns the sorted replica ids that valid rows use, without decoding the rows."""
    heads = {row[: _names_at(row)] for row in rows}
    return sorted({replica_id for head in heads for replica_id in named_replica_ids(head) or ()})


def require_below(context: CausalContext, low: CausalContext) -> None:
    """Checks that a row from a shard transfer has dots, all in `low` (the dots trimmed from the sender's index).

    Raises:
        CodecError: the check failed. The row must be discarded.
    """
    if not context or not context.issubset(low):
        raise CodecError("expected a row whose dots are within the trim point of the offer")


def name_in(data: bytes) -> tuple[str, str]:
    """Returns the key and type name of a row without decoding the rest. Complexity: O(key).

    Raises:
        CodecError: the row does not start like an entry.
    """
    return _begin(data)[:2]


def names_in(rows: Iterable[tuple[int, bytes]], by_type: dict[str, dict[bytes, int]]) -> None:
    """Bulk version of `name_in`: sets `by_type[type name][key] = number` for each pair of number and row.

    Keys are stored as the UTF-8 bytes of the row. A malformed key is detected only when it is first decoded.

    Raises:
        CodecError: a row does not start like an entry. The rows before it have been added.
    """
    found = {pack_scalar(type_name): keys for type_name, keys in by_type.items()}
    for number, data in rows:
        try:
            # Fast path for rows with up to 15 replica ids and short names, because startup runs this for every row.
            at = _NAMES_AT[data[1:4]]
            if data[at] == _TEXT_8:  # a key of 32 to 255 bytes, such as a job's
                at += 1
                middle = at + 1 + data[at]
            else:
                middle = at + _SHORT_TEXTS[data[at]]
            found[data[middle : middle + _SHORT_TEXTS[data[middle]]]][data[at + 1 : middle]] = number
        except LookupError:  # the fast path does not apply, or this is the first row of its type
            key, type_name = name_in(data)
            found[pack_scalar(type_name)] = keys = by_type.setdefault(type_name, {})
            keys[key.encode()] = number


def is_bottom_in(data: bytes) -> bool:
    """Returns True if a row's entry is empty, that is, if the context that follows the names has no dots."""
    return data[_begin(data)[2]] == 0


def has_one_dot(data: bytes) -> bool:
    """Returns True if a row's context has exactly one dot, so that its entry has no concurrent writes."""
    return data.startswith(_PACKED_ONE_DOT, _begin(data)[2])


def canonical_in(data: bytes) -> tuple[tuple[str, str], bytes | None]:
    """Returns a row's name and its canonical store bytes (`unknown_types.canonical`), without decoding the store.

    This works because a row is the canonical encoding of the store with the two names inserted. The bytes are None if
    the entry is empty or its type is not built in.
    """
    key, type_name, at = _begin(data)
    if not registry.is_built_in(type_name) or data[at] == 0:
        return (key, type_name), None
    start = HEADER_SIZES.get(data[0], 1)
    count = data[0] & 0b1111 if start == 1 else int.from_bytes(data[1:start], "big")
    return (key, type_name), pack_header(count - 2) + data[start : _names_at(data)] + data[at:]


def single_write_in(data: bytes) -> list[Any] | None:
    """Returns the undecoded value in a register's row as a one-item list; None unless the row has exactly one write.

    Raises:
        CodecError: the row is malformed.
    """
    items = unpack_message(data)
    # The items are: format, replica ids, two names, a context of one dot, and one write (rank, time, value).
    return items[_WRITE_ITEMS - 1 :] if len(items) == _WRITE_ITEMS and items[4] == ONE_DOT else None


def single_time_in(data: bytes) -> int | None:
    """Returns the packed hybrid time in a register's row; None unless the row has exactly one write.

    Raises:
        CodecError: the row is malformed.
    """
    items = unpack_message(data)
    time = items[-2] if len(items) == _WRITE_ITEMS and items[4] == ONE_DOT else None
    return time if isinstance(time, int) else None


def single_value_in(data: bytes) -> Any:
    """Returns the undecoded value in the row of an `MVRegister`; None unless the row has exactly one value.

    Raises:
        CodecError: the row is malformed.
    """
    items = unpack_message(data)
    return items[-1] if items[4] == ONE_DOT else None


def _begin(data: bytes) -> tuple[str, str, int]:
    """Returns the key and type name of a row, and the offset of its context."""
    try:
        key, at = _text(data, _names_at(data))
        type_name, at = _text(data, at)
    except (IndexError, KeyError, UnicodeDecodeError) as error:
        raise CodecError("expected replica ids, a key and a type") from error
    return key, type_name, at


def _names_at(data: bytes) -> int:
    """Returns the offset of the names, which follow the format and the replica ids."""
    if (known := _NAMES_AT.get(data[1:4])) is not None and data[0] not in HEADER_SIZES:
        return known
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
