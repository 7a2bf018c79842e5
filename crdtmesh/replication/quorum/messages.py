"""Messages of the quorum protocol and their encoding. E is the set of events that the sender has applied.

    requester                              voter
    CONFIRM  number, events, is_urgent ──►              respond when these events are applied and on disk
             ◄── CONFIRMED  number
             ◄── LACKS  number, E                       if urgent and events are missing; the request stays queued
    READ     number, entry, E          ──►
             ◄── HAS  number, E, events                 follows a REPAIR of the entry if the requester lacked events
    TELL     number                    ──►              request catch-up targets
             ◄── MARK  number, E of its shards          one for each system
             ◄── TOLD  number, message count
    PREPARE  READ, ballot              ──►              promise the ballot, unless a higher ballot was promised
             ◄── HAS  as for READ                       the ballot is promised
             ◄── REFUSED  number, ballot                the higher ballot
    ACCEPT   CONFIRM, claims           ──►              like CONFIRM, for writes under ballots
             ◄── ACCEPTED  number, refused claims
    READ of a range                    ──►              like READ, but the voter first sends its wall clock
             ◄── REFUSED  number, time                  time in the ballot field; older requesters ignore it
    CONFIRM, READ marked "no ballot"   ──►              as usual, unless a ballot was promised for the entry
             ◄── REFUSED  number, ballot                if so; the requester then follows a CONFIRM with an ACCEPT

The requester chooses the request numbers. They start at a random value in each process, so that a response to a request
from before a restart is ignored. Except in some TELLs, a number also contains the configuration id, a hash of the
requester's voter list (`quorum.voter_registrations`). A voter with a different list defers its response.

If a TELL has a configuration id, a voter also sends its promises (INHERIT), and TOLD says whether it counts toward
quorum. A new node that has never counted toward quorum sends only TOLD.
"""

import enum
from collections.abc import Mapping
from itertools import chain
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.agreement.ballots import BALLOT_BYTES, COUNTER_MAX, Ballot, ballot_of
from crdtmesh.replication.agreement.promises import HASH_BYTES, PROMISES_MAX
from crdtmesh.replication.errors import shown
from crdtmesh.replication.fields import CONTEXT, FLAG, Field, Fields, integer, many
from crdtmesh.replication.messages import Form, Kind, one_shard
from crdtmesh.replication.options import KEY_BYTES_MAX, SHARDS_MAX, SYSTEMS_KNOWN_MAX, SYSTEMS_MAX
from crdtmesh.replication.state.entries.events import EntryName

NUMBER_MAX: Final = (1 << 60) - 1

# This bit is set in a request number that embeds a configuration id (a hash of the requester's voter list). Numbers
# without an id are smaller.
_HAS_CONFIGURATION_ID: Final = 1 << 59
_COUNTER_BITS: Final = 27
_WITHOUT_BALLOT: Final = 1 << _COUNTER_BITS - 1
_COUNTER_MAX: Final = _WITHOUT_BALLOT - 1

# Paxos promises in one message (INHERIT) to a node that is catching up. Each takes 44 bytes, so a message is about a
# megabyte at most.
PROMISES_PER_MESSAGE_MAX: Final = 24_576

# Messages in the response to a catch-up request (TELL): one MARK for each system, and one INHERIT for each part of the
# promises.
_RESPONSE_MESSAGES_MAX: Final = SYSTEMS_KNOWN_MAX + PROMISES_MAX // PROMISES_PER_MESSAGE_MAX + 1

# TOLD packs that count and a `VoterStatus` into one integer. The short format holds counts below `_SHORT_COUNTS`, which
# leaves no room for emptied systems. A larger count is multiplied by `_LARGE_COUNT_FACTOR`.
_SHORT_COUNTS: Final = SYSTEMS_MAX + PROMISES_MAX // PROMISES_PER_MESSAGE_MAX + 2
_LARGE_COUNT_FACTOR: Final = 1 << 16

# Limit on the (entry, ballot) pairs in one ACCEPT. Each actor that wrote during a flush adds one pair, and the runtime
# allows no more calls in flight than this.
CLAIMS_MAX: Final = 65_536


def request_number(configuration_id: int, counter: int, *, has_no_ballot: bool = False) -> int:
    """Returns a request number made of the voter list's hash (`configuration_id`) and the low bits of a counter.

    `has_no_ballot` asks a voter to refuse the request if it has promised any ballot for the entry.
    """
    return (
        _HAS_CONFIGURATION_ID
        | configuration_id << _COUNTER_BITS
        | has_no_ballot * _WITHOUT_BALLOT
        | counter & _COUNTER_MAX
    )


def has_no_ballot(number: int) -> bool:
    """Returns whether a voter must refuse this request if it has promised any ballot for the entry."""
    return bool(number & _HAS_CONFIGURATION_ID and number & _WITHOUT_BALLOT)


def plain_request_number(counter: int) -> int:
    """Returns a request number without a voter list's hash, for a request that is valid under any voter list."""
    return counter & _HAS_CONFIGURATION_ID - 1


