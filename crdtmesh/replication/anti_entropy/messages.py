"""Messages of anti-entropy, by which two replicas find the events that one of them lacks, and their bytes.

A DIGEST tells which systems and shards differ, VECTORS the events applied there; `repair` describes the rounds.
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

# Of the hash of a system a DIGEST has the first half: two that differ and begin alike are met once in 2**64.
WHOLE_BYTES: Final = 8

# Of each shard's digest a DIGEST has only the first bytes, to tell which shards differ when the digest of the system
# does. Two that differ and begin alike, once in 2**32, are found when the next event changes one of them.
SHORT_BYTES: Final = 4

# Length of the hash in a DIGEST over the vectors that its sender remembers.
MARK_BYTES: Final = 4


class Digest(NamedTuple):
    """Hashes of the events that a replica has applied of one system.

    Attributes:
        whole: the first bytes of the hash over all shards.
        shorts: the first bytes of the hash of each shard; none for a shard in which nothing was applied.
        mark: a hash of the receiver's vectors that the sender remembers (`vectors`).
    """

    whole: bytes
    shorts: tuple[bytes, ...]
    mark: bytes = b""


class PackedDigest(NamedTuple):
    """A digest as it travels: how long its parts are follows from the number of shards, which the header tells."""

    system: str
    data: bytes
    mark: bytes


class Changes(NamedTuple):
    """The dots of a context beyond one that the reader remembers.

    Attributes:
        unknown: dots of replica ids that the remembered one has no dot of.
        column: of each other replica that has more: how many are left out before it, in the order of their ids; then
            minus the number of dots right after its greatest, or the number of intervals and each as the dots before
            its first and the dots after that.
    """

    unknown: CausalContext
    column: tuple[int, ...]


Vector = CausalContext | Changes


class Vectors(NamedTuple):
    """The body of a VECTORS.

    Attributes:
        base: the mark of the vectors that the receiver remembers of this system, on which changes build; empty when it
            is to forget them.
        shards: numbers of shards, each with the events that the sender has applied.
    """

    base: bytes
    shards: tuple[tuple[int, Vector], ...]


# --- digests


def encode_digests(digests: Sequence[tuple[str, Digest]]) -> bytes:
    """The body of a DIGEST: of each system its hash, the numbers of shards with events, and their short hashes."""
    writer = Writer(ReplicaTable())
    writer.integer(len(digests))
    for system, digest in digests:
        bits = sum(1 << number for number, short in enumerate(digest.shorts) if short)
        writer.text(system)
        writer.binary(digest.whole + bits.to_bytes(_bytes_of_bits(len(digest.shorts)), "big") + b"".join(digest.shorts))
        writer.binary(digest.mark)
    return writer.finish()


def read_digests(reader: Reader) -> tuple[PackedDigest, ...]:
    """Reads the body of a DIGEST."""
    return tuple(
        PackedDigest(reader.text(), reader.binary(), reader.binary()) for _ in range(reader.integer(SYSTEMS_MAX))
    )


def unpack_digests(packed: Sequence[PackedDigest], shards: int) -> dict[str, Digest]:
    """The digests of a sender with this number of shards, by system.

    Raises:
        CodecError: the bytes are no digests.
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
    """The body of a VECTORS."""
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
            writer.context(vector)
    return writer.finish()


def read_vectors(reader: Reader) -> Vectors:
    """Reads the body of a VECTORS.

    Raises:
        CodecError: the body is malformed.
    """
    base = reader.binary()
    shards: list[tuple[int, Vector]] = []
    for _ in range(reader.integer(SHARDS_MAX)):
        shard, has_changes = divmod(reader.integer(2 * SHARDS_MAX - 1), 2)
        context = reader.context()
        if has_changes:
            column = tuple(reader.integer(AMOUNT_MAX, least=-N_MAX) for _ in range(reader.count()))
            shards.append((shard, Changes(context, column)))
        else:
            shards.append((shard, context))
    return Vectors(base, tuple(shards))


def _told_shards(vectors: Vectors) -> list[int]:
    return [number for number, _ in vectors.shards]


FORMS: Final[Mapping[Kind, Form]] = {
    Kind.DIGEST: Form(read_digests),
    Kind.VECTORS: Form(read_vectors, _told_shards),
}
"""By kind."""
