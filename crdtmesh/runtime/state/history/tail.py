"""Tail: an actor's latest events, which are embedded in the value of its state.

An event therefore takes effect if and only if its write does, and an activation that adopts a value also adopts its
events. Two different events with the same sequence number can never both take effect.

Events are grouped in parts that end at multiples of PART, so that a part can be archived or dropped without decoding.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple

from crdtmesh.runtime.state.history.events import Event, decoded

PART: Final = 16
"""The number of events in a *part*, the unit in which events move from an actor's state to the archive.

Smaller parts would need more archive writes. Larger parts would enlarge every write of the state, because it repeats
all events that are not archived yet. With 64 events per part, that added 2 kB to each write.
"""

_HEAD: Final = Struct(">QQQ")
_LENGTH: Final = Struct(">I")


class Tail(NamedTuple):
    """An actor's latest events, which are embedded in its state until they are archived in parts of `PART` events.

    Attributes:
        life: the history's generation. It increases if the actor is deleted and recreated.
        begin: events up to this sequence number were truncated; 0 for none.
        last: the sequence number of the latest event. The first event has number 1.
        parts: the latest events, encoded in groups that end at multiples of `PART`.
        latest: the latest event, if it is known. The next event omits the fields that it shares with this one, which
            typically shrinks the encoded events to a third.
    """

    life: int = 0
    begin: int = 0
    last: int = 0
    parts: tuple[bytes, ...] = ()
    latest: Event | None = None

    @property
    def first(self) -> int:
        """The sequence number of the first event in `parts`; `last + 1` if there are no parts."""
        aligned = (-(-self.last // PART) - len(self.parts)) * PART
        return max(aligned, self.begin) + 1 if self.parts else self.last + 1

    @property
    def size_bytes(self) -> int:
        """The size of the encoded events."""
        return sum(map(len, self.parts))

    def followed_by(self, events: Sequence[Event]) -> Tail:
        """Returns a copy with these events appended."""
        life, begin, last, parts, latest = self
        for event in events:
            if last % PART and parts:
                parts = (*parts[:-1], parts[-1] + event.encoded(latest))
            else:
                parts = (*parts, event.encoded())
            last, latest = last + 1, event
        return Tail(life, begin, last, parts, latest)

    def full_parts(self, up_to: int) -> list[tuple[int, bytes]]:
        """Returns each full group of `PART` events up to a sequence number, as (part number from 0, encoded events)."""
        first = (self.first - 1) // PART
        count = min(up_to, self.last) // PART - first
        return list(enumerate(self.parts[:count], first)) if count > 0 else []

    def without(self, up_to: int) -> Tail:
        """Returns a copy without the full groups of `PART` events up to number `up_to`, once they are archived."""
        count = len(self.full_parts(up_to))
        return self._replace(parts=self.parts[count:]) if count else self

    def beginning_at(self, place: int) -> Tail:
        """Returns a copy without the events up to and including sequence number `place`."""
        tail = self.without(place)
        behind = place - tail.first + 1
        parts = tail.parts
        if behind > 0 and parts:  # `place` is within the first group of events
            events = decoded(parts[0])[behind:]
            parts = (*Tail().followed_by(events).parts, *parts[1:]) if events else parts[1:]
        return Tail(tail.life, place, tail.last, parts)

    def encoded(self) -> bytes:
        """Returns the stored form."""
        stored = _HEAD.pack(self.life, self.begin, self.last)
        for part in self.parts:
            stored += _LENGTH.pack(len(part)) + part
        return stored


NO_EVENTS: Final = Tail()
"""The latest events (`Tail`) of an actor that has no history, or no events yet."""


def tail_of(stored: object) -> Tail:
    """Parses the latest events that are embedded in an actor's state. Returns NO_EVENTS if the data is malformed."""
    if not isinstance(stored, bytes) or len(stored) < _HEAD.size:
        return NO_EVENTS
    life, begin, last = _HEAD.unpack_from(stored)
    parts: list[bytes] = []
    place = _HEAD.size
    while place + _LENGTH.size <= len(stored):
        (length,) = _LENGTH.unpack_from(stored, place)
        place += _LENGTH.size
        parts.append(stored[place : place + length])
        place += length
    return Tail(life, begin, last, tuple(parts)) if parts or not last % PART or last == begin else NO_EVENTS
