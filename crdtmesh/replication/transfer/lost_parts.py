"""Distinguishes lost elements from removed elements during a shard transfer, and restores the lost elements.

A removal is an event, and an entry is the result of the events that touched it. Two replicas that have applied the same
events of an entry must therefore hold the same state. If one replica lacks an element that is live on the other, no
event can have removed the element. It was lost to a bug or to faulty memory or storage. The element is kept, and
restored where it is missing:

    both have applied events 1 and 2 of a basket      a: {milk: 1, eggs: 2}     b: {milk: 1}
    whichever of them sends its shard                 a keeps the eggs          b gets the eggs back

This works only if the sender's dot-to-entry index still has all events that the receiver lacks, which is always true in
an audit. A receiver that lacks trimmed events cannot tell the cases apart, and treats every element that the sender
lacks as removed.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.entries.events import AnyType, EntryState
from crdtmesh.replication.state.entries.unknown_types import canonical
from crdtmesh.replication.state.shards.shard import Shard


class Compared(NamedTuple):
    """The result of comparing a peer's entries with the local entries.

    Attributes:
        states: the states to join. They include any elements that the peer has lost, so the join does not remove them.
        whole: complete states for the entries that have lost elements here. A join would not restore these elements,
            because their dots are already known.
    """

    states: tuple[EntryState, ...]
    whole: tuple[EntryState, ...]


def can_detect(shard: Shard, low: CausalContext) -> bool:
    """Returns True if a shard transfer can tell elements lost to corruption from elements that an event removed.

    That is so if this shard has applied all events in `low`. These are the old events for which the sender no longer
    knows the entries.
    """
    return low.issubset(shard.applied)


def compare(shard: Shard, applied: CausalContext, states: Iterable[EntryState], ahead: set[int] | None) -> Compared:
    """Finds the elements that either side of a shard transfer has lost rather than removed. Requires `can_detect`.

    Complexity: O(size of the entries).

    Args:
        shard: the local shard, before the join.
        applied: the events that the sender has applied.
        states: the sender's entries. Their contexts must include all their dots that are new here.
        ahead: the result of `ahead_of`.
    """
    news = applied.difference(shard.applied)
    joined: list[EntryState] = []
    whole: list[EntryState] = []
    for state in states:
        if not state.context.isdisjoint(news):
            joined.append(state)  # an event that is new here may have removed elements, so join normally
            continue
        data_type, theirs = state.data_type, state.store
        entry = shard.entries.find(state.name)
        ours = data_type.bottom() if entry is None else entry.store
        if ahead is None or (entry is not None and entry.number in ahead):
            # This replica has events of the entry that the sender lacks, and they may have removed elements. Take only
            # the sender's dots that are unknown here, so that removed elements do not come back.
            theirs = data_type.restrict(theirs, lambda dot: dot not in shard.known)
        both = state._replace(store=united(data_type, ours, theirs, shard.table))
        joined.append(both)
        known = data_type.restrict(both.store, lambda dot: dot in shard.known)
        if canonical(data_type, known, shard.table) != canonical(data_type, ours, shard.table):
            whole.append(both)
    return Compared(tuple(joined), tuple(whole))


def ahead_of(shard: Shard, applied: CausalContext) -> set[int] | None:
    """Returns the numbers of the entries changed by events that the peer lacks; None if some are no longer indexed."""
    if not shard.low.issubset(applied):
        return None
    runs = shard.applied.difference(applied).intervals()
    return {number for first, last in runs for _, _, number in shard.owners_within(first, last)}


def united(data_type: AnyType, ours: Any, theirs: Any, table: ReplicaTable) -> Any:
    """Returns the union of the live elements of two CRDT states (stores). Both replicas compute the same result.

    Both stores may have the same dot with different contents, for example after a flipped bit or a duplicated replica
    id. The parts with shared dots are then compared by their canonical encoding, and the greater part wins.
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
