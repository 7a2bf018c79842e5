"""Codec of replication messages.

A message is a kind, the number of shards of a system at the sender, the name of a system, and a body in the canonical
codec of `crdts.core.codec`. Replica ids are written once for a message, and so are the names of keys and types. The
rows of the log on disk are these same messages. A body is decoded to its end before anything is changed; not even a
replica id of a refused message is kept.

The rooms that have messages of their own have a `messages` module too. Each of these modules says in `FORMS` how its
kinds are read; the parts that take the messages stand in `receiver`, and for the log in `replay`.
"""

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, REPLICA_ID_BYTES, Dot, ReplicaTable
from crdtmesh.crdts.core.scalars import Scalar, unpack_message
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import shown
from crdtmesh.replication.fields import Fields, integer
from crdtmesh.replication.options import (
    KEYS_PER_EVENT_MAX,
    MESSAGE_BYTES_MAX,
    NAME_BYTES_MAX,
    SHARDS_MAX,
    SYSTEM_BYTES_MAX,
)
from crdtmesh.replication.state.events import AnyType, EntryName, EntryState, Event, KeyDelta, covers
from crdtmesh.replication.state.unknown_types import read_store, type_of, write_store

# Kind, number of shards, length of the system's name, and the name.
HEADER_BYTES_MAX: Final = 3 + SYSTEM_BYTES_MAX

# A session number is drawn by its sender; 32 bits tell apart those of one peer that can still be on their way.
SESSION_MAX: Final = (1 << 32) - 1

# In place of an event's number of keys and its run, for one dot of one key: the one right after the event before it, or
# the last one of its context, which is of one replica.
_NEXT_DOT: Final = 0
_LAST_DOT: Final = KEYS_PER_EVENT_MAX + 1

T = TypeVar("T")


class Kind(enum.IntEnum):
    """First byte of a message. 1 to 5 belong to a format without shards, which no release wrote."""

    PUSH = 17
    DIGEST = 18
    VECTORS = 19
    REPAIR = 20
    ACK = 21
    OFFER = 22
    WANT = 23
    STAGE = 24
    TAKEOVER = 25
    AUDIT = 26
    # Without a body: the sender has none of the receiver's pushes, and reads compressed ones (`push.compression`).
    ANEW = 27
    # Questions to voters, and their answers; see `quorum.messages`.
    CONFIRM = 32
    CONFIRMED = 33
    LACKS = 34
    READ = 35
    HAS = 36
    TELL = 37
    MARK = 38
    TOLD = 39
    PREPARE = 40
    REFUSED = 41
    ACCEPT = 42
    ACCEPTED = 43
    INHERIT = 44
    # See `explain.messages`.
    EXPLAIN = 48
    EXPLAINED = 49


Body = bytes | list[Scalar]


class Form(NamedTuple):
    """How the body of a kind of message is read; a kind without a body has none.

    Attributes:
        read: gives the message of a body.
        shards: the numbers of the shards that it names, if it is about a system; None for a kind that is about none.
    """

    read: Callable[[Reader], Any]
    shards: Callable[[Any], Iterable[int]] | None = None


class Frame(NamedTuple):
    """A message before its body is read.

    Attributes:
        shards: how many shards its sender splits a system into.
        system: which one it is about; empty when it is about all.
        body: in the canonical codec, or the items of it.
    """

    kind: Kind
    shards: int
    system: str
    body: Body
    message: bytes


ShardEvents = tuple[int, Sequence[Event]]
"""The number of a shard, and events of it."""


class Push(NamedTuple):
    """Events by shard, and the sender's clock when it wrote them."""

    clock: int
    sections: tuple[ShardEvents, ...]


class Repair(NamedTuple):
    """A chunk of a repair of one shard, legal on its own.

    Attributes:
        chunk: counts from 0.
        clock: the sender's.
        base: those dots of the receiver's announced vector that the sender knows and none of the entries holds. It is
            part of every entry's context, and the receiver must have applied it.
        entries: states to join, without the events that the receiver has applied.
        spans: events of several keys among them: first and last dot.
        applied: the sender's applied events, in the last chunk of a session whose receiver has more; else None.
        wants_ack: more follows when this one has arrived.
    """

    shard: int
    session: int
    chunk: int
    clock: int
    base: CausalContext
    entries: tuple[EntryState, ...]
    spans: tuple[tuple[Dot, Dot], ...]
    applied: CausalContext | None
    wants_ack: bool


class Ack(NamedTuple):
    """A chunk, and all before it, has been applied."""

    session: int
    chunk: int


class NameWriter:
    """Writes each text once, and its place from then on, which is a number."""

    __slots__ = ("_places", "_writer")

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._places: dict[str, int] = {}

    def write(self, name: EntryName) -> None:
        """Writes the key and the type of an entry."""
        places = self._places
        for text in name:
            place = places.get(text)
            if place is None:
                places[text] = len(places)
                self._writer.text(text)
            else:
                self._writer.integer(place)


