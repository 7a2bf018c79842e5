"""Places: up to where a follower has the events of each source. They are part of the state that its turns leave.

So however a turn ends, its state and its places fit together: an event that is told again is left out, and one
that comes too early is refused. Kept by a write of their own they would not:

    The turn of event 7 writes the state, and its node stops before it notes the place. 7 is told again.

An event is told under an operation id that says which one it is. Other ids are kept for ten minutes (`operation_ids`).
Of events the place of the last one is enough, for ever.

A follower may have a million sources. The places that were noted last ride in the value of its state, the others lie
beside it, an entry for each source. They are moved there as events are (`moving`), and for the same reason in two
steps: a later write copies the places that a majority has confirmed, and the next one after the copy is confirmed
leaves them out.

    LIFE.SOURCE.LIFE   the place; the lives of the follower's places and of the source's history in hexadecimal

So a place that lies beside the state is at a majority, and may be missing at the node that goes on with the follower.
That node asks a majority for it, under its own ballot, before it tells an event of such a source.
"""

from collections.abc import Iterator, Sequence
from struct import Struct
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.update import Part

INSIDE_MAX: Final = 64
"""Places in a value: 2 kB. A follower with no more sources never moves one."""

MOVED_AT_ONCE: Final = 32
"""So many go with one write. After as many further ones a copy of which nobody has heard is made again."""

SOURCE_BYTES: Final = 12
"""Of the name of a source."""

PLACES_MARK: Final = f"{SEPARATOR}places{SEPARATOR}"
"""Between the key of a follower's state and the name of a place beside it."""

PLACE_TYPE: Final = "MaxRegister"

_ID_PREFIX: Final = "\x1fevent"

_HEAD: Final = Struct(">QQ")
"""The life of the places, and the number of the last note that was left out; 0 for none."""

_NOTE: Final = Struct(f">{SOURCE_BYTES}sQQQ")
"""Source, life and place, and the number of the note. Notes stand in the order of their numbers."""


class EventDelivery(NamedTuple):
    """An event, as a follower is told it.

    Attributes:
        source: names the source, and the action that follows it.
        before: the place of the event before it; 0 for the first one that the follower gets.
        place: its own.
        ballot: counter of the ballot under which a majority was asked for `before`; 0 where that was not needed.
    """

    source: bytes
    life: int
    before: int
    place: int
    ballot: int = 0

    @property
    def operation_id(self) -> str:
        """Names the call that tells it."""
        return ":".join((_ID_PREFIX, self.source.hex(), *(f"{number:x}" for number in self[1:])))


def told_in(operation_id: str) -> EventDelivery | None:
    """The event that a call tells; None for other calls."""
    if not operation_id.startswith(_ID_PREFIX):
        return None
    try:
        _, source, life, before, place, ballot = operation_id.split(":")
        return EventDelivery(bytes.fromhex(source), int(life, 16), int(before, 16), int(place, 16), int(ballot, 16))
    except ValueError:
        return None


def place_in(replica: Replica, state: EntryKey, places: bytes, source: bytes, life: int) -> tuple[int | None, bool]:
    """Up to which place of a history a follower has the events, and whether that is sure.

    It is not where the place may lie beside the state, and have changed at other nodes. It is None when the follower
    has events of a later history.

    Args:
        state: the entry of the follower's state.
        places: that stand in its value.
        source: names source and action.
    """
    if at := _find(places, source):
        _, noted, place, _ = _NOTE.unpack_from(places, at)
        return (place if noted == life else None if noted > life else 0), True
    if not (places and _HEAD.unpack_from(places)[1]):
        return 0, True
    entry = replica.read(beside(state, places, source, life))
    value = None if entry is None else entry.value()
    return (value if isinstance(value, int) else 0), False


def beside(state: EntryKey, places: bytes, source: bytes, life: int) -> EntryKey:
    """Where the place of a source is that was moved out."""
    own, _ = _HEAD.unpack_from(places)
    return EntryKey(state.system, f"{state.key}{PLACES_MARK}{own:x}.{source.hex()}.{life:x}", PLACE_TYPE)


def life_of(places: bytes) -> int:
    """Returns the generation of a projection's offsets, which changes when its state is deleted; 0 for no offsets."""
    return int(_HEAD.unpack_from(places)[0]) if places else 0


