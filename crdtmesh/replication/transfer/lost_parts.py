"""Lost parts of entries: told from removed ones when a shard comes from a replica that has forgotten no news.

A removal is an event, and an entry is the result of the events that touched it. So two replicas that have applied the
same events of an entry hold the same. Where one of them lacks an element that is live at the other, no event has
removed it: a fault of the program, a memory or a disk has lost it. It stays where it is, and comes back where it is
missing:

    events 1 and 2 of a basket are applied at both      a: {milk: 1, eggs: 2}     b: {milk: 1}
    whichever of them hands its shard over              eggs stay at a            eggs come back at b

This can be told as long as the sender's index has all events that the receiver lacks, as in each audit. A replica that
lacks forgotten events takes all elements that are missing at the sender for removed ones, as it can't tell.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.events import AnyType, EntryState
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.unknown_types import canonical


class Compared(NamedTuple):
    """The entries of a peer, compared with those of this replica.

    Attributes:
        states: entries to be joined, which lack only elements that an event has removed.
        whole: entries of which a part was lost here, with that part; no join would bring it back.
    """

    states: tuple[EntryState, ...]
    whole: tuple[EntryState, ...]


def are_told(shard: Shard, low: CausalContext) -> bool:
    """Whether lost parts can be told from removed ones: no event that a sender has forgotten, below L, is news here."""
    return low.issubset(shard.applied)


def compare(shard: Shard, applied: CausalContext, states: Iterable[EntryState]) -> Compared:
    """Compares entries of a replica that has forgotten no event which is news here. Complexity: O(entries).

    Args:
        shard: as it is before they are joined.
        applied: E of the other replica.
        states: its entries; their contexts have all of their dots that are news here.
    """
    news = applied.difference(shard.applied)
    is_ahead = _ahead_of(shard, applied)
    joined: list[EntryState] = []
    whole: list[EntryState] = []
    for state in states:
        if not state.context.isdisjoint(news):
            joined.append(state)  # one of these events may have removed the elements that are missing there
            continue
        data_type, theirs = state.data_type, state.store
        entry = shard.entries.find(state.name)
        ours = data_type.bottom() if entry is None else entry.store
        if is_ahead is None or (entry is not None and entry.number in is_ahead):
            theirs = data_type.restrict(theirs, lambda dot: dot not in shard.known)  # may have been removed here
        both = state._replace(store=united(data_type, ours, theirs, shard.table))
        joined.append(both)
        known = data_type.restrict(both.store, lambda dot: dot in shard.known)
        if canonical(data_type, known, shard.table) != canonical(data_type, ours, shard.table):
            whole.append(both)
    return Compared(tuple(joined), tuple(whole))


def _ahead_of(shard: Shard, applied: CausalContext) -> set[int] | None:
    """The numbers of the entries that events touched which another replica lacks; None if they are forgotten."""
    if not shard.low.issubset(applied):
        return None
    runs = shard.applied.difference(applied).intervals()
    return {number for first, last in runs for _, _, number in shard.owners_within(first, last)}


def united(data_type: AnyType, ours: Any, theirs: Any, table: ReplicaTable) -> Any:
    """A new store with all elements that are live in either one, the same on both sides.

    Where an element is live in both and differs, as after a changed byte or one event with two contents, the greater
    one is taken.
    """
    held, others = frozenset(data_type.dots(ours)), frozenset(data_type.dots(theirs))
    shared = held & others

    def content(store: Any) -> bytes:
        return canonical(data_type, data_type.restrict(store, shared.__contains__), table)

    if shared and content(ours) < content(theirs):
        ours, theirs, held = theirs, ours, others
    rest = data_type.restrict(theirs, lambda dot: dot not in held)
    if data_type.is_bottom(rest):
        return data_type.copy(ours)
    return data_type.join(ours, CausalContext(table, held), rest, CausalContext(table, data_type.dots(rest)))
