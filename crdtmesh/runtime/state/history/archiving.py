"""Moving: takes events out of the value that brought them, into the entries beside it (`blocks`).

1. An event is written with the value that its turn leaves (`inside`).
2. Only events that a majority has confirmed are moved out (`confirmed`):

       A writes event 7 behind a cut, and puts it beside its state. B goes on without A, and has another event 7.

3. It leaves the value in the same event that puts it beside (`together`). So no node has one without the other.

No write is made for this alone: some later one takes full parts along. A part that is moved out twice is the same,
since parts have fixed places.

A history is cut likewise: the write that begins it later puts the state beside that the oldest events had led to. They
are removed once a majority has that write, as another activation may go on without it.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.history.blocks import beginnings_key, clearing, keeping, open_key
from crdtmesh.runtime.state.history.reading import place_before, tail_in
from crdtmesh.runtime.state.history.recording import BaseSnapshot
from crdtmesh.runtime.state.history.tail import PART, Tail

# How often an activation looks for events that are over: a part of the time for which they are kept, within bounds.
CHECKS_PER_RETENTION: Final = 64
CHECK_MS_MIN: Final = 1_000
CHECK_MS_MAX: Final = 3_600_000

# Events that are folded at once, while the actor's other calls wait: some 50 ms.
FOLDED_MAX: Final = 4_096


class ArchiveProgress:
    """How far the events of one activation, in one history, have got.

    Attributes:
        confirmed: events up to this place are in a value that a majority has confirmed.
        latest: the places that the latest write of the state shows.
        beginning: that the next write puts beside the state.
        cut: the history is to begin behind this place.
        begun: it does so at a majority.
        look_ms: wall-clock time at which events may be over.
        unfolded: a host is to fold the events up to this place; 0 for none.
    """

    __slots__ = ("_cleared", "beginning", "begun", "confirmed", "cut", "latest", "life", "look_ms", "unfolded")

    def __init__(self, life: int) -> None:
        self.life = life
        self.latest = UnconfirmedEvents(self, 0, 0)
        self.beginning: BaseSnapshot | None = None
        self.confirmed = self.cut = self.begun = self.unfolded = self.look_ms = 0
        # Nothing is left before this place.
        self._cleared = 0

    def step(self, replica: Replica, state: EntryKey, tail: Tail) -> tuple[Tail, list[Part]]:
        """The tail of events that the next write of a state holds, and that write's changes beside the state.

        Complexity: O(1) for most writes; one in PART moves a part, and one in BLOCK packs a block, in a millisecond.
        """
        beside: list[Part] = []
        if self.beginning is not None:
            place, type_url, data = self.beginning
            self.beginning, self.cut = None, place
            beside.append((beginnings_key(state, tail.life), [Operation("put", (str(place), [type_url, data]))]))
        if self.cut > tail.begin:
            tail = tail.beginning_at(self.cut)
        if len(tail.parts) > 1 or not tail.last % PART:
            parts = tail.full_parts(self.confirmed)
            if parts:
                beside += keeping(state, tail, replica.read(open_key(state, tail.life)), parts)
                tail = tail.without(self.confirmed)
        if not beside and self.begun > self._cleared:
            beside = clearing(replica, state, tail.life, self.begun)
            self._cleared = self._cleared if beside else self.begun
        self.latest = UnconfirmedEvents(self, tail.last, tail.begin)
        return tail, beside

    def look(self, replica: Replica, state: EntryKey, history_ms: int, *, is_folded: bool, wall_ms: int) -> None:
        """Notes which events are over, if it is time to look.

        Args:
            state: whose events they are.
            history_ms: for how long they are kept.
            is_folded: a host folds them first, since the state is made of them.

        Complexity: O(1) but for a few times while events are kept, then O(log(events)) blocks.
        """
        if wall_ms < self.look_ms:
            return
        self.look_ms = wall_ms + min(max(history_ms // CHECKS_PER_RETENTION, CHECK_MS_MIN), CHECK_MS_MAX)
        begin = tail_in(replica, state).begin
        place = place_before(replica, state, wall_ms - history_ms)
        if place > begin + FOLDED_MAX:
            place, self.look_ms = begin + FOLDED_MAX, 0
        if place <= begin:
            return
        if is_folded:
            self.unfolded = place
        else:
            self.cut = place


class UnconfirmedEvents(NamedTuple):
    """The places of events that are known once a majority has confirmed a write.

    Attributes:
        moving: of the activation that wrote.
        last: the place of the last event that the write knows of.
        begin: behind which the history begins.
    """

    moving: ArchiveProgress
    last: int
    begin: int

    def confirm(self) -> None:
        """A majority has confirmed the write."""
        self.moving.confirmed = max(self.moving.confirmed, self.last)
        self.moving.begun = max(self.moving.begun, self.begin)
