"""Archiving: moves an actor's older events out of its state, into separate entries (`blocks`).

1. An event is written in the same value as the state that its turn produced.
2. Only events that a majority has confirmed are archived. Otherwise:

       A writes event 7 during a partition and archives it. B continues without A and has a different event 7.

3. An event leaves the value in the replication event that archives it, so every node has it in one of the two places.

Events are archived in *parts* of `PART` consecutive events. Archiving needs no separate write, because a later write of
the state also stores the full parts. Archiving a part twice is harmless, because parts have fixed sequence numbers.

Retention works in the same way. The write that truncates a history also stores the *base snapshot*, the state at the
truncation point. The truncated events are removed only after a majority has confirmed that write, because another
activation might not build on it. Archiving omits truncated events permanently. A write therefore archives before it
truncates, and nothing is archived while a truncation is unconfirmed.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.history.blocks import archive_changes, beginnings_key, open_key, truncation_changes
from crdtmesh.runtime.state.history.reading import events_after, last_event_before, tail_in
from crdtmesh.runtime.state.history.recording import BaseSnapshot
from crdtmesh.runtime.state.history.tail import PART, Tail

# How often a history is checked for expired events during one retention period. The resulting interval is clamped to
# the two bounds below.
CHECKS_PER_RETENTION: Final = 64
CHECK_MS_MIN: Final = 1_000
CHECK_MS_MAX: Final = 3_600_000

# The most expired events that are truncated at once. The host replays them into a snapshot of the state, which blocks
# the actor's other calls for about 50 ms.
FOLDED_MAX: Final = 4_096

# An actor's latest events are embedded in its state. If they exceed this size, its turns run one at a time. Pipelined
# turns could add another 2 MiB of events, and the state's value might then exceed its limit of 3 MiB.
LARGE_TAIL_BYTES: Final = 128 * 1024


def check_interval_ms(history_ms: int) -> int:
    """Returns the time between two checks for expired events."""
    return min(max(history_ms // CHECKS_PER_RETENTION, CHECK_MS_MIN), CHECK_MS_MAX)


class ArchiveProgress:
    """One activation's progress in moving its actor's events out of the state's value, and in deleting expired events.

    Attributes:
        life: the history's generation, which changes if the actor is deleted and recreated.
        confirmed: events up to this sequence number are in a value that a majority has confirmed.
        latest: what the activation's latest write contains.
        beginning: the base snapshot (the state at the truncation point) that the next write stores.
        cut: the next write truncates the history up to this sequence number.
        begun: a majority has confirmed the truncation up to this sequence number.
        check_ns: the monotonic time of the next check for expired events.
        unfolded: the host must replay the events up to this sequence number to compute a base snapshot; 0 for none.
        is_large: the events embedded in the latest write exceed LARGE_TAIL_BYTES.
    """

    __slots__ = (
        "_cleared",
        "_previous",
        "_requested",
        "beginning",
        "begun",
        "check_ns",
        "confirmed",
        "cut",
        "is_large",
        "latest",
        "life",
        "unfolded",
    )

    def __init__(self, life: int) -> None:
        self.life = life
        self.latest = self._previous = UnconfirmedEvents(self, 0, 0)
        self.beginning: BaseSnapshot | None = None
        self.confirmed = self.cut = self.begun = self.unfolded = self.check_ns = 0
        self.is_large = False
        # The archived events and snapshots before this sequence number have been removed from their entries.
        self._cleared = 0
        # The highest sequence number for which the host was asked for a base snapshot.
        self._requested = 0

    def step(self, replica: Replica, state: EntryKey, tail: Tail) -> tuple[Tail, list[Part]]:
        """Prepares the next write of an actor's state, which also archives confirmed events and truncates expired ones.

        Returns the events that stay embedded in the state, and the changes to the entries that hold archived events.

        Complexity: O(1) for most writes. Events are moved out PART at a time, and compressed BLOCK at a time.
        """
        companions: list[Part] = []
        if self.beginning is not None:
            place, type_url, data = self.beginning
            self.beginning, self.cut = None, place
            companions.append((beginnings_key(state, tail.life), [Operation("put", (str(place), [type_url, data]))]))
        if not companions and tail.begin <= self.begun and (len(tail.parts) > 1 or not tail.last % PART):
            parts = tail.full_parts(self.confirmed)
            if parts:
                entry = replica.read(open_key(state, tail.life))
                companions += archive_changes(state, tail, entry, parts)
                tail = tail.without(self.confirmed)
        if self.cut > tail.begin:
            tail = tail.beginning_at(self.cut)
        if not companions and self.begun > self._cleared:
            companions = truncation_changes(replica, state, tail.life, self.begun)
            self._cleared = self._cleared if companions else self.begun
        self._previous, self.latest = self.latest, UnconfirmedEvents(self, tail.last, tail.begin)
        self.is_large = tail.size_bytes > LARGE_TAIL_BYTES
        return tail, companions

    def undo_step(self) -> None:
        """Forgets the write that `step` prepared, because it was refused.

        If that write was to truncate the history, the next check for expired events schedules the truncation again.
        """
        self.latest, self.cut = self._previous, 0

    def accepts(self, base: BaseSnapshot, tail: Tail) -> bool:
        """Whether a snapshot that the host has computed may replace the oldest events of the history.

        The snapshot must have been requested for this history, and its events must not be truncated yet. While the
        request waits in the actor's mailbox, the actor may be deleted and recreated, or an earlier request may truncate
        the same events. The host then computes the snapshot from the wrong events.
        """
        return tail.life == self.life and tail.begin < base.place <= self._requested

    def expire(self, replica: Replica, state: EntryKey, history_ms: int, *, is_folded: bool, now_ms: int) -> int:
        """Schedules the truncation of the oldest expired events. Returns the last one's sequence number; 0 if none.

        Args:
            history_ms: the retention time.
            is_folded: the state is built from the events, so the host first replays them into a snapshot.

        Complexity: reads O(log(events)) blocks of events, and up to about FOLDED_MAX expired events.
        """
        begin, before_ms, place = tail_in(replica, state).begin, now_ms - history_ms, 0
        last = last_event_before(replica, state, before_ms)
        # The binary search above assumes ascending timestamps. If one event has a timestamp that is far too early, the
        # search would also expire the recent events before it, so each event is checked again.
        for number, event in events_after(replica, state, begin, most=min(last - begin, FOLDED_MAX)).events:
            if before_ms <= event.at_ms <= now_ms + history_ms:
                last = place
                break
            place = number
        if not place:
            return 0
        if place < last:
            self.check_ns = 0
        if is_folded:
            self.unfolded, self._requested = place, max(self._requested, place)
        else:
            self.cut = place
        return place


class UnconfirmedEvents(NamedTuple):
    """The history events embedded in one write of a state. They may be moved out once a majority has that write.

    Attributes:
        progress: the progress of the activation that wrote.
        last: the sequence number of the write's last event.
        begin: the sequence number up to which the write truncates the history.
    """

    progress: ArchiveProgress
    last: int
    begin: int

    def confirm(self) -> None:
        """Records that a majority has confirmed the write."""
        self.progress.confirmed = max(self.progress.confirmed, self.last)
        self.progress.begun = max(self.progress.begun, self.begin)
