"""Codec of the anti-entropy messages with which two replicas find the events that one of them lacks.

A DIGEST shows which systems and shards differ, and a VECTORS has the set of events applied in each such shard (its
*applied set*, or *vector*). `repair` describes the rounds.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import AMOUNT_MAX, Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import N_MAX, ReplicaTable
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import shown
from crdtmesh.replication.messages import Form, Kind
from crdtmesh.replication.options import SHARDS_MAX, SYSTEM_BYTES_MAX, SYSTEMS_MAX

# Size of the hash of a system's applied events in a DIGEST, the message that starts an anti-entropy round. Two
# different states collide with a probability of 2**-64.
WHOLE_BYTES: Final = 8

# Size of a shard's hash in a DIGEST. It can be short, because it only locates a difference that the system's hash has
# already shown. If two hashes collide (probability 2**-32), the difference is found after the next event in the shard.
SHORT_BYTES: Final = 4

# Size of a DIGEST's `mark`. The sender caches the events that the receiver last reported as applied, and the mark is a
# hash of that cache. If the receiver's own cache has the same hash, it reports only the changes.
MARK_BYTES: Final = 4


class Digest(NamedTuple):
    """Hashes of the sets of events that a replica has applied in one system, which a peer compares with its own.

    Attributes:
        whole: a hash over all shards.
        shorts: a short hash of each shard; empty for a shard without events.
        mark: a hash of the sender's cached copy of the receiver's applied events, so that the response can be a delta
            (see `vectors`).
    """

    whole: bytes
    shorts: tuple[bytes, ...]
    mark: bytes = b""


class PackedDigest(NamedTuple):
    """A digest in its wire format. Unpacking it needs the number of shards, which is in the message header."""

    system: str
    data: bytes
    mark: bytes


class Changes(NamedTuple):
    """A set of applied events, encoded as the dots that it adds to an earlier set (the base) that the receiver has.

    Attributes:
        unknown: the dots of replica ids that do not occur in the base.
        column: a flat list with one record for each replica of the base that has new dots, ordered by replica id. A
            record starts with the number of replicas skipped. If the new dots form one range that directly follows the
            base, the next item is their count as a negative number. Otherwise the number of intervals comes next, and
            then `first - 1` and `last - first` for each interval.
    """

    unknown: CausalContext
    column: tuple[int, ...]


Vector = CausalContext | Changes


class Vectors(NamedTuple):
    """The response to a DIGEST. For each shard that differs, it has the sender's applied events (a *vector*).

    Attributes:
        base: the hash of the cached vectors on which the `Changes` are based. If empty, the receiver must drop its
            cached vectors of this system.
        shards: shard numbers, each with its vector.
    """

    base: bytes
    shards: tuple[tuple[int, Vector], ...]


# --- digests


def encode_digests(digests: Sequence[tuple[str, Digest]]) -> bytes:
    """Encodes a DIGEST message: for each system, its hash, a bitmap of the shards with events, and their hashes."""
    writer = Writer(ReplicaTable())
    writer.integer(len(digests))
    for system, digest in digests:
        bits = sum(1 << number for number, short in enumerate(digest.shorts) if short)
        writer.text(system)
        writer.binary(digest.whole + bits.to_bytes(_bytes_of_bits(len(digest.shorts)), "big") + b"".join(digest.shorts))
        writer.binary(digest.mark)
    return writer.finish()


def read_digests(reader: Reader) -> tuple[PackedDigest, ...]:
    """Reads the body of a DIGEST message: the hashes of the sender's applied events, by system."""
    return tuple(
        PackedDigest(reader.text(), reader.binary(), reader.binary()) for _ in range(reader.integer(SYSTEMS_MAX))
    )


def unpack_digests(packed: Sequence[PackedDigest], shards: int) -> dict[str, Digest]:
    """Unpacks the digests of a sender with this number of shards, and returns them by system.

    Raises:
        CodecError: a digest is malformed.
    """
    digests: dict[str, Digest] = {}
    start = WHOLE_BYTES + _bytes_of_bits(shards)
    for system, data, mark in packed:
        bits = int.from_bytes(data[WHOLE_BYTES:start], "big")
        if len(data) != start + SHORT_BYTES * bits.bit_count() or bits >> shards or len(mark) not in (0, MARK_BYTES):
            raise CodecError(f"expected the digests of {shards} shards, got {len(data)} bytes and {len(mark)}")
        if not system or len(system.encode()) > SYSTEM_BYTES_MAX:
            raise CodecError(f"expected the name of a system, got {shown(system)}")
        each = iter(range(start, len(data), SHORT_BYTES))
        shorts = tuple(
            data[(at := next(each)) : at + SHORT_BYTES] if bits >> number & 1 else b"" for number in range(shards)
        )
        digests[system] = Digest(data[:WHOLE_BYTES], shorts, mark)
    return digests


def _bytes_of_bits(count: int) -> int:
    return (count + 7) // 8


# --- vectors


def encode_vectors(table: ReplicaTable, vectors: Vectors) -> bytes:
    """Returns the body of a VECTORS message, which lists the events that the sender has applied, by shard."""
    writer = Writer(table)
    writer.binary(vectors.base)
    writer.integer(len(vectors.shards))
    for shard, vector in vectors.shards:
        writer.integer(shard << 1 | isinstance(vector, Changes))
        if isinstance(vector, Changes):
            writer.context(vector.unknown)
            writer.integer(len(vector.column))
            for number in vector.column:
                writer.integer(number)
        else:
            writer.shard_context(vector)
    return writer.finish()


def read_vectors(reader: Reader) -> Vectors:
    """Reads the body of a VECTORS message, which lists the events that the sender has applied, by shard.

    Raises:
        CodecError: the body is malformed.
    """
    base = reader.binary()
    shards: list[tuple[int, Vector]] = []
    for _ in range(reader.integer(SHARDS_MAX)):
        shard, has_changes = divmod(reader.integer(2 * SHARDS_MAX - 1), 2)
        context = reader.shard_context()
        if has_changes:
            column = tuple(reader.integer(AMOUNT_MAX, least=-N_MAX) for _ in range(reader.count()))
            shards.append((shard, Changes(context, column)))
        else:
            shards.append((shard, context))
    return Vectors(base, tuple(shards))


def _vector_shards(vectors: Vectors) -> list[int]:
    return [number for number, _ in vectors.shards]


FORMS: Final[Mapping[Kind, Form]] = {
    Kind.DIGEST: Form(read_digests),
    Kind.VECTORS: Form(read_vectors, _vector_shards),
}
"""The decoder of each message kind that this module defines."""