class NameReader:
    """Reads the entry names that `NameWriter` wrote."""

    __slots__ = ("_reader", "_texts")

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._texts: list[str] = []

    def read(self) -> str:
        """The next text."""
        if not self._reader.is_at_text:
            return self._texts[self._reader.integer(len(self._texts) - 1)]
        text = self._reader.text()
        if not 0 < len(text.encode()) <= NAME_BYTES_MAX:
            raise CodecError(f"expected a name of 1 to {NAME_BYTES_MAX} bytes, got {shown(text)}")
        self._texts.append(text)
        return text

    def read_entry(self) -> tuple[EntryName, AnyType]:
        """The next two texts, as the key and the type of an entry."""
        name = EntryName(self.read(), self.read())
        return name, type_of(name.type_name)


# --- the frame around a body


def header(kind: Kind, shards: int, system: str = "") -> bytes:
    """The first bytes of a message."""
    name = system.encode()
    return bytes((kind, shards - 1, len(name))) + name


def open_message(message: bytes) -> Frame:
    """Reads the header of a message.

    Raises:
        CodecError: the header is malformed.
    """
    try:
        kind = Kind(message[0])
        start = 3 + message[2]
        if len(message) > MESSAGE_BYTES_MAX or len(message) < start:
            raise CodecError(f"message of {len(message)} bytes, at most {MESSAGE_BYTES_MAX} expected")
        return Frame(kind, message[1] + 1, message[3:start].decode(), message[start:], message)
    except (IndexError, ValueError) as error:
        raise CodecError(f"message begins with {shown(message[:8])}") from error


def decode(body: Body, table: ReplicaTable, read: Callable[[Reader], T]) -> T:
    """Reads a body to its end.

    A body that brings new replica ids is first read against a table of its own, so that a refused one leaves no trace.

    Raises:
        CodecError: nothing was changed.
    """
    items = unpack_message(body) if isinstance(body, bytes) else body
    ids = items[1] if len(items) > 1 else None
    if type(ids) is not bytes or (ids not in table and not _are_known(ids, table)):  # mostly it is one
        read_all(items, ReplicaTable(), read)
    return read_all(items, table, read)


def _are_known(ids: bytes, table: ReplicaTable) -> bool:
    return all(ids[at : at + REPLICA_ID_BYTES] in table for at in range(0, len(ids), REPLICA_ID_BYTES))


def read_all(items: list[Scalar], table: ReplicaTable, read: Callable[[Reader], T]) -> T:
    """Reads the items of a body to their end. New replica ids stay in the table, even if the reading fails."""
    reader = Reader(items, table)
    result = read(reader)
    reader.finish()
    return result


# --- pushes


def write_push(writer: Writer, clock: int, sections: Sequence[ShardEvents]) -> None:
    """Writes the body of a `Push`.

    An event begins with its number of keys and its run; most are one dot of one key, which one number says instead.
    """
    names = NameWriter(writer)
    writer.integer(clock)
    writer.integer(len(sections))
    for shard, events in sections:
        writer.integer(shard)
        writer.integer(len(events))
        following = -1
        for first, last, parts in events:
            is_one_dot = first == last and len(parts) == 1
            if is_one_dot and first == following:
                writer.integer(_NEXT_DOT)
            elif is_one_dot and _last_of_one_replica(parts[0].delta.context) == last:
                writer.integer(_LAST_DOT)
            else:
                writer.integer(len(parts))
                _write_run(writer, first, last)
            following = last + 1
            for name, data_type, (store, context) in parts:
                names.write(name)
                writer.context(context)
                write_store(writer, data_type, store)


def read_push(reader: Reader) -> Push:
    """Reads the body of a `Push`.

    Raises:
        CodecError: the body is malformed, or an event claims dots that its deltas don't speak for.
    """
    names = NameReader(reader)
    clock = reader.integer()
    sections: list[ShardEvents] = []
    for _ in range(reader.integer(SHARDS_MAX)):
        shard = reader.integer(SHARDS_MAX - 1)
        sections.append((shard, read_events(reader, names)))
    return Push(clock, tuple(sections))


def read_events(reader: Reader, names: NameReader) -> tuple[Event, ...]:
    """Reads the events of one shard.

    Raises:
        CodecError: the bytes are malformed, or an event claims dots that its deltas don't speak for.
    """
    events: list[Event] = []
    for _ in range(reader.count()):
        events.append(_read_event(reader, names, events[-1].last + 1 if events else 0))
    return tuple(events)


