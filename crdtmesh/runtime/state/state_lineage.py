"""History of an opaque state: the stamps that order its writes, the operation ids that were done in it, kept calls.

It is kept inside the value, so that it is lost with the value:

    Call 7 writes at n0 and loses against a write of n1. If its id were kept beside the value, a repeat of call 7 would
    be told that it was done.

A stamp is the ballot of an activation and the number of its write, as bytes in their order. The first one is that of
the value; the others are the last writes of earlier activations that it went on from, the latest first. By them the
node of an overtaken activation learns whether one of its writes counts.
"""

from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.replication.agreement.ballots import BALLOT_BYTES, NO_BALLOT, Ballot, ballot_of
from crdtmesh.replication.state.operation_ids import OPERATION_IDS_PER_KEY_MAX
from crdtmesh.runtime.state.durable_calls import DurableCall
from crdtmesh.runtime.state.history.offsets import noting, told_in
from crdtmesh.runtime.state.history.rows import RowLog
from crdtmesh.runtime.state.history.tail import NO_EVENTS, Tail

_COUNT_BYTES: Final = 8
_STAMP_BYTES: Final = BALLOT_BYTES + _COUNT_BYTES

NUMBER_BITS: Final = 10
"""Of the number of a write, where it stands behind the counter of its ballot in a version.

Counters follow the milliseconds since 1970. So versions stay below 2**53 until the year 2248: numbers that every
language reads from JSON.
"""

WRITES_MAX: Final = (1 << NUMBER_BITS) - 1
"""After so many writes an activation takes a new ballot. Two ballots of one entry differ in their counters, so no two
writes have one version. The last number is for an update that has to make another write again before its own."""

# An activation that is overtaken asks within seconds, while there are one or two new ones.
_STAMPS_MAX: Final = 4

# Of an operation: the second until which its id is kept, and a hash of the id.
_SECOND_BYTES: Final = 4
_OPERATION_BYTES: Final = 12

NO_STAMP: Final = b""


def stamp(ballot: bytes, number: int) -> bytes:
    """The stamp of an activation's write: its ballot as bytes, and the number of the write, counted from 0."""
    return ballot + number.to_bytes(_COUNT_BYTES, "big")


class Lineage(NamedTuple):
    """The record of the writes that led to a value.

    Attributes:
        stamps: one after the other; none for a value that was written without a ballot.
        operations: the ids under which operations were done, the oldest first.
        until_ms: when the value is over, in milliseconds since 1970; 0 for never.
        calls: that its turns have left, and that were not moved out yet.
        events: of the actor, the latest ones.
        places: up to where it has the events of those that it follows.
        rows: the latest rows of its views; None if it has no table.
        pins: the durable tasks that it has applied and that may still be stored (`turns.task_pins`).
    """

    stamps: bytes = b""
    operations: bytes = b""
    until_ms: int = 0
    calls: tuple[DurableCall, ...] = ()
    events: Tail = NO_EVENTS
    places: bytes = b""
    rows: RowLog | None = None
    pins: bytes = b""

    @property
    def stamp(self) -> bytes:
        """The stamp of the value: of two values the one with the greater stamp is the state."""
        return self.stamps[:_STAMP_BYTES]

    @property
    def ballot(self) -> Ballot:
        """The ballot under which the value was written."""
        return ballot_of(self.stamps) if self.stamps else NO_BALLOT

    @property
    def number(self) -> int:
        """The number of the write among those of its ballot."""
        return int.from_bytes(self.stamps[BALLOT_BYTES:_STAMP_BYTES], "big")

    def written(self, new: bytes) -> "Lineage":
        """The history of the next value, which has this stamp."""
        is_same = self.stamps[:BALLOT_BYTES] == new[:BALLOT_BYTES]
        earlier = self.stamps[_STAMP_BYTES:] if is_same else self.stamps[: _STAMP_BYTES * (_STAMPS_MAX - 1)]
        return Lineage(
            new + earlier, self.operations, self.until_ms, self.calls, self.events, self.places, self.rows, self.pins
        )

    def with_events(self, events: Tail) -> "Lineage":
        """It with these events."""
        return Lineage(
            self.stamps, self.operations, self.until_ms, self.calls, events, self.places, self.rows, self.pins
        )

    def following(self) -> "Lineage":
        """The history of a value that is written without a ballot, and must not fall behind this one."""
        return self.written(stamp(self.stamps[:BALLOT_BYTES], self.number + 1))

    def includes(self, write: bytes) -> bool | None:
        """Whether the value went on from the write with this stamp; None when that is forgotten."""
        for start in range(0, len(self.stamps), _STAMP_BYTES):
            later = self.stamps[start : start + _STAMP_BYTES]
            if later[:BALLOT_BYTES] <= write[:BALLOT_BYTES]:
                return later >= write
        return None if len(self.stamps) == _STAMP_BYTES * _STAMPS_MAX else False

    def has_done(self, operation_id: str, *, wall_ms: int) -> bool:
        """Whether an operation was done under this id, and its time is not over."""
        wanted, operations = _hash(operation_id), self.operations
        place = operations.find(wanted)
        while place >= 0:
            if place % _OPERATION_BYTES == _SECOND_BYTES:
                until_s = int.from_bytes(operations[place - _SECOND_BYTES : place], "big")
                if until_s * 1_000 > wall_ms:
                    return True
            place = operations.find(wanted, place + 1)
        return False

    def beginning_anew(self) -> "Lineage":
        """The history of a state that takes the place of one which was removed."""
        return self._replace(until_ms=0, events=NO_EVENTS, places=b"", rows=None)

    def noting(self, operation_id: str, *, wall_ms: int, until_ms: int) -> "Lineage":
        """The history with one more operation, without those whose time is over, and without the oldest ones."""
        if (told := told_in(operation_id)) is not None:
            return self._replace(places=noting(self.places, told, life=self.ballot.counter))
        kept, now_s = self.operations[-_OPERATION_BYTES * (OPERATION_IDS_PER_KEY_MAX - 1) :], wall_ms // 1_000
        start = 0
        while start < len(kept) and int.from_bytes(kept[start : start + _SECOND_BYTES], "big") <= now_s:
            start += _OPERATION_BYTES
        until = (until_ms // 1_000).to_bytes(_SECOND_BYTES, "big")
        return self._replace(operations=kept[start:] + until + _hash(operation_id))


NO_LINEAGE: Final = Lineage()
"""Of a value that was written without a ballot, or by somebody else than an actor."""


def _hash(operation_id: str) -> bytes:
    return blake2b(operation_id.encode(), digest_size=_OPERATION_BYTES - _SECOND_BYTES).digest()