def all_offsets(replica: Replica, state: EntryKey, places: bytes) -> dict[tuple[bytes, int], int]:
    """Returns a projection's offsets by source name and generation. Complexity: O(offsets of all projections)."""
    found: dict[tuple[bytes, int], int] = {}
    prefix = f"{state.key}{PLACES_MARK}{life_of(places):x}."
    for key in replica.marked(PLACE_TYPE, prefix) if places else ():
        entry = replica.peek(key) if key.system == state.system and key.key.startswith(prefix) else None
        if entry is not None and isinstance(place := entry.value(), int):
            source, life = key.key.removeprefix(prefix).split(".")
            found[bytes.fromhex(source), int(life, 16)] = place
    for name, generation, offset, _ in _NOTE.iter_unpack(places[_HEAD.size :]):
        found[name, generation] = offset
    return found


def noting(places: bytes, told: EventDelivery, *, life: int) -> bytes:
    """The places with one more event.

    Args:
        places: as they stand in the value; empty for none.
        life: names them if they begin now: greater than that of places which were removed with an earlier state.
    """
    at = _find(places, told.source)
    number = _NOTE.unpack_from(places, len(places) - _NOTE.size)[3] + 1 if places else 1
    others = places[:at] + places[at + _NOTE.size :] if at else places or _HEAD.pack(life, 0)
    return others + _NOTE.pack(told.source, told.life, told.place, number)


def _find(places: bytes, source: bytes) -> int:
    """Where the note of a source is; 0 for nowhere."""
    at = places.find(source, _HEAD.size)
    while at > 0 and (at - _HEAD.size) % _NOTE.size:
        at = places.find(source, at + 1)
    return max(at, 0)


class OffsetProgress:
    """How far the places of one activation have got, by the numbers of their notes.

    Attributes:
        confirmed: notes up to this one are in a value that a majority has confirmed.
        kept: notes up to this one are beside the state at a majority.
        latest: the notes that the latest write of the state shows.
    """

    __slots__ = ("_copied", "_tried", "confirmed", "kept", "latest")

    def __init__(self) -> None:
        self.confirmed = self.kept = self._copied = self._tried = 0
        self.latest = UnconfirmedOffsets(self, 0, 0)

    def step(self, state: EntryKey, places: bytes) -> tuple[bytes, Sequence[Part]]:
        """The places that the next write of a state holds, and that write's changes beside the state."""
        (last,) = [number for *_, number in _NOTE.iter_unpack(places[-_NOTE.size :])]
        parts: list[Part] = []
        copied = 0
        if len(places) > _HEAD.size + INSIDE_MAX * _NOTE.size:
            places = self._without_kept(places)
            moved = list(self._oldest(places))
            if moved and (moved[-1][3] > self._copied or last >= self._tried + MOVED_AT_ONCE):
                parts = [(beside(state, places, *note[:2]), [Operation("set", (note[2],))]) for note in moved]
                self._copied, self._tried, copied = moved[-1][3], last, moved[-1][3]
        self.latest = UnconfirmedOffsets(self, last, copied)
        return places, parts

    def _without_kept(self, places: bytes) -> bytes:
        """The places without those that a majority has beside the state."""
        life, left_out = _HEAD.unpack_from(places)
        at = _HEAD.size
        while at < len(places) and (number := _NOTE.unpack_from(places, at)[3]) <= self.kept:
            at, left_out = at + _NOTE.size, number
        return _HEAD.pack(life, left_out) + places[at:]

    def _oldest(self, places: bytes) -> Iterator[tuple[bytes, int, int, int]]:
        """The notes that are to be moved next: of those that are confirmed."""
        for at in range(_HEAD.size, len(places) - INSIDE_MAX // 2 * _NOTE.size, _NOTE.size)[:MOVED_AT_ONCE]:
            note = _NOTE.unpack_from(places, at)
            if note[3] > self.confirmed:
                return
            yield note


class UnconfirmedOffsets(NamedTuple):
    """The notes of places that are known once a majority has confirmed a write.

    Attributes:
        moving: of the activation that wrote.
        last: the number of the last note that the write knows of.
        copied: up to which note it copied places beside the state; 0 if it did not.
    """

    moving: OffsetProgress
    last: int
    copied: int

    def confirm(self) -> None:
        """A majority has confirmed the write."""
        self.moving.confirmed = max(self.moving.confirmed, self.last)
        self.moving.kept = max(self.moving.kept, self.copied)
