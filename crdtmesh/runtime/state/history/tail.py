"""Tail: the latest events of an actor, which ride in the value of its state.

So an event counts if the write counts that brought it, and another activation that goes on from the value goes on from
its events: no two of them ever give one place to different events that both count.

Events stand in parts that end at multiples of PART, so that one can be copied out, or left out, as it is.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple

from crdtmesh.runtime.state.history.events import Event, decoded

PART: Final = 16
"""Places of one part. Each write of the state carries the events that were not moved out yet, half a part and those
on its way to a majority: with 4 there would be more writes of further entries, with 64 each write took 2 kB more."""

_HEAD: Final = Struct(">QQQ")
_LENGTH: Final = Struct(">I")


class Tail(NamedTuple):
    """The end of an actor's history, as a value holds it.

    Attributes:
        life: names the history: one that begins anew, after its actor was deleted, has a greater number.
        begin: events up to this place were cut; 0 for none.
        last: the place of the latest event; the first one has place 1.
        parts: the latest events, encoded.
        latest: the latest event, if it is known. Most are like the one before them, and say only the fields that are
            their own: each write of the state carries a third of the bytes along.
    """

    life: int = 0
    begin: int = 0
    last: int = 0
    parts: tuple[bytes, ...] = ()
    latest: Event | None = None

    @property
    def first(self) -> int:
        """The place of the first event in `parts`; the one behind `last` when there is none."""
        aligned = (-(-self.last // PART) - len(self.parts)) * PART
        return max(aligned, self.begin) + 1 if self.parts else self.last + 1

    @property
    def size_bytes(self) -> int:
        """The size of the encoded events."""
        return sum(map(len, self.parts))

    def followed_by(self, events: Sequence[Event]) -> "Tail":
        """It with further events."""
        life, begin, last, parts, latest = self
        for event in events:
            if last % PART and parts:
                parts = (*parts[:-1], parts[-1] + event.encoded(latest))
            else:
                parts = (*parts, event.encoded())
            last, latest = last + 1, event
        return Tail(life, begin, last, parts, latest)

    def full_parts(self, up_to: int) -> list[tuple[int, bytes]]:
        """The parts whose places are all taken, up to a place: their numbers, from 0, and their events."""
        first = (self.first - 1) // PART
        count = min(up_to, self.last) // PART - first
        return list(enumerate(self.parts[:count], first)) if count > 0 else []

    def without(self, up_to: int) -> "Tail":
        """It without the full parts up to a place."""
        count = len(self.full_parts(up_to))
        return self._replace(parts=self.parts[count:]) if count else self

    def beginning_at(self, place: int) -> "Tail":
        """It without the events up to a place, which are cut."""
        tail = self.without(place)
        behind = place - tail.first + 1
        parts = tail.parts
        if behind > 0 and parts:  # the place is within the first part
            events = decoded(parts[0])[behind:]
            parts = (*Tail().followed_by(events).parts, *parts[1:]) if events else parts[1:]
        return Tail(tail.life, place, tail.last, parts)

    def encoded(self) -> bytes:
        """As it stands in the value."""
        kept = _HEAD.pack(self.life, self.begin, self.last)
        for part in self.parts:
            kept += _LENGTH.pack(len(part)) + part
        return kept


NO_EVENTS: Final = Tail()
"""Of an actor without a history, or whose history has not begun."""


def tail_of(kept: object) -> Tail:
    """The tail of these bytes; NO_EVENTS for anything else."""
    if not isinstance(kept, bytes) or len(kept) < _HEAD.size:
        return NO_EVENTS
    life, begin, last = _HEAD.unpack_from(kept)
    parts: list[bytes] = []
    place = _HEAD.size
    while place + _LENGTH.size <= len(kept):
        (length,) = _LENGTH.unpack_from(kept, place)
        place += _LENGTH.size
        parts.append(kept[place : place + length])
        place += length
    return Tail(life, begin, last, tuple(parts)) if parts or not last % PART or last == begin else NO_EVENTS