def configuration_id_of(number: int) -> int | None:
    """Returns the hash of the voter list that a request number embeds, or None if it has none."""
    return (number & _HAS_CONFIGURATION_ID - 1) >> _COUNTER_BITS if number & _HAS_CONFIGURATION_ID else None


class Claim(NamedTuple):
    """States that an entry was written under a ballot. A voter that has promised a higher ballot refuses the claim."""

    name: EntryName
    ballot: Ballot


class Confirm(NamedTuple):
    """Asks a voter to respond once it has applied these events of a shard and has them on disk.

    If the events were written under ballots (`claims`), it is sent as ACCEPT. The voter then also reports the entries
    for which it has promised a higher ballot.
    """

    shard: int
    number: int
    is_urgent: bool
    events: CausalContext
    claims: tuple[Claim, ...] = ()


class Lacks(NamedTuple):
    """Reports that a voter lacks events that it was asked to confirm. `applied` is the events that it has."""

    shard: int
    number: int
    applied: CausalContext


class Read(NamedTuple):
    """Asks a voter for the events of an entry that are not in `applied`. A name with an empty type is a key prefix.

    With a ballot it is sent as PREPARE, and the voter sends its state only if it can promise the ballot for the entry.
    """

    shard: int
    number: int
    name: EntryName
    applied: CausalContext
    ballot: Ballot | None = None


class Has(NamedTuple):
    """Ends a voter's response to a quorum read.

    `applied` is all events that the voter has applied in the shard, and `events` is the entry's events that the
    requester lacked.
    """

    shard: int
    number: int
    applied: CausalContext
    events: CausalContext


class Mark(NamedTuple):
    """The events that a node has applied in one system, by shard. The receiver has caught up once it has them too."""

    number: int
    applied: tuple[tuple[int, CausalContext], ...]


class VoterStatus(enum.IntEnum):
    """Whether a voter counted toward quorum when it responded to a catch-up request (TELL)."""

    COUNTED = 0
    """The voter counts toward quorum. Also sent, without that meaning, if the request names no voter list."""
    UNCOUNTED = 1
    """The voter is still catching up."""
    WHOLE = 2
    """The voter counts toward quorum, and has the events of *all* voters.

    It fetched them because no voter counted toward quorum, for example after every node was restored from a backup.
    """


class Told(NamedTuple):
    """The last message of a response to a catch-up request. `marks` counts the others, so that a loss is noticed."""

    number: int
    marks: int
    status: VoterStatus = VoterStatus.COUNTED


class Refused(NamedTuple):
    """Reports the higher ballot that a voter has promised.

    Voters also use this message to report their wall clock when a key prefix is read. The time is then in the ballot's
    counter, and nothing is refused.
    """

    number: int
    ballot: Ballot


class Accepted(NamedTuple):
    """A voter's response to writes under ballots (ACCEPT): it has their events on disk.

    `refused` lists the indexes of the request's (entry, ballot) pairs for which the voter has promised a higher ballot.
    """

    number: int
    refused: tuple[int, ...]


class PromiseTransfer(NamedTuple):
    """One part of a voter's Paxos promises for a node that is catching up. Parts are numbered from 0.

    Each promise is a pair of key hash and encoded ballot.
    """

    number: int
    part: int
    promises: tuple[tuple[bytes, bytes], ...]


Request = Confirm | Read
AboutShard = Request | Lacks | Has


def _write_promises(writer: Writer, promises: tuple[tuple[bytes, bytes], ...]) -> None:
    writer.integer(len(promises))
    writer.binaries(list(chain.from_iterable(promises)))


def _read_promises(reader: Reader) -> tuple[tuple[bytes, bytes], ...]:
    """Reads and checks promises in bulk, because calls may be waiting for the new voter."""
    items = reader.binaries(2 * reader.integer(PROMISES_PER_MESSAGE_MAX))
    hashes = items[::2]
    ballots = items[1::2]
    if not set(map(len, hashes)) <= {0, HASH_BYTES}:
        raise CodecError(f"expected hashes of {HASH_BYTES} bytes or none, got one of another size")
    if not set(map(len, ballots)) <= {BALLOT_BYTES}:
        raise CodecError(f"expected ballots of {BALLOT_BYTES} bytes, got one of another size")
    if ballots:
        _checked_ballot(max(ballots))  # it has the highest counter
    return tuple(zip(hashes, ballots, strict=True))


def _read_ballot(reader: Reader) -> Ballot:
    return _checked_ballot(reader.binary())


def _checked_ballot(data: bytes) -> Ballot:
    ballot = ballot_of(data)
    if len(data) != BALLOT_BYTES or ballot.counter > COUNTER_MAX:
        raise CodecError(f"expected a ballot of {BALLOT_BYTES} bytes, got {shown(data)}")
    return ballot


def _write_name(writer: Writer, name: EntryName) -> None:
    writer.text(name.key)
    writer.text(name.type_name)


