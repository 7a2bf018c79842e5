"""Codec of the messages that transfer and audit whole shards; see `sender`, `receiver` and `audit`."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.fields import BINARY, CONTEXT, FLAG, Field, Fields, integer
from crdtmesh.replication.messages import (
    SESSION_MAX,
    Form,
    Kind,
    NameReader,
    NameWriter,
    one_shard,
    read_entries,
    read_runs,
    write_entries,
    write_runs,
)
from crdtmesh.replication.options import BUCKETS, SHARDS_MAX
from crdtmesh.replication.state.events import EntryState


class Offer(NamedTuple):
    """Offers a whole shard, since the sender's index has forgotten events that the receiver lacks.

    Attributes:
        known: its C.
        unapplied: those of C that are not in its E.
        low: its L.
        sums: of the entries, as `fingerprints` packs them.
        wants_back: the receiver is to offer its own shard when it has taken over this one.
    """

    shard: int
    session: int
    known: CausalContext
    unapplied: CausalContext
    low: CausalContext
    sums: bytes
    wants_back: bool


class Want(NamedTuple):
    """The answer to an `Offer`: the buckets to send, in order."""

    session: int
    buckets: tuple[int, ...]


class Stage(NamedTuple):
    """A chunk of an offered shard. It is put by until all chunks are there.

    Attributes:
        chunk: counts from 0.
        clock: the sender's.
        entries: states; their contexts are complete together with `known` of the offer.
        spans: events of several keys among them.
        buckets: the wanted buckets that entries are of.
        done: the wanted buckets that end with this chunk.
        grown: in the last chunk, the dots that the sender's C has got since the offer; else None.
        unapplied: in the last chunk, the dots of its C that are not in its E; else None.
        rows: entries all of whose events lie below the mark of the offer, as they stand on disk (`rows`); for a peer
            without events.
    """

    shard: int
    session: int
    chunk: int
    clock: int
    entries: tuple[EntryState, ...]
    spans: tuple[tuple[Dot, Dot], ...]
    buckets: tuple[int, ...]
    done: tuple[int, ...]
    grown: CausalContext | None
    unapplied: CausalContext | None
    rows: tuple[bytes, ...] = ()


class Takeover(NamedTuple):
    """The row that stands in the log behind the chunks of a shard, in one group with them, and makes them count.

    Attributes:
        known: C of the sender, as it was with the last chunk.
        unapplied: the dots of `known` that were not in its E.
        low: L of the sender, as it was with the offer.
        late: dots that became known here meanwhile by other ways.
        buckets: those that were sent.
    """

    shard: int
    known: CausalContext
    unapplied: CausalContext
    low: CausalContext
    late: CausalContext
    buckets: tuple[int, ...]


class Audit(NamedTuple):
    """Hashes of a shard, to be compared by a peer that has applied the same events.

    Attributes:
        applied: hash of E.
        sums: hash of the sums of the entries; empty to tell the peer that they differ from those that it has shown.
    """

    shard: int
    applied: bytes
    sums: bytes


# --- bodies


def _write_buckets(writer: Writer, buckets: Sequence[int]) -> None:
    writer.binary(b"".join(bucket.to_bytes(2, "big") for bucket in buckets))


def _read_buckets(reader: Reader) -> tuple[int, ...]:
    data = reader.binary()
    buckets = [int.from_bytes(data[at : at + 2], "big") for at in range(0, len(data), 2)]
    if len(data) % 2 or buckets != sorted(set(buckets)) or (buckets and buckets[-1] >= BUCKETS):
        raise CodecError(f"expected ascending numbers of buckets, got {len(data)} bytes of others")
    return tuple(buckets)


_SHARD: Final = integer(SHARDS_MAX - 1)
_BUCKETS: Final = Field(_write_buckets, _read_buckets)

OFFER: Final = Fields(Offer, _SHARD, integer(SESSION_MAX), CONTEXT, CONTEXT, CONTEXT, BINARY, FLAG)
WANT: Final = Fields(Want, integer(SESSION_MAX), _BUCKETS)
TAKEOVER: Final = Fields(Takeover, _SHARD, CONTEXT, CONTEXT, CONTEXT, CONTEXT, _BUCKETS)
AUDIT: Final = Fields(Audit, _SHARD, BINARY, BINARY)


def _read_offer(reader: Reader) -> Offer:
    offer = OFFER.read(reader)
    known, unapplied, low = offer.known, offer.unapplied, offer.low
    if not unapplied.issubset(known) or not low.issubset(known) or not low.isdisjoint(unapplied):
        raise CodecError("an offer's contexts are not parts of each other")
    return offer


def read_stage(reader: Reader) -> Stage:
    """Reads the body of a STAGE, whose rows are not decoded.

    Raises:
        CodecError: it is none.
    """
    names = NameReader(reader)
    shard, session = reader.integer(SHARDS_MAX - 1), reader.integer(SESSION_MAX)
    chunk, clock, is_last = reader.integer(SESSION_MAX), reader.integer(), reader.integer(1)
    spans = read_runs(reader)
    grown, unapplied = (reader.context(), reader.context()) if is_last else (None, None)
    buckets, done = _read_buckets(reader), _read_buckets(reader)
    entries = read_entries(reader, names)
    # Left out when there are none, as before there were any.
    rows = () if reader.is_at_end else tuple(reader.binary() for _ in range(reader.count()))
    return Stage(shard, session, chunk, clock, entries, spans, buckets, done, grown, unapplied, rows)


def encode_stage(table: ReplicaTable, stage: Stage) -> bytes:
    """The body of a STAGE."""
    writer = Writer(table)
    for number in (stage.shard, stage.session, stage.chunk, stage.clock, int(stage.grown is not None)):
        writer.integer(number)
    write_runs(writer, stage.spans)
    if stage.grown is not None and stage.unapplied is not None:
        writer.context(stage.grown)
        writer.context(stage.unapplied)
    _write_buckets(writer, stage.buckets)
    _write_buckets(writer, stage.done)
    write_entries(writer, NameWriter(writer), stage.entries)
    if stage.rows:
        writer.integer(len(stage.rows))
        for row in stage.rows:
            writer.binary(row)
    return writer.finish()


FORMS: Final[Mapping[Kind, Form]] = {
    Kind.OFFER: Form(_read_offer, one_shard),
    Kind.WANT: Form(WANT.read),
    Kind.STAGE: Form(read_stage, one_shard),
    Kind.TAKEOVER: Form(TAKEOVER.read, one_shard),
    Kind.AUDIT: Form(AUDIT.read, one_shard),
}
"""By kind."""
