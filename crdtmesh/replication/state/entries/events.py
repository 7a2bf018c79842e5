"""Replication events: the deltas of one update, identified by a dot range.

Every primitive mutation takes its own dot, so the dots of one update are a contiguous range of one replica id. An event
is logged, sent, applied and repaired atomically. It changes one key, or several keys of one shard.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Any, NamedTuple

from crdtmesh.crdts.core.base import DataType, Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot

# Each data type has its own kind of store. Replication only passes stores between the methods of that type.
AnyType = DataType[Any]
AnyDelta = Delta[Any]


class EntryName(NamedTuple):
    """Identity of an entry within its shard."""

    key: str
    type_name: str


class KeyDelta(NamedTuple):
    """The delta of an event for one key."""

    name: EntryName
    data_type: AnyType
    delta: AnyDelta


class Event(NamedTuple):
    """The deltas of the dots `first` to `last` of one replica id. They are applied atomically.

    A multi-key event owns every dot in the range. A single-key event owns only the dots that are also in its delta's
    context, because it may be several updates of that key that were merged for sending (`push.outbox.coalesce`). The
    dots in between then belong to other keys.
    """

    first: Dot
    last: Dot
    parts: tuple[KeyDelta, ...]

    @property
    def dots(self) -> CausalContext:
        """The dots that this event owns. They count as applied once the event is applied."""
        covered = self.parts[0].delta.context
        run = CausalContext.of_bounds(covered.table, [self.first, self.last + 1])
        return run if len(self.parts) > 1 else run.intersection(covered)


class EntryState(NamedTuple):
    """The part of an entry that a repair sends: whatever the receiver has not applied yet.

    It can be joined on its own.

    Attributes:
        name: identifies the entry.
        store: the part of the dot store whose dots the receiver has not applied.
        context: the entry's dots that the receiver has not applied. It may include further dots of the same entry.
        unapplied: the dots in `context` whose events the sender has not applied. It only knows that they are
            superseded.
    """

    name: EntryName
    data_type: AnyType
    store: Any
    context: CausalContext
    unapplied: CausalContext


class StaleOffer(Exception):
    """A shard transfer no longer fits this replica's state. `args[0]` says why."""


class Offered(NamedTuple):
    """The sets of dots that describe the sender's copy of the shard in a shard transfer.

    Attributes:
        known: the sender's causal context.
        applied: the dots of the events that the sender has applied.
        low: the dots that the sender has trimmed from its index, and so can no longer send in a repair.
        late: the dots of `known` that reached the receiver by another route after the two sides compared their entries.
    """

    known: CausalContext
    applied: CausalContext
    low: CausalContext
    late: CausalContext


def covers(context: CausalContext, first: Dot, last: Dot) -> bool:
    """Returns True if a context contains all dots `first..last` of one replica. Complexity: O(log intervals)."""
    bounds = context.bounds
    at = bisect_right(bounds, first)
    if at & 1 and bounds[at] > last:
        return True
    return context.base is not None and first in context and context.among([first, last + 1]) == [first, last + 1]


def combined_context(base: CausalContext, states: Sequence[EntryState]) -> CausalContext:
    """Returns the union of `base` and the contexts of entries that arrive together.

    All these entries can be joined under this one context. A dot of one entry is never live in another entry, so it
    removes nothing there.
    """
    covered = base.copy()
    for state in states:
        covered.update(state.context)
    return covered


def are_applied(states: Sequence[EntryState], applied: CausalContext) -> bool:
    """Returns True if all events in these states are already applied, as when several peers send the same repair."""
    return all(state.context.issubset(applied) for state in states)
