"""Projection offsets: the sequence number of the last event that a projection has applied from each source.

Offsets are embedded in the projection's state, so the offsets and the state match even after a crash. A redelivered
event is skipped, and an event that arrives too early is refused. A separate write would not guarantee that:

    The turn of event 7 writes the state, and the node stops before it stores the offset. Event 7 is applied twice.

Each delivery has an operation id that identifies its event. Ordinary operation ids are kept for ten minutes
(`operation_ids`), but one offset deduplicates all earlier events of a source permanently.

A projection may have a million sources, so only the most recently updated offsets are embedded. An embedded offset is
called a *note*, and each update of an offset gives its note the next note number. The other offsets are in companion
entries, one for each source. As with events (`archiving`), only confirmed data is moved, here in two steps. A later
write copies the offsets that a majority has confirmed. Once that copy is confirmed too, the next write drops them from
the value.

    LIFE.SOURCE.LIFE   the offset; the key has the generations of the offsets and of the source's history, in hex

A moved offset is therefore stored at a majority, but may be missing at the node that takes over the projection. That
node does a quorum read of the offset, under its own ballot, before it delivers an event of that source.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import suppress
from struct import Struct
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import EVENT_ID_PREFIX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Part

INSIDE_MAX: Final = 64
"""How many offsets a projection embeds in its state. It has an offset for each actor whose events it consumes.

They take 2 kB. Beyond this, the oldest move to entries of their own.
"""

MOVED_AT_ONCE: Final = 32
"""The most offsets that one write copies from a projection's state to entries of their own."""

SOURCE_BYTES: Final = 12
"""The size of the hash that identifies an offset. It covers the source actor and the projection's handler."""

PLACES_MARK: Final[str] = companion_kinds.OFFSET.mark
"""Marks the entries that hold a projection's offsets. Their keys are the key of the state, this mark, and a suffix."""

PLACE_TYPE: Final[str] = companion_kinds.OFFSET.type_name

_HEAD: Final = Struct(">QQ")
"""The header of a projection's embedded offsets.

The first field is the generation, which changes if the projection's state is deleted. The second is the note number
(see `_NOTE`) of the last offset that was moved out of the state; 0 for none.
"""

_NOTE: Final = Struct(f">{SOURCE_BYTES}sQQQ")
"""A *note*: the record, embedded in a projection's state, of how far it has read one actor's events.

Its fields are a hash of that actor and the handler, the generation of the actor's history, the offset, and a note
number. Each update of an offset gets the next note number, and notes are stored in that order.
"""


class EventDelivery(NamedTuple):
    """Identifies one delivery of an event to a projection.

    Attributes:
        source: a hash of the actor that emitted the event and the action that receives it.
        before: the offset that the projection must have for this delivery; 0 for the first event that it gets.
        place: the event's sequence number.
        ballot: if `before` was read from a quorum, the counter of the projection's ballot at that time; otherwise 0.
    """

    source: bytes
    life: int
    before: int
    place: int
    ballot: int = 0

    @property
    def operation_id(self) -> str:
        """The operation id of the call that delivers the event."""
        return ":".join((EVENT_ID_PREFIX, self.source.hex(), *(f"{number:x}" for number in self[1:])))


def delivery_in(operation_id: str) -> EventDelivery | None:
    """Parses the operation id of an event delivery. Returns None for other operation ids."""
    if not operation_id.startswith(EVENT_ID_PREFIX):
        return None
    try:
        _, source, life, before, place, ballot = operation_id.split(":")
        return EventDelivery(bytes.fromhex(source), int(life, 16), int(before, 16), int(place, 16), int(ballot, 16))
    except ValueError:
        return None


def source_prefix(operation_id: str) -> str:
    """Returns the start of a delivery's operation id, which all deliveries of its source and handler share."""
    return operation_id[: len(EVENT_ID_PREFIX) + 1 + 2 * SOURCE_BYTES]


