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
from crdtmesh.replication.state.entries.events import EntryState


class Offer(NamedTuple):
    """Offers a shard's full state, because anti-entropy cannot repair the receiver, or an audit found a mismatch.

    Attributes:
        known: all dots that the sender has seen, in events or in their causal contexts.
        unapplied: the dots of `known` that the sender has not applied.
        low: the sender's trim point: the old events whose entries it no longer indexes.
        sums: the sender's hash of each bucket (group of entries), encoded by `fingerprints.pack_bucket_hashes`.
        wants_back: asks the receiver to offer its own copy of the shard after this transfer.
    """

    shard: int
    session: int
    known: CausalContext
    unapplied: CausalContext
    low: CausalContext
    sums: bytes
    wants_back: bool


class Want(NamedTuple):
    """The response to an `Offer`: the buckets (groups of entries) whose hashes differ, in ascending order."""

    session: int
    buckets: tuple[int, ...]


class Stage(NamedTuple):
    """One chunk of a shard transfer. The receiver buffers it until all chunks have arrived.

    Attributes:
        chunk: position in the transfer, from 0.
        clock: the sender's hybrid clock.
        entries: entry states. Their contexts are complete only together with the offer's `known`.
        spans: the dot ranges of the events that changed several of the entries atomically.
        buckets: the requested hash buckets to which the entries belong.
        done: the requested buckets that this chunk completes.
        grown: in the last chunk, the dots that the sender has learned of since the offer; otherwise None.
        unapplied: in the last chunk, the sender's known dots that it has not applied; otherwise None.
        rows: entries in their disk format (`state.entries.packing`). All of their events are in the offer's `low`. Used
            only for a receiver that has no events.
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
    """The log row that commits a shard transfer. It is written atomically with the chunks, after them.

    Attributes:
        known: all dots that the sender had seen at the time of the last chunk.
        unapplied: the dots of `known` that the sender had not applied.
        low: the old events whose entries the sender no longer indexed at the time of the offer.
        late: the dots of `known` that the receiver learned from elsewhere during the transfer.
        buckets: the hash buckets (groups of entries) that were sent.
    """

    shard: int
    known: CausalContext
    unapplied: CausalContext
    low: CausalContext
    late: CausalContext
    buckets: tuple[int, ...]


class Audit(NamedTuple):
    """Hashes of a shard, for comparison by a peer that has applied the same events.

    Attributes:
        applied: hash of the set of applied events.
        sums: hash of the entries' content. Empty in a response, which reports a mismatch.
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
        raise CodecError(f"expected ascending bucket numbers, got {len(data)} invalid bytes")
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
        raise CodecError("the contexts of an offer are inconsistent")
    return offer


def read_stage(reader: Reader) -> Stage:
    """Reads one chunk of a shard transfer (STAGE). Entries that are sent in their disk format stay encoded.

    Raises:
        CodecError: the body is malformed.
    """
    names = NameReader(reader)
    shard, session = reader.integer(SHARDS_MAX - 1), reader.integer(SESSION_MAX)
    chunk, clock, is_last = reader.integer(SESSION_MAX), reader.integer(), reader.integer(1)
    spans = read_runs(reader)
    grown, unapplied = (reader.context(), reader.context()) if is_last else (None, None)
    buckets, done = _read_buckets(reader), _read_buckets(reader)
    entries = read_entries(reader, names)
    # The field is omitted if there are no rows, which matches the format from before it was added.
    rows = () if reader.is_at_end else tuple(reader.binary() for _ in range(reader.count()))
    return Stage(shard, session, chunk, clock, entries, spans, buckets, done, grown, unapplied, rows)


def encode_stage(table: ReplicaTable, stage: Stage) -> bytes:
    """Encodes one chunk of a shard transfer as the body of a STAGE message."""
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
"""The decoder of each message kind that this module defines."""
