"""Row blocks: small entries that a repair sends whole, as their stored rows, and the codec of such a block.

    applied set     events that the sender has applied; it may omit some
    replica ids     those that the rows use
    range counts    for each replica id with dot ranges, their number
    zlib            for each such replica id three columns (gaps, lengths, positions of rows), and then the rows

The dot ranges are all dots of these entries that the receiver lacks. The sender has applied each of them. See
`anti_entropy.packed_selection` for the sender, and `packed_joins` for the receiver.
"""

import zlib
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, chain
from operator import add, sub
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable
from crdtmesh.crdts.core.scalars import pack_flat, unpack_scalars
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.options import ALIKE_MIN
from crdtmesh.replication.state.entries.foreign_entries import ForeignEntries
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.entries.packing import replica_ids_in

ROW_BYTES_MAX: Final = 1_024
"""Limit on a row in a block. Of a larger entry, a repair sends only the part that the peer lacks."""

ROWS_MAX: Final = 1_024
"""Limit on the rows of a block, which the receiver joins in one step. It is twice what the default options send."""

RANGES_MAX: Final = 8 * ROWS_MAX
"""Limit on the dot ranges of a block."""

# Limit on the decompressed part: a row has a header of 3 bytes, and a range is three integers of 9 bytes.
_INFLATED_BYTES_MAX: Final = ROWS_MAX * (3 + ROW_BYTES_MAX) + RANGES_MAX * 3 * 9

_COLUMNS: Final = 3

# The fastest level already removes the repeated replica ids and names.
_ZLIB_LEVEL: Final = 1


class Ranges(NamedTuple):
    """Ascending, disjoint, half-open dot ranges of one replica id. `owners` has the position of each range's row."""

    firsts: list[Dot]
    stops: list[Dot]
    owners: list[int]


class PackedBlock(NamedTuple):
    """Whole entries of a repair.

    Attributes:
        applied: events that the sender has applied. Omitting some is safe, and only costs the receiver more joins.
        rows: the entries. In a received block they are not validated yet; see `valid_rows`.
        ranges: the dots of these entries that the receiver lacks.
    """

    applied: CausalContext
    rows: list[bytes]
    ranges: list[Ranges]


def events_in(block: PackedBlock) -> CausalContext:
    """Returns the dots of all ranges of a block."""
    bounds: set[Dot] = set()
    for ranges in block.ranges:
        bounds.update(set(ranges.firsts).symmetric_difference(ranges.stops))  # ranges that touch share a bound
    return CausalContext.of_bounds(block.applied.table, sorted(bounds))


def valid_rows(rows: Sequence[bytes], table: ReplicaTable, alike_min: int = ALIKE_MIN) -> ForeignEntries:
    """Validates some rows of a block.

    Raises:
        CodecError: a row is malformed, is a document, or has the name of another row.
    """
    found = ForeignEntries(rows, table, alike_min)
    if len(set(zip(found.keys, found.types, strict=True))) < len(rows) or DOCUMENT_TYPE in found.types:
        raise CodecError("expected each entry once, and no document, in a block of rows")
    return found


def ranges_of(runs: list[tuple[Dot, Dot, int]]) -> list[Ranges]:
    """Groups half-open dot ranges, each with the position of its row, by replica id."""
    found: list[Ranges] = []
    firsts, stops, owners = map(list, zip(*sorted(runs), strict=True))
    start = 0
    while start < len(firsts):
        end = bisect_left(firsts, (firsts[start] | N_MAX) + 1)
        found.append(Ranges(firsts[start:end], stops[start:end], owners[start:end]))
        start = end
    return found


def write_block(writer: Writer, block: PackedBlock) -> None:
    """Writes a block."""
    writer.shard_context(block.applied)
    replica_ids = replica_ids_in(block.rows)
    writer.integer(len(replica_ids))
    for replica_id in replica_ids:
        writer.replica(writer.table.intern(replica_id))
    writer.integer(len(block.ranges))
    items: list[Any] = []
    for firsts, stops, owners in block.ranges:
        writer.replica(firsts[0] >> DOT_BITS)
        writer.integer(len(firsts))
        items.extend(map(sub, firsts, chain([(firsts[0] & ~N_MAX) + 1], stops)))
        items.extend(map(sub, stops, firsts))
        items.extend(map(sub, owners, chain([0], owners)))
    items.extend(block.rows)
    writer.binary(zlib.compress(pack_flat(items), _ZLIB_LEVEL))


def read_block(reader: Reader) -> PackedBlock:
    """Reads a block.

    Its rows are usually left to `valid_rows`, because another peer may have sent them already. They are validated
    here if the message has new replica ids, so that an invalid message fails its trial (`messages.decode`).

    Raises:
        CodecError: the block is malformed, or exceeds a limit.
    """
    applied = reader.shard_context()
    for _ in range(reader.count()):
        reader.replica()
    heads = [(reader.replica(), reader.integer(RANGES_MAX, least=1)) for _ in range(reader.count())]
    total = sum([count for _, count in heads])
    if not 0 < total <= RANGES_MAX or len(dict(heads)) < len(heads):
        raise CodecError(f"expected 1 to {RANGES_MAX} dot ranges, and each of their replica ids once")
    items: list[Any] = unpack_scalars(_inflated(reader.binary()))
    numbers, rows = items[: _COLUMNS * total], items[_COLUMNS * total :]
    if set(map(type, numbers)) != {int} or set(map(type, rows)) != {bytes}:
        raise CodecError("expected the columns of dot ranges, and then rows")
    if len(rows) > ROWS_MAX or max(map(len, rows)) > ROW_BYTES_MAX:
        raise CodecError(f"expected at most {ROWS_MAX} rows of at most {ROW_BYTES_MAX} bytes")
    ranges: list[Ranges] = []
    at = 0
    for replica, count in heads:
        ranges.append(_read_ranges(replica, numbers[at : at + _COLUMNS * count]))
        at += _COLUMNS * count
    positions = list(range(len(rows)))
    if set(chain.from_iterable([each.owners for each in ranges])) != set(positions):
        raise CodecError("expected a row for each dot range, and a dot range for each row")
    block = PackedBlock(applied, rows, ranges)
    if reader.has_added_ids:
        valid_rows(rows, reader.table)
    return block


def _read_ranges(replica: int, columns: list[int]) -> Ranges:
    count = len(columns) // _COLUMNS
    gaps, lengths, steps = columns[:count], columns[count : 2 * count], columns[2 * count :]
    stops: list[Dot] = list(accumulate(map(add, gaps, lengths), initial=(replica << DOT_BITS) + 1))[1:]
    if min(gaps) < 0 or min(lengths) < 1 or (stops[-1] - 1) >> DOT_BITS != replica:
        raise CodecError(f"expected ascending ranges of dots up to {N_MAX}")
    return Ranges(list(map(sub, stops, lengths)), stops, list(accumulate(steps)))


def _inflated(data: bytes) -> bytes:
    inflater = zlib.decompressobj()
    try:
        inflated = inflater.decompress(data, _INFLATED_BYTES_MAX)
    except zlib.error as error:
        raise CodecError(f"expected a compressed block: {error}") from error
    if not inflater.eof or inflater.unused_data:
        raise CodecError(f"expected one compressed block of at most {_INFLATED_BYTES_MAX} bytes")
    return inflated
