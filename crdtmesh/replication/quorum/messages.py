"""Messages between a coordinator and its voters, and their bytes.

    asker                                  voter
    CONFIRM  number, events, is_urgent ──►              say when these are applied, and on disk
             ◄── CONFIRMED  number                      once they are
             ◄── LACKS  number, E                       to an urgent one, when they are not; the question stays noted
    READ     number, entry, E          ──►
             ◄── HAS  number, E, events                 behind a REPAIR of the entry, if the asker lacked these events
    TELL     number                    ──►
             ◄── MARK  number, E of its shards          for each system
             ◄── TOLD  number, marks
    PREPARE  READ, ballot              ──►              promise it, unless a higher one was promised
             ◄── HAS  as to a READ                      the ballot is promised
             ◄── REFUSED  number, ballot                the higher one
    ACCEPT   CONFIRM, claims           ──►              as CONFIRM, for writes under ballots
             ◄── ACCEPTED  number, refused claims
    READ of many entries               ──►              as to one, and before that its wall clock
             ◄── REFUSED  number, time                  in the place of a ballot; older askers ignore it
    CONFIRM, READ without a ballot     ──►              the same, unless a ballot was promised
             ◄── REFUSED  number, ballot                it was; to a CONFIRM the asker sends an ACCEPT then

Numbers are the asker's own. They begin at a random one in each run, so that an answer to an earlier run of a node under
the same name counts for nothing. A number also holds the label of the asker's voter list
(`quorum.voter_registrations`): a voter that has another list answers later. Nodes of commit a01a7e5 set no label, and
read none. To a TELL with a label answer voters with their promises too (INHERIT), and TOLD says whether they count;
those that are as new as the asker send TOLD alone.
"""

import enum
from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.agreement.ballots import BALLOT_BYTES, COUNTER_MAX, Ballot, ballot_of
from crdtmesh.replication.agreement.promises import HASH_BYTES, PROMISES_MAX
from crdtmesh.replication.errors import shown
from crdtmesh.replication.fields import BINARY, CONTEXT, FLAG, Field, Fields, integer, many
from crdtmesh.replication.messages import Form, Kind, one_shard
from crdtmesh.replication.options import KEY_BYTES_MAX, SHARDS_MAX, SYSTEMS_MAX
from crdtmesh.replication.state.events import EntryName

NUMBER_MAX: Final = (1 << 60) - 1

# Numbers without a label are below this bit.
_LABELLED: Final = 1 << 59
_COUNTER_BITS: Final = 27
_WITHOUT_BALLOT: Final = 1 << _COUNTER_BITS - 1
_COUNTER_MAX: Final = _WITHOUT_BALLOT - 1

# Promises of one message: 44 bytes each, so it stays near a megabyte.
PROMISES_PER_MESSAGE_MAX: Final = 24_576

# One MARK for each system, and an INHERIT for each part of the promises.
_ANSWERS_MAX: Final = SYSTEMS_MAX + PROMISES_MAX // PROMISES_PER_MESSAGE_MAX + 1

# Claims of one question: one for each actor that wrote in one flush, which a runtime bounds at as many calls.
CLAIMS_MAX: Final = 65_536


def labelled(label: int, counter: int, *, has_no_ballot: bool = False) -> int:
    """The number of a question that is asked under a voter list; the lowest bits of a counter tell questions apart.

    A question without a ballot, where others may have one, is marked here: older voters answer it all the same.
    """
    return _LABELLED | label << _COUNTER_BITS | has_no_ballot * _WITHOUT_BALLOT | counter & _COUNTER_MAX


def has_no_ballot(number: int) -> bool:
    """Whether a question is to be refused by voters that have promised a ballot for its entry."""
    return bool(number & _LABELLED and number & _WITHOUT_BALLOT)


def unlabelled(counter: int) -> int:
    """The number of a question that any list will do for."""
    return counter & _LABELLED - 1


def label_of(number: int) -> int | None:
    """The label of the voter list under which a question is asked; None when it has none."""
    return (number & _LABELLED - 1) >> _COUNTER_BITS if number & _LABELLED else None


class Claim(NamedTuple):
    """An entry of a shard, and the ballot under which it was written."""

    name: EntryName
    ballot: Ballot


class Confirm(NamedTuple):
    """Asks a voter to say when it has applied these events of a shard and has them on disk.

    With claims it is an ACCEPT: the voter says too for which of them it has promised a higher ballot.
    """

    shard: int
    number: int
    is_urgent: bool
    events: CausalContext
    claims: tuple[Claim, ...] = ()


class Lacks(NamedTuple):
    """A voter lacks events that it was asked to confirm; `applied` are those that it has."""

    shard: int
    number: int
    applied: CausalContext


