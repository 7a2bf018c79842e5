"""Reading: finds the events of an actor behind a place, wherever they lie.

    place = 0
    while page := events_after(replica, key, place, most=256).events:
        for place, event in page:
            ...

Read this way, events come from the node's own copy. Events up to `settled` are the same on all nodes and for ever.
Those behind it are in the value of the state alone: they count once a majority has confirmed that value
(`Engine.confirm`, under the ballot that it shows). A follower that takes them before that may see another event at the
same place later.

A part that another node has moved may arrive behind the value that lacks it. Then the page ends before the gap, and
`is_behind` says so: the rest can be read after the next change of the state, or of the entries kept beside it.
"""

from typing import NamedTuple

from crdtmesh.crdts.registers.register_lww import RegisterStore
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.blocks import (
    BLOCK,
    PARTS,
    beginnings_key,
    block_key,
    clearing,
    numbered,
    open_key,
    part_of,
    unpacked,
)
from crdtmesh.runtime.state.history.events import Event, decoded
from crdtmesh.runtime.state.history.tail import NO_EVENTS, PART, Tail


class Page(NamedTuple):
    """Some events of an actor.

    Attributes:
        events: with their places, which follow each other.
        life: names the history: that of an actor which was deleted and called again is another one, and begins anew.
        begin: events up to this place were cut, for their age; 0 for none.
        last: the place of the latest event that the state knows of.
        settled: events up to this place are the same everywhere, and stay so.
        is_behind: this node lacks the event that comes next.
    """

    events: list[tuple[int, Event]]
    life: int
    begin: int
    last: int
    settled: int
    is_behind: bool


def tail_in(replica: Replica, state: EntryKey) -> Tail:
    """The tail of the history in the value of a state; NO_EVENTS where there is none."""
    entry = replica.written(state)
    store: RegisterStore | None = None if entry is None else entry.store
    return NO_EVENTS if store is None else opaque.lineage_in(store).events


def events_after(replica: Replica, state: EntryKey, after: int, *, most: int = BLOCK) -> Page:
    """The events of an actor behind a place.

    Args:
        state: the entry of the actor's state.
        after: the place of the last event that is known; 0 for none.
        most: at most so many.

    Complexity: O(BLOCK + events), wherever the place is.
    """
    tail = tail_in(replica, state)
    place = max(after, tail.begin)
    found: list[tuple[int, Event]] = []
    while place < tail.last and len(found) < most:
        events = _behind(replica, state, tail, place, most - len(found))
        if not events:
            break
        found += list(enumerate(events, place + 1))
        place += len(events)
    settled = tail.first - 1
    is_behind = place < tail.last and len(found) < most
    return Page(found, tail.life, tail.begin, tail.last, settled, is_behind)


def beginning_of(replica: Replica, state: EntryKey, page: Page) -> tuple[str, bytes] | None:
    """The state behind the events that were cut, as the parts of an Any; None where none were, or nobody keeps it."""
    match numbered(replica.read(beginnings_key(state, page.life))).get(page.begin):
        case (str(type_url), bytes(data)):
            return type_url, data
    return None


def entries_of(replica: Replica, state: EntryKey) -> list[EntryKey]:
    """All that is kept of an actor's events beside its state."""
    tail = tail_in(replica, state)
    blocks = [block_key(state, tail.life, number) for number in range(tail.begin // BLOCK, tail.last // BLOCK + 1)]
    keys = [*blocks, open_key(state, tail.life), beginnings_key(state, tail.life)]
    return [key for key in keys if tail.last and replica.read(key) is not None]


def has_events_before(replica: Replica, state: EntryKey, at_ms: int) -> bool:
    """Whether something is kept of events before a time, or of those that were cut. Complexity: O(1) blocks."""
    view = replica.peek(state)
    tail = NO_EVENTS if view is None else opaque.lineage_in(view.store).events
    if not tail.last:
        return False
    oldest = _behind(replica, state, tail, tail.begin, 1)
    return bool(oldest and oldest[0].at_ms < at_ms) or bool(clearing(replica, state, tail.life, tail.begin))


def place_before(replica: Replica, state: EntryKey, at_ms: int) -> int:
    """The place of the last event before a time.

    Complexity: O(log(events)) blocks; O(1) where all events are before it, or none is.
    """
    tail = tail_in(replica, state)
    first, last = tail.begin, tail.last
    ends = iter((last - 1, first))
    while first < last:
        middle = next(ends, (first + last) // 2)
        found = _behind(replica, state, tail, middle, 1)
        if found and found[0].at_ms >= at_ms:
            last = middle
        else:
            first = middle + 1
    return last


def _behind(replica: Replica, state: EntryKey, tail: Tail, place: int, most: int) -> list[Event]:
    """The events behind a place that lie together, at most so many; none where they are missing here."""
    if place >= tail.first - 1:
        return decoded(b"".join(tail.parts))[place - tail.first + 1 :][:most]
    entry = replica.peek(block_key(state, tail.life, place // BLOCK))
    if entry is not None and (events := unpacked(entry.value(), BLOCK - place % BLOCK, most)):
        return events
    parts = numbered(replica.read(open_key(state, tail.life)))
    found: list[Event] = []
    for number in range(place // PART, (place // BLOCK + 1) * PARTS):
        if number not in parts or len(found) >= most:
            break
        events = decoded(part_of(parts[number]))
        # A part, or a block, from which some were cut before has its last ones.
        found += events if found else events[place - (number + 1) * PART + len(events) :]
    return found
