"""Reads an actor's events after a sequence number, both archived events and those still embedded in its state.

    place = 0
    while page := events_after(replica, key, place, most=256).events:
        for place, event in page:
            ...

Events are read from the node's own replica. Events up to `settled` are final, and the same on all nodes. Later events
exist only in the state's value, and are final once a majority has confirmed that value under its ballot
(`Engine.confirm`). A reader that uses them earlier may later find a different event at the same sequence number.

When another node archives events, the state's new value may reach this node before the archived events do. The page
then ends before the gap, with `is_behind` set. Read again after the next change of the state or of its companion
entries.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.registers.register_lww import RegisterStore
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.blocks import (
    BLOCK,
    PARTS,
    beginnings_key,
    block_key,
    entries_of_block,
    numbered,
    open_key,
    part_key,
    part_of,
    truncated_entries,
    truncation_changes,
    unpacked,
)
from crdtmesh.runtime.state.history.events import Event, decoded
from crdtmesh.runtime.state.history.tail import NO_EVENTS, PART, Tail

# A page of an actor's events ends once its payloads exceed this size, so that reading large events holds up the node
# only briefly.
PAGE_BYTES_MAX: Final = 2 * 1024 * 1024


class EventsLost(NamedTuple):
    """Notice that an actor's events are about to be deleted, so projections that have not read them will miss them.

    Attributes:
        state: the entry of their actor's state.
        last: the sequence number of the last of them.
        is_deleted: the actor is being deleted.
    """

    state: EntryKey
    last: int
    is_deleted: bool = False


class Page(NamedTuple):
    """One page of an actor's history: consecutive events, and the bounds of the whole history.

    Attributes:
        events: (sequence number, event) pairs.
        life: the history's generation. It changes if the actor is deleted and recreated.
        begin: events up to this sequence number have expired and were truncated; 0 for none.
        last: the sequence number of the latest event in this node's copy of the state.
        settled: events up to this sequence number are final.
        is_behind: the next event has not reached this node yet.
    """

    events: list[tuple[int, Event]]
    life: int
    begin: int
    last: int
    settled: int
    is_behind: bool


def tail_in(replica: Replica, state: EntryKey) -> Tail:
    """Returns an actor's latest events, which are embedded in its state; NO_EVENTS if it has no history."""
    entry = replica.written(state)
    store: RegisterStore | None = None if entry is None else entry.store
    return NO_EVENTS if store is None else opaque.lineage_in(store).events


def events_after(replica: Replica, state: EntryKey, after: int, *, most: int = BLOCK) -> Page:
    """Returns a page of the events that follow a sequence number.

    Args:
        state: the entry of the actor's state.
        after: the sequence number of the last event that the reader has; 0 for none.
        most: the page ends once it has this many events. It may have up to `PART` - 1 more.

    Complexity: O(BLOCK + events), independent of `after`.
    """
    tail = tail_in(replica, state)
    place = max(after, tail.begin)
    found: list[tuple[int, Event]] = []
    size_bytes, is_behind = 0, False
    while place < tail.last and len(found) < most and size_bytes < PAGE_BYTES_MAX and not is_behind:
        events = _read_after(replica, state, tail, place, most - len(found))
        is_behind = not events
        found += list(enumerate(events, place + 1))
        place += len(events)
        size_bytes += sum([len(event.payload) for event in events])
    return Page(found, tail.life, tail.begin, tail.last, tail.first - 1, is_behind)


def base_snapshot_of(replica: Replica, state: EntryKey, page: Page) -> tuple[str, bytes] | None:
    """Returns the actor's state before its oldest remaining event, as (type URL, bytes); None if none is stored."""
    match numbered(replica.read(beginnings_key(state, page.life))).get(page.begin):
        case (str(type_url), bytes(data)):
            return type_url, data
    return None


def entries_of(replica: Replica, state: EntryKey) -> list[EntryKey]:
    """Returns the keys of all entries that hold an actor's archived events or the snapshots of its history."""
    tail = tail_in(replica, state)
    keys = truncated_entries(replica, state, tail.life, tail.begin)
    for number in range(tail.begin // BLOCK, tail.last // BLOCK + 1):
        keys += entries_of_block(replica, state, tail.life, number)
    keys += open_key(state, tail.life), beginnings_key(state, tail.life)
    return [key for key in keys if tail.last and replica.read(key) is not None]


def has_events_before(replica: Replica, state: EntryKey, at_ms: int) -> bool:
    """Whether a history has events older than `at_ms`, or expired events whose entries have yet to be removed.

    Complexity: reads O(1) blocks of events.
    """
    view = replica.peek(state)
    tail = NO_EVENTS if view is None else opaque.lineage_in(view.store).events
    if not tail.last:
        return False
    oldest = _read_after(replica, state, tail, tail.begin, 1)
    return bool(oldest and oldest[0].at_ms < at_ms) or bool(truncation_changes(replica, state, tail.life, tail.begin))


def last_event_before(replica: Replica, state: EntryKey, at_ms: int) -> int:
    """Returns the sequence number of an actor's last event before `at_ms`, by binary search.

    If there is no such event, returns the number up to which the history was truncated.

    Complexity: O(log(events)) blocks; O(1) if all events or no events are before the time.
    """
    tail = tail_in(replica, state)
    first, last = tail.begin, tail.last
    ends = iter((last - 1, first))
    while first < last:
        middle = next(ends, (first + last) // 2)
        found = _read_after(replica, state, tail, middle, 1)
        # An event that has not arrived at this node may be recent, so it must not count as expired.
        if not found or found[0].at_ms >= at_ms:
            last = middle
        else:
            first = middle + 1
    return last


def _read_after(replica: Replica, state: EntryKey, tail: Tail, place: int, most: int) -> list[Event]:
    """Returns the next events after sequence number `place`. They come from one block, or from the state (`tail`).

    Returns none if this node lacks them. An unfinished block is read `PART` events at a time, so a few more than `most`
    may be returned.
    """
    if place >= tail.first - 1:
        return decoded(b"".join(tail.parts))[place - tail.first + 1 :][:most]
    entry = replica.peek(block_key(state, tail.life, place // BLOCK))
    if entry is not None and (events := unpacked(entry.value(), BLOCK - place % BLOCK, most)):
        return events
    parts = numbered(replica.read(open_key(state, tail.life)))
    found: list[Event] = []
    for number in range(place // PART, (place // BLOCK + 1) * PARTS):
        if len(found) >= most or (found and number not in parts):
            break
        own = None if number in parts else replica.peek(part_key(state, tail.life, number))
        events = decoded(part_of(parts.get(number) if own is None else own.value()))
        # A part normally has `PART` events. Its first events are missing if they expired before it was archived. Its
        # last event is never missing, so count from the end.
        wanted = min(PART, (number + 1) * PART - place)
        if len(events) < wanted:
            break
        found += events[-wanted:]
    return found