class Read(NamedTuple):
    """Asks a voter for its events of an entry beyond `applied`; with an empty type, of all entries below a prefix.

    With a ballot it is a PREPARE: the voter answers only if it can promise the ballot for the entry.
    """

    shard: int
    number: int
    name: EntryName
    applied: CausalContext
    ballot: Ballot | None = None


class Has(NamedTuple):
    """A voter has `applied`; `events` are those of the entry that the asker lacked."""

    shard: int
    number: int
    applied: CausalContext
    events: CausalContext


class Mark(NamedTuple):
    """The applied events of one system at a node, by shard."""

    number: int
    applied: tuple[tuple[int, CausalContext], ...]


class VoterStatus(enum.IntEnum):
    """Whether a voter counts when it tells its events."""

    COUNTED = 0
    """It counts in majorities."""
    UNCOUNTED = 1
    """It does not count yet."""
    WHOLE = 2
    """It counts, and has the events of all voters, of a time when none of them counted."""


class Told(NamedTuple):
    """Ends the answer to a TELL, with the number of its messages."""

    number: int
    marks: int
    standing: VoterStatus = VoterStatus.COUNTED


class Refused(NamedTuple):
    """A voter has promised this higher ballot."""

    number: int
    ballot: Ballot


class Accepted(NamedTuple):
    """A voter has the events of an ACCEPT; for the claims at these places it has promised a higher ballot."""

    number: int
    refused: tuple[int, ...]


class PromiseTransfer(NamedTuple):
    """Promises of a voter, by hashes of keys, for one that begins to count; parts are numbered from 0."""

    number: int
    part: int
    promises: tuple[tuple[bytes, Ballot], ...]


Question = Confirm | Read
AboutShard = Question | Lacks | Has


def _read_hash(reader: Reader) -> bytes:
    key = reader.binary()
    if len(key) not in (0, HASH_BYTES):
        raise CodecError(f"expected a hash of {HASH_BYTES} bytes or none, got {shown(key)}")
    return key


def _read_ballot(reader: Reader) -> Ballot:
    data = reader.binary()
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
_HASH: Final = Field(BINARY.write, _read_hash)
_CLAIMS: Final = many(CLAIMS_MAX, _NAME, _BALLOT)

CONFIRM: Final = Fields(Confirm, _SHARD, NUMBER, FLAG, CONTEXT)
ACCEPTED: Final = Fields(Accepted, NUMBER, many(CLAIMS_MAX, integer(CLAIMS_MAX)))
LACKS: Final = Fields(Lacks, _SHARD, NUMBER, CONTEXT)
READ: Final = Fields(Read, _SHARD, NUMBER, _NAME, CONTEXT)
HAS: Final = Fields(Has, _SHARD, NUMBER, CONTEXT, CONTEXT)
REFUSED: Final = Fields(Refused, NUMBER, _BALLOT)
MARK: Final = Fields(Mark, NUMBER, many(SHARDS_MAX, _SHARD, CONTEXT))
INHERIT: Final = Fields(PromiseTransfer, NUMBER, integer(PROMISES_MAX), many(PROMISES_PER_MESSAGE_MAX, _HASH, _BALLOT))


def write_accept(writer: Writer, confirm: Confirm) -> None:
    """Writes the body of an ACCEPT: that of a CONFIRM behind its claims."""
    _CLAIMS.write(writer, confirm.claims)
    CONFIRM.write(writer, confirm)


def _read_accept(reader: Reader) -> Confirm:
    claims = tuple([Claim(name, ballot) for name, ballot in _CLAIMS.read(reader)])
    if any(not claim.name.key for claim in claims):
        raise CodecError("expected a claim of an entry, got one without a key")
    return CONFIRM.read(reader)._replace(claims=claims)


def write_prepare(writer: Writer, read: Read) -> None:
    """Writes the body of a PREPARE: that of a READ behind its ballot."""
    _BALLOT.write(writer, read.ballot)
    READ.write(writer, read)


def _read_prepare(reader: Reader) -> Read:
    ballot = _read_ballot(reader)
    read = READ.read(reader)
    if not read.name.type_name:
        raise CodecError("expected one entry for a ballot, got the beginning of keys")
    return read._replace(ballot=ballot)


def write_told(writer: Writer, told: Told) -> None:
    """Writes the body of a TOLD: the standing is added to the number of messages, which older askers read alone."""
    writer.integer(told.number)
    writer.integer(told.marks + told.standing * (_ANSWERS_MAX + 1))


def _read_told(reader: Reader) -> Told:
    told = reader.integer(NUMBER_MAX)
    standing, marks = divmod(reader.integer(len(VoterStatus) * (_ANSWERS_MAX + 1) - 1), _ANSWERS_MAX + 1)
    return Told(told, marks, VoterStatus(standing))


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
"""By kind."""


def names_dots(message: AboutShard) -> bool:
    """Whether a message tells of events, so that its shard exists somewhere."""
    return bool(message.events if isinstance(message, Confirm) else message.applied)