def _read_name(reader: Reader) -> EntryName:
    key, type_name = reader.text(), reader.text()
    if not bool(type_name) <= len(key.encode()) <= KEY_BYTES_MAX or len(type_name.encode()) > KEY_BYTES_MAX:
        raise CodecError(f"expected a key and a type of at most {KEY_BYTES_MAX} bytes, got {shown(key)}")
    return EntryName(key, type_name)


NUMBER: Final = integer(NUMBER_MAX)
_SHARD: Final = integer(SHARDS_MAX - 1)
_NAME: Final = Field(_write_name, _read_name)
_BALLOT: Final = Field(lambda writer, ballot: writer.binary(ballot.encode()), _read_ballot)
_CLAIMS: Final = many(CLAIMS_MAX, _NAME, _BALLOT)

CONFIRM: Final = Fields(Confirm, _SHARD, NUMBER, FLAG, CONTEXT)
ACCEPTED: Final = Fields(Accepted, NUMBER, many(CLAIMS_MAX, integer(CLAIMS_MAX)))
LACKS: Final = Fields(Lacks, _SHARD, NUMBER, CONTEXT)
READ: Final = Fields(Read, _SHARD, NUMBER, _NAME, CONTEXT)
HAS: Final = Fields(Has, _SHARD, NUMBER, CONTEXT, CONTEXT)
REFUSED: Final = Fields(Refused, NUMBER, _BALLOT)
MARK: Final = Fields(Mark, NUMBER, many(SHARDS_MAX, _SHARD, CONTEXT))
INHERIT: Final = Fields(PromiseTransfer, NUMBER, integer(PROMISES_MAX), Field(_write_promises, _read_promises))


def write_accept(writer: Writer, confirm: Confirm) -> None:
    """Writes an ACCEPT message: the (entry, ballot) pairs of the writes, followed by the body of a CONFIRM."""
    _CLAIMS.write(writer, confirm.claims)
    CONFIRM.write(writer, confirm)


def _read_accept(reader: Reader) -> Confirm:
    claims = tuple([Claim(name, ballot) for name, ballot in _CLAIMS.read(reader)])
    if any(not claim.name.key for claim in claims):
        raise CodecError("expected a claim for an entry, got a claim without a key")
    return CONFIRM.read(reader)._replace(claims=claims)


def write_prepare(writer: Writer, read: Read) -> None:
    """Writes the body of a PREPARE: the ballot, followed by the body of a READ."""
    _BALLOT.write(writer, read.ballot)
    READ.write(writer, read)


def _read_prepare(reader: Reader) -> Read:
    ballot = _read_ballot(reader)
    read = READ.read(reader)
    if not read.name.type_name:
        raise CodecError("expected a single entry for a ballot, got a key prefix")
    return read._replace(ballot=ballot)


def write_told(writer: Writer, told: Told) -> None:
    """Writes the last message of a catch-up response. The status is packed into the count."""
    writer.integer(told.number)
    if told.marks < _SHORT_COUNTS:
        writer.integer(told.marks + told.status * _SHORT_COUNTS)
    else:
        writer.integer(told.marks * _LARGE_COUNT_FACTOR + told.status)


def _read_told(reader: Reader) -> Told:
    told = reader.integer(NUMBER_MAX)
    packed = reader.integer((_RESPONSE_MESSAGES_MAX + 1) * _LARGE_COUNT_FACTOR - 1)
    marks, status = divmod(packed, _LARGE_COUNT_FACTOR)
    if marks < _SHORT_COUNTS:
        status, marks = divmod(packed, _SHORT_COUNTS)
    if status >= len(VoterStatus):
        raise CodecError(f"a catch-up response ends with the unknown voter status {status}")
    return Told(told, marks, VoterStatus(status))


def _marked_shards(mark: Mark) -> list[int]:
    return [number for number, _ in mark.applied]


FORMS: Final[Mapping[Kind, Form]] = {
    Kind.CONFIRM: Form(CONFIRM.read, one_shard),
    Kind.CONFIRMED: Form(NUMBER.read),
    Kind.LACKS: Form(LACKS.read, one_shard),
    Kind.READ: Form(READ.read, one_shard),
    Kind.HAS: Form(HAS.read, one_shard),
    Kind.TELL: Form(NUMBER.read),
    Kind.MARK: Form(MARK.read, _marked_shards),
    Kind.TOLD: Form(_read_told),
    Kind.PREPARE: Form(_read_prepare, one_shard),
    Kind.REFUSED: Form(REFUSED.read),
    Kind.ACCEPT: Form(_read_accept, one_shard),
    Kind.ACCEPTED: Form(ACCEPTED.read),
    Kind.INHERIT: Form(INHERIT.read),
}
"""The format of each kind of quorum message."""


def names_dots(message: AboutShard) -> bool:
    """Returns whether a message mentions any events, which proves that its shard exists on some node."""
    return bool(message.events if isinstance(message, Confirm) else message.applied)