def offset_in(replica: Replica, state: EntryKey, places: bytes, source: bytes, life: int) -> tuple[int | None, bool]:
    """Returns the number of the last event that a projection has applied from one actor, and whether it is certain.

    An offset is certain if it is embedded in the state, or if no offset was ever moved out of the state. Otherwise it
    is read from a separate entry, and other nodes may have a newer version of that entry. The offset is None if the
    source actor was recreated, and the projection has applied events of a generation after `life`.

    Args:
        state: the entry of the projection's state.
        places: the offsets that are embedded in its value.
        source: a hash of the followed actor and the receiving action.
    """
    if at := _find(places, source):
        _, noted, place, _ = _NOTE.unpack_from(places, at)
        return (place if noted == life else None if noted > life else 0), True
    if not (places and _HEAD.unpack_from(places)[1]):
        return 0, True
    entry = replica.read(offset_key(state, places, source, life))
    value = None if entry is None else entry.value()
    return (value if isinstance(value, int) else 0), False


def offset_key(state: EntryKey, places: bytes, source: bytes, life: int) -> EntryKey:
    """Returns the key of the entry that holds one offset of a projection, once it has been moved out of the state."""
    own, _ = _HEAD.unpack_from(places)
    return EntryKey(state.system, f"{state.key}{PLACES_MARK}{own:x}.{source.hex()}.{life:x}", PLACE_TYPE)


def generation_of(places: bytes) -> int:
    """Returns the generation of a projection's encoded offsets. It changes when the projection's state is deleted.

    Returns 0 if the projection has no offsets yet.
    """
    return int(_HEAD.unpack_from(places)[0]) if places else 0


def with_generation_after(places: bytes, earlier: int) -> bytes:
    """Returns the encoded offsets `places` with their generation raised above `earlier`, if it is not already."""
    life, left_out = _HEAD.unpack_from(places)
    return _HEAD.pack(max(life, earlier + 1), left_out) + places[_HEAD.size :]


def all_offsets(replica: Replica, state: EntryKey, places: bytes) -> dict[tuple[bytes, int], int]:
    """Returns all offsets of a projection, both embedded in its state (`places`) and in separate entries.

    Each key is a pair: the hash of the source actor and the handler, and the generation of that actor's history.

    Complexity: O(offsets of this projection).
    """
    found: dict[tuple[bytes, int], int] = {}
    prefix = f"{state.key}{PLACES_MARK}{generation_of(places):x}."
    for key in replica.companions(EntryKey(state.system, prefix, PLACE_TYPE)) if places else ():
        entry = replica.peek(key)
        if entry is not None and isinstance(place := entry.value(), int):
            with suppress(ValueError):  # a malformed key from a peer
                found[moved_offset_id(key)] = place
    found.update(embedded_offsets(places))
    return found


def embedded_offsets(places: bytes) -> dict[tuple[bytes, int], int]:
    """Returns the offsets that are embedded in a projection's state, with the keys of `all_offsets`."""
    return {(name, life): offset for name, life, offset, _ in _NOTE.iter_unpack(places[_HEAD.size :])}


def moved_offset_id(key: EntryKey) -> tuple[bytes, int]:
    """Returns which offset the entry with this `offset_key` holds, as a key of `all_offsets`."""
    _, source, life = key.key.rpartition(PLACES_MARK)[2].split(".")
    return bytes.fromhex(source), int(life, 16)


def with_delivery(places: bytes, delivery: EventDelivery, *, life: int) -> bytes:
    """Returns the offsets that are embedded in a projection's state, after it has applied one more event.

    Args:
        places: the embedded offsets; empty if there are none yet.
        life: the generation to use if there are no offsets yet. It must exceed that of any deleted earlier state.
    """
    at = _find(places, delivery.source)
    number = _NOTE.unpack_from(places, len(places) - _NOTE.size)[3] + 1 if places else 1
    others = places[:at] + places[at + _NOTE.size :] if at else places or _HEAD.pack(life, 0)
    return others + _NOTE.pack(delivery.source, delivery.life, delivery.place, number)


