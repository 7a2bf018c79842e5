"""Events: the deltas of one update under a run of dots.

Every primitive mutation takes a dot of its own. The dots of one update are a contiguous run of one replica id. An event
is logged, sent, counted as applied and repaired as a whole. It changes one key, or several of one shard.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Any, NamedTuple

from crdtmesh.crdts.core.base import DataType, Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot

# Stores have a different shape in each data type; replication only carries them between methods of that type.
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
    """Dots of one replica, `first` to `last`, and their deltas. All or nothing.

    An event of several keys has all dots of the run. One of a single key has those that its context holds: it may be
    several updates of that key joined for the way (`push.coalesce`), and dots between them belong to other keys.
    """

    first: Dot
    last: Dot
    parts: tuple[KeyDelta, ...]

    @property
    def dots(self) -> CausalContext:
        """The dots that count as applied with it."""
        spoken = self.parts[0].delta.context
        run = CausalContext.of_bounds(spoken.table, [self.first, self.last + 1])
        return run if len(self.parts) > 1 else run.intersection(spoken)


class EntryState(NamedTuple):
    """The state of one entry at a sender beyond a common vector; legal on its own.

    Attributes:
        name: which entry.
        store: the live part, as far as it lies outside the vector.
        context: K_k, the dots that belong to this entry and lie outside the vector; or more of its dots.
        unapplied: those of K_k that the sender knows as superseded, without having applied their events.
    """

    name: EntryName
    data_type: AnyType
    store: Any
    context: CausalContext
    unapplied: CausalContext


class StaleOffer(Exception):
    """A shard was offered for an earlier state of this replica; `args[0]` says why."""


class Offered(NamedTuple):
    """The contexts of a replica that hands over its shard.

    Attributes:
        known: its C.
        applied: its E.
        low: its L.
        late: the dots of its C that became known here after entries were compared.
    """

    known: CausalContext
    applied: CausalContext
    low: CausalContext
    late: CausalContext


def covers(context: CausalContext, first: Dot, last: Dot) -> bool:
    """Whether a context holds all dots `first..last` of one replica. Complexity: O(log intervals)."""
    bounds = context.bounds
    at = bisect_right(bounds, first)
    return at & 1 == 1 and bounds[at] > last


def spoken_by(base: CausalContext, states: Sequence[EntryState]) -> CausalContext:
    """The dots that entries which come together speak for, with those of the common `base`.

    All entries share this context: a dot of one entry is never live in another, so it speaks for nothing there.
    """
    spoken = base.copy()
    for state in states:
        spoken.update(state.context)
    return spoken


def are_applied(states: Sequence[EntryState], applied: CausalContext) -> bool:
    """Whether the events of these entries are applied already, as several peers may send the same ones."""
    return all(state.context.issubset(applied) for state in states)
