"""The encoding of consecutive records: a format byte, then the msgpack array [time steps, keys, values].

Similar data is adjacent in these columns, so a block of sensor readings compresses to about eight bytes a record.
"""

import zlib
from collections.abc import Sequence
from typing import Any, Final

import msgpack

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import LimitExceeded

SegmentRecord = tuple[int, str, bytes]
"""A record's time in Unix milliseconds, its key, and its value in msgpack."""

RECORD_BYTES_MAX: Final = 64 * 1024

AT_MS_MIN: Final = -62_135_596_800_000
AT_MS_MAX: Final = 253_402_300_799_999
"""The years 1 to 9999, which the time types of all SDKs can represent."""

# An upper estimate of what a row takes beside its key and value.
_ROW_BYTES: Final = 16

# The limit of an expanded segment. The largest that a node writes has less than 1 MiB.
_EXPANDED_BYTES_MAX: Final = 4 * 1024 * 1024

# Below this size, compression saves less than its header takes.
_COMPRESSED_BYTES_MIN: Final = 200

_PLAIN: Final = b"\x00"
_ZLIB: Final = b"\x01"


def row_of(at_ms: int, key: str, value: PlainValue) -> SegmentRecord:
    """Encodes a record whose value is known to be plain.

    Raises:
        LimitExceeded: the record is too large, or its time is out of range.
    """
    if not AT_MS_MIN <= at_ms <= AT_MS_MAX:
        raise LimitExceeded(f"at: a time in the years 1 to 9999 expected, {at_ms} ms since 1970 found")
    data: bytes = msgpack.packb(value)
    if (size := len(key.encode()) + len(data)) > RECORD_BYTES_MAX:
        raise LimitExceeded(f"a record of at most {RECORD_BYTES_MAX} bytes expected, {size} found; split it")
    return at_ms, key, data


def size_of(row: SegmentRecord) -> int:
    """Returns about how many bytes a row takes before compression."""
    return _ROW_BYTES + len(row[1]) + len(row[2])


def unpacked(data: bytes) -> Any:
    """Decodes one msgpack item, with tuples for arrays. Raises `CodecError` for anything else."""
    try:
        return msgpack.unpackb(data, use_list=False)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise CodecError(f"expected msgpack: {error}") from None


def encode(rows: Sequence[SegmentRecord]) -> bytes:
    """Returns the data of a segment."""
    steps: list[int] = []
    previous_ms = 0
    for at_ms, _, _ in rows:
        steps.append(at_ms - previous_ms)
        previous_ms = at_ms
    body: bytes = msgpack.packb([steps, [row[1] for row in rows], [row[2] for row in rows]])
    return _ZLIB + zlib.compress(body) if len(body) >= _COMPRESSED_BYTES_MIN else _PLAIN + body


def decode(data: bytes, count: int) -> list[SegmentRecord]:
    """Returns the rows of a segment.

    Raises:
        CodecError: the data is not a segment of `count` records.
    """
    columns = unpacked(_expanded(data))
    if not (isinstance(columns, tuple) and len(columns) == 3):
        raise CodecError("expected a segment with three columns")
    for column, kind in zip(columns, (int, str, bytes), strict=True):
        if not (isinstance(column, tuple) and len(column) == count and set(map(type, column)) == {kind}):
            raise CodecError(f"expected a segment's column of {count} times {kind.__name__}")
    rows: list[SegmentRecord] = []
    at_ms = 0
    for step, key, value in zip(columns[0], columns[1], columns[2], strict=True):
        at_ms += step
        if not AT_MS_MIN <= at_ms <= AT_MS_MAX:
            raise CodecError(f"expected a record's time in the years 1 to 9999, got {at_ms}")
        rows.append((at_ms, key, value))
    return rows


def _expanded(data: bytes) -> bytes:
    if data[:1] == _PLAIN:
        return data[1:]
    if data[:1] != _ZLIB:
        raise CodecError(f"expected a segment of format 0 or 1, got {data[:1]!r}")
    expander = zlib.decompressobj()
    try:
        body = expander.decompress(data[1:], _EXPANDED_BYTES_MAX)
    except zlib.error as error:
        raise CodecError(f"expected a compressed segment: {error}") from None
    if not expander.eof:
        raise CodecError(f"expected a whole segment of at most {_EXPANDED_BYTES_MAX} bytes")
    return body