def _read_event(reader: Reader, names: NameReader, following: Dot) -> Event:
    keys = reader.integer(_LAST_DOT)
    if keys == _LAST_DOT:
        part = _read_part(reader, names)
        dot = _last_of_one_replica(part.delta.context)
        if dot is None:
            raise CodecError("expected an event with a context of one replica, got another one")
        return Event(dot, dot, (part,))
    if keys == _NEXT_DOT:
        if following & N_MAX == 0:
            raise CodecError("expected the run of an event, got none and no event before it")
        first = last = following
    else:
        first, last = _read_run(reader)
    parts = [_read_part(reader, names) for _ in range(keys or 1)]
    spoken = parts[0].delta.context
    for part in parts[1:]:
        spoken = spoken.union(part.delta.context)
    is_joined = len(parts) == 1 and first in spoken and last in spoken
    if not is_joined and not covers(spoken, first, last):
        raise CodecError("an event's deltas don't speak for all of its dots")
    return Event(first, last, tuple(parts))


def _read_part(reader: Reader, names: NameReader) -> KeyDelta:
    name, data_type = names.read_entry()
    context = reader.context()
    return KeyDelta(name, data_type, Delta(read_store(reader, data_type), context))


def _last_of_one_replica(context: CausalContext) -> Dot | None:
    bounds = context.bounds
    return bounds[-1] - 1 if bounds and bounds[0] >> DOT_BITS == bounds[-1] >> DOT_BITS else None


def _write_run(writer: Writer, first: Dot, last: Dot) -> None:
    writer.replica(first >> DOT_BITS)
    writer.integer((first & N_MAX) - 1)
    writer.integer(last - first)


def _read_run(reader: Reader) -> tuple[Dot, Dot]:
    replica = reader.replica()
    n = reader.integer(N_MAX - 1) + 1
    first = replica << DOT_BITS | n
    return first, first + reader.integer(N_MAX - n)


# --- anti-entropy


def write_repair(writer: Writer, repair: Repair) -> None:
    """Writes the body of a `Repair`."""
    names = NameWriter(writer)
    writer.integer(repair.shard)
    writer.integer(repair.session)
    writer.integer(repair.chunk)
    writer.integer(repair.clock)
    writer.integer(int(repair.wants_ack))
    writer.integer(int(repair.applied is not None))
    writer.context(repair.base)
    if repair.applied is not None:
        writer.context(repair.applied)
    write_runs(writer, repair.spans)
    write_entries(writer, names, repair.entries)


def write_entries(writer: Writer, names: NameWriter, entries: Sequence[EntryState]) -> None:
    """Writes states of entries."""
    writer.integer(len(entries))
    for name, data_type, store, context, unapplied in entries:
        names.write(name)
        writer.context(unapplied)
        writer.context(context)
        write_store(writer, data_type, store)


def read_repair(reader: Reader) -> Repair:
    """Reads the body of a `Repair`.

    Raises:
        CodecError: the body is malformed.
    """
    names = NameReader(reader)
    shard = reader.integer(SHARDS_MAX - 1)
    session, chunk = reader.integer(SESSION_MAX), reader.integer(SESSION_MAX)
    clock = reader.integer()
    wants_ack, has_applied = reader.integer(1), reader.integer(1)
    base = reader.context()
    applied = reader.context() if has_applied else None
    spans = read_runs(reader)
    entries = read_entries(reader, names)
    return Repair(shard, session, chunk, clock, base, entries, spans, applied, wants_ack == 1)


def read_entries(reader: Reader, names: NameReader) -> tuple[EntryState, ...]:
    """Reads states of entries."""
    return tuple(_read_entry(reader, names) for _ in range(reader.count()))


def _read_entry(reader: Reader, names: NameReader) -> EntryState:
    name, data_type = names.read_entry()
    unapplied = reader.context()
    context = reader.context()
    return EntryState(name, data_type, read_store(reader, data_type), context, unapplied)


def write_runs(writer: Writer, spans: Sequence[tuple[Dot, Dot]]) -> None:
    """Writes runs of dots."""
    writer.integer(len(spans))
    for first, last in spans:
        _write_run(writer, first, last)


def read_runs(reader: Reader) -> tuple[tuple[Dot, Dot], ...]:
    """Reads runs of dots."""
    return tuple(_read_run(reader) for _ in range(reader.count()))


# --- whole messages, without their headers


def encode_push(table: ReplicaTable, clock: int, sections: Sequence[ShardEvents]) -> bytes:
    """The body of a PUSH."""
    writer = Writer(table)
    write_push(writer, clock, sections)
    return writer.finish()


def encode_repair(table: ReplicaTable, repair: Repair) -> bytes:
    """The body of a REPAIR."""
    writer = Writer(table)
    write_repair(writer, repair)
    return writer.finish()


ACK: Final = Fields(Ack, integer(SESSION_MAX), integer(SESSION_MAX))


# --- how each kind is read


def one_shard(message: Any) -> tuple[int]:
    """The number in `shard`, which most messages about a system have."""
    return (message.shard,)


def _pushed_shards(push: Push) -> list[int]:
    return [number for number, _ in push.sections]


FORMS: Final[Mapping[Kind, Form]] = {
    Kind.PUSH: Form(read_push, _pushed_shards),
    Kind.REPAIR: Form(read_repair, one_shard),
    Kind.ACK: Form(ACK.read),
}
"""By kind."""