def _find(places: bytes, source: bytes) -> int:
    """Returns the byte position of a followed actor's record in a projection's encoded offsets; 0 if it has none."""
    at = places.find(source, _HEAD.size)
    while at > 0 and (at - _HEAD.size) % _NOTE.size:
        at = places.find(source, at + 1)
    return max(at, 0)


class OffsetProgress:
    """One activation's progress in moving a projection's offsets from its state to entries of their own.

    An embedded offset is called a *note*. Notes are numbered in the order of their latest update. Each write copies
    the next notes without waiting for the earlier copies, because many writes may share a round trip to the voters.

    Attributes:
        life: the generation of the offsets.
        confirmed: notes up to this number are in a value that a majority has confirmed.
        copied: notes up to this number have been written to entries of their own.
        secured: notes up to this number are in entries of their own at a majority.
        latest: the note numbers that the activation's latest write covers.
    """

    __slots__ = ("_previous", "confirmed", "copied", "latest", "life", "secured")

    def __init__(self, life: int) -> None:
        self.life = life
        self.confirmed = self.copied = self.secured = 0
        self.latest = self._previous = UnconfirmedOffsets(self, 0, 0, 0)

    def step(self, state: EntryKey, places: bytes) -> tuple[bytes, Sequence[Part]]:
        """Prepares the next write of a projection's state, moving out the oldest offsets if too many are embedded.

        Returns the offsets that stay embedded, and the changes that copy offsets to entries of their own.
        """
        (last,) = [number for *_, number in _NOTE.iter_unpack(places[-_NOTE.size :])]
        parts: list[Part] = []
        copied_before = self.copied
        if len(places) > _HEAD.size + INSIDE_MAX * _NOTE.size:
            places = self._without_secured(places)
            for source, life, offset, number in self._oldest(places):
                parts.append((offset_key(state, places, source, life), [Operation("set", (offset,))]))
                self.copied = number
        self._previous, self.latest = self.latest, UnconfirmedOffsets(self, last, copied_before, self.copied)
        return places, parts

    def undo_step(self) -> None:
        """Forgets the write that `step` prepared, because it was refused."""
        self.latest = self._previous

    def _without_secured(self, places: bytes) -> bytes:
        """Drops from a projection's embedded offsets each offset whose separate entry has reached a majority."""
        life, left_out = _HEAD.unpack_from(places)
        at = _HEAD.size
        while at < len(places) and (number := _NOTE.unpack_from(places, at)[3]) <= self.secured:
            at, left_out = at + _NOTE.size, number
        return _HEAD.pack(life, left_out) + places[at:]

    def _oldest(self, places: bytes) -> Iterator[tuple[bytes, int, int, int]]:
        """Yields the offsets to copy out of the state next, least recently updated first.

        It stops at the first offset that no majority has confirmed yet.
        """
        positions = range(_HEAD.size, len(places) - INSIDE_MAX // 2 * _NOTE.size, _NOTE.size)
        first = bisect_right(positions, self.copied, key=lambda at: _NOTE.unpack_from(places, at)[3])
        for at in positions[first : first + MOVED_AT_ONCE]:
            note = _NOTE.unpack_from(places, at)
            if note[3] > self.confirmed:
                return
            yield note


class UnconfirmedOffsets(NamedTuple):
    """The projection offsets that one write embeds or copies. They count as confirmed once a majority has the write.

    Attributes:
        progress: the progress of the activation that wrote.
        last: the number of the latest offset update in the write. A projection numbers all updates of its offsets.
        copied_before, copied: the write copied the offsets after the first of these numbers and up to the second to
            entries of their own.
    """

    progress: OffsetProgress
    last: int
    copied_before: int
    copied: int

    def confirm(self) -> None:
        """Records that a majority has confirmed the write. That says nothing about the copies of earlier writes."""
        progress = self.progress
        progress.confirmed = max(progress.confirmed, self.last)
        if self.copied_before <= progress.secured:
            progress.secured = max(progress.secured, self.copied)
            progress.copied = max(progress.copied, progress.secured)
        else:  # an earlier copy may be lost, so write it again
            progress.copied = progress.secured
