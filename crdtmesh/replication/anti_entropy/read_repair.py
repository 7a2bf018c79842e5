"""Read repair: sends a peer specific entries outside anti-entropy rounds, for a quorum read or a resent write."""

from collections.abc import Collection, Sequence
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.expiry.expiry import expiry_key
from crdtmesh.replication.state.shards.index_walk import IndexWalk
from crdtmesh.replication.state.shards.shard import Shard

# Session number of a REPAIR that is sent for a quorum read or write. Unlike a repair by anti-entropy, it is no sign of
# lost pushes, so the receiver does not speed up its rounds.
NO_SESSION: Final = 0

# A read repair is not paced, so it sends at most this many entries, in about 10 ms. The others follow when the request
# is repeated, or by anti-entropy.
ENTRIES_MAX: Final = 256

# A read of a key prefix checks the name of every entry that a peer lacks. If the peer lacks more dot ranges than this
# in a shard, the read waits for anti-entropy instead.
PREFIX_RANGES_MAX: Final = 4_096

# Up to this many entries, a native search of the index for each of them is faster than one walk through it.
_SEARCHED_MAX: Final = 16


def entry_messages(
    shard: Shard, theirs: CausalContext, numbers: Sequence[int], *, options: ReplicationOptions, clock: int
) -> tuple[list[bytes], CausalContext]:
    """Builds the REPAIR messages that update a peer's copies of the given entries, or of the first `ENTRIES_MAX`.

    Entries that were changed atomically with them (by a multi-key event) are included.

    Returns:
        The messages, and the events of these entries that the peer lacks. There are no messages if it lacks none. There
        are also none if it is so far behind that it needs the whole shard (`Shard.reaches`).

    Complexity: O(events that the peer lacks in the whole shard).
    """
    events = events_of(shard, shard.applied.difference(theirs), numbers)
    if not events or not shard.reaches(theirs):
        return [], events
    if len(numbers) > ENTRIES_MAX:
        numbers = owners_of(shard, events)[:ENTRIES_MAX]
    dots = _tied_dots(shard, shard.known.difference(theirs), set(numbers))
    session = RepairSession(
        shard, theirs, NO_SESSION, chunk_bytes=options.repair_chunk_bytes, wants_back=False, only=numbers, events=dots
    )
    head = wire.header(wire.Kind.REPAIR, options.shards, shard.system)
    messages: list[bytes] = []
    while not session.is_done:
        body, _ = session.chunk(clock, may_wait=False)
        messages.append(head + body)
    return messages, events


def _tied_dots(shard: Shard, among: CausalContext, numbers: set[int]) -> CausalContext | None:
    """Returns the dots in `among` of these entries and of those changed atomically with them; None if they are many."""
    while len(numbers) <= _SEARCHED_MAX:
        dots = events_of(shard, among, numbers)
        spans = {span for first, last in dots.intervals() for span in shard.spans.within(first, last)}
        tied = {number for first, last in spans for _, _, number in shard.owners_within(first, last)}
        if tied <= numbers:
            return dots
        numbers |= tied
    return None


def can_repair(shard: Shard, name: tuple[str, str], theirs: CausalContext) -> bool:
    """Returns False if a peer is so far behind that a read of this entry or key prefix must wait for anti-entropy."""
    if not shard.reaches(theirs):
        return False
    if name[1]:
        return True
    return len(IndexWalk(shard, shard.applied.difference(theirs)).take(PREFIX_RANGES_MAX)) < PREFIX_RANGES_MAX


def events_of(shard: Shard, among: CausalContext, numbers: Collection[int]) -> CausalContext:
    """Returns the dots in `among` that belong to these entries. Complexity: O(indexed ranges in `among`)."""
    events = CausalContext(shard.table)
    wanted = frozenset(numbers)
    for first, last in shard.indexed(among).intervals():
        if len(wanted) > _SEARCHED_MAX:
            for low, high, number in shard.owners_within(first, last):
                if number in wanted:
                    events.add_run(low, high)
            continue
        base = first & ~N_MAX
        for number in wanted:
            for low, high, _ in shard.index.runs_of(number, first >> DOT_BITS, first & N_MAX, last & N_MAX):
                events.add_run(base | low, base | high)
    return events


def requested_entries(shard: Shard, name: tuple[str, str], missing: CausalContext) -> list[int]:
    """Returns the shard-local numbers of the entries that a quorum read requests.

    A read of one entry also requests the hidden entry that holds its expiry time. A read of a key prefix requests the
    entries under that prefix.

    Args:
        name: key and type name. If the type name is empty, the key is a prefix.
        missing: for a prefix, only entries that were changed by one of these events are returned.
    """
    if name[1]:
        found = (shard.entries.find(each) for each in (name, expiry_key(EntryKey(shard.system, *name))[1:]))
        return [entry.number for entry in found if entry is not None]
    entries = shard.entries
    return [
        number
        for number in owners_of(shard, missing)
        if entries.is_taken(number) and entries.name_of(number)[0].startswith(name[0])
    ]


def owners_of(shard: Shard, events: CausalContext) -> list[int]:
    """Returns the shard-local numbers of the entries that these events changed."""
    owners = (
        number for first, last in shard.indexed(events).intervals() for _, _, number in shard.owners_within(first, last)
    )
    return list(dict.fromkeys(owners))
