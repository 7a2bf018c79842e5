"""Shard: the state machine of one part of a system's keys, with its entries, applied events and known dots.

It keeps two sets of dots. E holds the events that are applied with all their effects. C holds the dots that the entries
know of. L is the prefix of E below which the index has forgotten which entry a dot belongs to. These rules hold:

- *Missing events are found by E, never by C.* A delta names dots that it supersedes. Knowing such a dot is less than
  having applied its event, which may have removed other elements:

      event 1 sets a; event 2 sets b and removes a; event 3 sets b, and names 2 as superseded
      a replica has applied 1 and 3:   E = {1, 3}, C = {1, 2, 3}
      by C it lacks nothing, and keeps a for ever; by E it lacks 2, and is repaired

- *A context is absorbed only with the entries that it speaks of.* The context of an entry holds dots of this entry, or
  dots that this shard has applied itself:

      dot 5 belongs to entry b, and comes in the context of entry a alone
      C now holds 5, so the live dot 5 of b counts as removed when it arrives

- *The context of a repaired entry reaches down to the events that both sides have applied* (`base`). Otherwise an
  element that was superseded among these would stay.
- *A replica that lacks events which the index has forgotten takes over the whole shard* (`take_over`): it gets all
  entries that differ, and the sender's contexts only together with the last of them.
- *An event is applied as a whole or not at all.*

Invariants: the dots of entries are in C, E is part of C, L is part of E, and each dot of C above L is in the index. All
changes go through `update`, `apply_event`, `apply_states`, `take_over` or `put_back`, also those of the log at a start.
The module is long because these five keep the invariants together, and nothing else may touch E, C and L.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from crdtmesh.crdts.core.base import WHOLE, Delta, Touched
from crdtmesh.crdts.core.batches import mutate_all
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.dot_index import DotIndex
from crdtmesh.replication.state.entry import Entry, Snapshot
from crdtmesh.replication.state.entry_table import EntryTable
from crdtmesh.replication.state.events import (
    AnyDelta,
    EntryName,
    EntryState,
    Event,
    KeyDelta,
    Offered,
    StaleOffer,
    covers,
    spoken_by,
)
from crdtmesh.replication.state.fingerprints import Fingerprints
from crdtmesh.replication.state.multi_key_events import Spans
from crdtmesh.replication.state.offloaded_rows import OffloadedRows
from crdtmesh.replication.state.own_dots import OwnDots
from crdtmesh.replication.state.recent_changes import RecentChanges

Change = tuple[Entry, Touched]
Ready = tuple[Any, Touched]

NO_ROWS: Final[Mapping[EntryName, bytes]] = MappingProxyType({})
NOTHING_READY: Final[Mapping[EntryName, Ready]] = MappingProxyType({})


class Shard:
    """Entries under one numbering, one E and one C.

    Args:
        number: which of the system's shards.
        table: replica ids of its dots; shared by the shards of one system, or its own.
        recent: is told of each change before it is made.
        long_rows: has rows of long entries written elsewhere.

    Attributes:
        number: which of the system's shards.
        table: replica ids of this shard's dots.
        applied: E, the events whose every effect is in the entries.
        known: C, the dots that the entries speak for; E is part of it.
        low: L, for each replica id a prefix of E below which the index is trimmed.
        index: which entry each dot of C above L belongs to.
        entries: all that are or were in it.
        spans: events of several keys.
        mutation: the own replica id, and its next dot.
        revision: grows when E grows.
        dirty: numbers of entries changed since the last checkpoint took them.
        trims: grows when the index is trimmed.
    """

    __slots__ = (
        "_fingerprints",
        "_recent",
        "applied",
        "dirty",
        "entries",
        "index",
        "known",
        "long_rows",
        "low",
        "mutation",
        "number",
        "revision",
        "spans",
        "system",
        "table",
        "trims",
    )

    def __init__(
        self,
        system: str,
        clock: HybridClock,
        *,
        number: int = 0,
        table: ReplicaTable | None = None,
        recent: RecentChanges | None = None,
        long_rows: OffloadedRows | None = None,
    ) -> None:
        self.system: Final = system
        self.number: Final = number
        self.table: Final = ReplicaTable() if table is None else table
        self.applied = CausalContext(self.table)
        self.known = CausalContext(self.table)
        self.entries = EntryTable(system, self.table)
        self.index = DotIndex()
        self.spans = Spans()
        self.mutation = OwnDots(self.table, clock)
        self.revision = 0
        self.dirty: list[int] = []
        self.low = CausalContext(self.table)
        self.trims = 0
        self._fingerprints: Fingerprints | None = None
        self._recent: Final = RecentChanges() if recent is None else recent
        self.long_rows: Final = OffloadedRows(ReplicationOptions(), []) if long_rows is None else long_rows

    # --- local updates

    def update(self, entry: Entry, operations: Sequence[Operation], wall_ms: int) -> tuple[Event, Touched] | None:
        """Applies operations to an entry, and to its open snapshot, against which they are computed.

        Returns:
            The event and the parts of the entry that it changed, or None when no operation had an effect.

        Raises:
            InvalidOperation: an operation does not fit; nothing was changed.
        """
        mutation = self.mutation
        mutation.wall_ms = wall_ms
        first = mutation.next
        snapshot = entry.open_snapshot
        seen = entry.store if snapshot is None else snapshot.store
        try:
            if len(operations) == 1:
                delta = entry.data_type.mutate(seen, operations[0], mutation)
            else:
                delta = mutate_all(entry.data_type, seen, operations, mutation)
        except Exception:
            # These dots were not shown to anybody, so they are free again.
            mutation.next = first
            raise
        if delta is None:
            return None
        if snapshot is not None and snapshot.own_store is not None:
            snapshot.own_store, _ = entry.data_type.absorb(snapshot.own_store, self.known, delta)
        event = Event(first, mutation.next - 1, (KeyDelta(entry.name, entry.data_type, delta),))
        self._recent.note(entry, self.known, first, delta)
        entry.store, touched = entry.data_type.absorb(entry.store, self.known, delta)
        if touched:
            entry.version += 1
        # The dots that the event supersedes were seen in this entry, so C and the index have them; its own run is new.
        self.index.add(first >> DOT_BITS, first & N_MAX, event.last & N_MAX, entry.number)
        if event.last == first:
            self.known.add(first)
            self.applied.add(first)
        else:
            self.known.add_run(first, event.last)
            self.applied.add_run(first, event.last)
        self.revision += 1
        self._mark(entry)
        return event, touched

    def update_all(
        self, parts: Sequence[tuple[Entry, Sequence[Operation]]], wall_ms: int, *, view: Snapshot | None = None
    ) -> tuple[Event, list[Change]] | None:
        """Applies operations to several entries as one event.

        Args:
            parts: each entry once; each operation is computed on the state that the one before it left.
            view: an open snapshot of one of the entries, against which its operations are computed.

        Returns:
            The event and the entries that it changed, or None when no operation had an effect.

        Raises:
            InvalidOperation: an operation does not fit; nothing was changed.
        """
        mutation = self.mutation
        mutation.wall_ms = wall_ms
        first = mutation.next
        try:
            seen = [entry.store if view is None or entry is not view.entry else view.store for entry, _ in parts]
            deltas = [
                mutate_all(entry.data_type, store, operations, mutation)
                for (entry, operations), store in zip(parts, seen, strict=True)
            ]
        except Exception:
            mutation.next = first
            raise
        found = [
            KeyDelta(entry.name, entry.data_type, delta)
            for (entry, _), delta in zip(parts, deltas, strict=True)
            if delta is not None
        ]
        if not found:
            return None
        event = Event(first, mutation.next - 1, tuple(found))
        if view is not None and view.own_store is not None:
            for part in found:
                if part.name == view.entry.name:
                    view.own_store, _ = part.data_type.absorb(view.own_store, self.known, part.delta)
        changed = [entry for (entry, _), delta in zip(parts, deltas, strict=True) if delta is not None]
        return event, self._join_event(event, changed, view, NOTHING_READY)

    # --- applying events, also those that were loaded and received

    def has_applied(self, event: Event) -> bool:
        """Whether E holds all dots of an event. Complexity: O(log intervals) for a run without gaps."""
        first, last, parts = event
        if covers(self.applied, first, last):
            return True
        return not covers(parts[0].delta.context, first, last) and event.dots.issubset(self.applied)

    def apply_event(
        self, event: Event, *, view: Snapshot | None = None, ready: Mapping[EntryName, Ready] = NOTHING_READY
    ) -> list[Change]:
        """Joins an event of another replica, or of the log. Complexity: O(event).

        Args:
            event: the event to join.
            view: the open snapshot through which it was made, which goes on to show its entry.
            ready: the joined stores, by entry, as far as a thread has worked them out.

        Returns:
            The entries that became different.

        Raises:
            LimitExceeded: too many entries; nothing was changed.
        """
        entries = [self.entries.make(part.name, part.data_type) for part in event.parts]
        return self._join_event(event, entries, view, ready)

    def _join_event(
        self, event: Event, entries: Sequence[Entry], view: Snapshot | None, ready: Mapping[EntryName, Ready]
    ) -> list[Change]:
        changes: list[Change] = []
        for entry, part in zip(entries, event.parts, strict=True):
            if view is None or entry is not view.entry:
                entry.detach()
            self._recent.note(entry, self.known, event.first, part.delta)
            touched = self._absorb(entry, part.delta, ready.get(part.name) if ready else None)
            if touched:
                changes.append((entry, touched))
        if len(event.parts) > 1:
            self.spans.add(event.first, event.last)
        self._count_applied(event)
        return changes

    def apply_states(
        self, base: CausalContext, states: Sequence[EntryState], *, ready: Mapping[EntryName, Ready] = NOTHING_READY
    ) -> tuple[list[Change], bool]:
        """Joins entry states that were sent to a replica with at least `base` applied.

        The caller has checked that E holds `base`, so absorbing its dots into C claims nothing new. `ready` is as in
        `apply_event`.

        Returns:
            The entries that became different, and whether E grew.

        Raises:
            LimitExceeded: too many entries; nothing was changed.
        """
        entries = [self.entries.make(state.name, state.data_type) for state in states]
        changes: list[Change] = []
        spoken = spoken_by(base, states)
        events = CausalContext(self.table)
        for entry, state in zip(entries, states, strict=True):
            entry.detach()
            delta = Delta(state.store, spoken)
            self._recent.note(entry, self.known, 0, delta)
            done = ready.get(state.name) if ready else None
            entry.store, touched = done or entry.data_type.absorb(entry.store, self.known, delta)
            self._learn(entry, state.context)
            self._mark(entry)
            events.update(state.context.difference(state.unapplied) if state.unapplied else state.context)
            if touched:
                entry.version += 1
                changes.append((entry, touched))
        if events.issubset(self.applied):
            return changes, False
        self.applied.update(events)
        self.revision += 1
        return changes, True

    def owners_within(self, first: Dot, last: Dot) -> Iterator[tuple[Dot, Dot, int]]:
        """The runs of dots in `first..last`, each with the number of the entry that it belongs to."""
        base = first >> DOT_BITS << DOT_BITS
        for low, high, number in self.index.runs(first >> DOT_BITS, first & N_MAX, last & N_MAX):
            yield base | low, base | high, number

    def is_above(self, context: CausalContext) -> bool:
        """Whether a context claims dots of our own replica id that were never issued."""
        return context.greatest(self.mutation.replica) >= self.mutation.next & N_MAX

    def _absorb(self, entry: Entry, delta: AnyDelta, ready: Ready | None = None) -> Touched:
        entry.store, touched = ready or entry.data_type.absorb(entry.store, self.known, delta)
        if touched:
            entry.version += 1
        self._learn(entry, delta.context)
        self._mark(entry)
        return touched

    def _learn(self, entry: Entry, context: CausalContext) -> None:
        """Adds the dots of an entry to C, and the new ones among them to the index."""
        known = self.known.bounds
        bounds = context.bounds
        for at in range(0, len(bounds), 2):
            first, stop = bounds[at], bounds[at + 1]
            inside = bisect_right(known, first)
            if not inside & 1 or known[inside] < stop:
                self.index.add(first >> DOT_BITS, first & N_MAX, (stop - 1) & N_MAX, entry.number)
        self.known.update(context)

    def _count_applied(self, event: Event) -> None:
        first, last, parts = event
        if first == last:
            self.applied.add(first)
        elif len(parts) > 1 or covers(parts[0].delta.context, first, last):
            self.applied.add_run(first, last)
        else:
            self.applied.update(event.dots)
        self.revision += 1

    def _mark(self, entry: Entry) -> None:
        entry.row = b""
        if not entry.is_dirty:
            entry.is_dirty = True
            entry.is_untouched = False
            self.dirty.append(entry.number)
        if self._fingerprints is not None and not entry.is_unsummed:
            self._fingerprints.changed(entry)

    # --- the whole shard at once

    def take_over(
        self,
        offered: Offered,
        states: Sequence[EntryState],
        *,
        is_sent: Callable[[tuple[str, str]], bool],
        rows: Mapping[EntryName, bytes] = NO_ROWS,
    ) -> list[Change]:
        """Joins another replica's whole copy of this shard in one step.

        Args:
            offered: contexts of the other replica, as they were before the first of the states was read.
            states: of all its entries that may differ from ours, and of all that own a dot which is new to us.
            is_sent: whether an entry would be among the states unless it was bottom there; it is equal otherwise.
            rows: further entries, which were not here; all their events lie below L of the other replica.

        Returns:
            The entries that became different, without those of the rows.

        Raises:
            StaleOffer: dots would be known whose entry is not; nothing was changed.
            LimitExceeded: too many entries; nothing was changed.
        """
        owned = CausalContext(self.table)
        for state in states:
            owned.update(state.context)
        unowned = offered.known.difference(offered.low).difference(self.known).difference(owned)
        if unowned:
            raise StaleOffer(f"{len(unowned)} dots come without their entries")
        self.entries.require_room(len(states) + len(rows))
        entries = [self.entries.make(state.name, state.data_type) for state in states]
        # One context for all: a dot of another entry is never live in this one, so it speaks for nothing here.
        scoped = offered.known.union(owned)
        stores = [state.store for state in states]
        present = set(entries)
        for name, number in list(self.entries.names()):
            if self.entries.is_bottom(number) or not is_sent(name):
                continue
            entry = self.entries.numbered(number)
            if entry is not None and entry not in present:
                entries.append(entry)
                stores.append(entry.data_type.bottom())
        changes: list[Change] = []
        is_new = self.known.isdisjoint(scoped)
        for entry, store in zip(entries, stores, strict=True):
            self._join(entry, Delta(store, scoped), changes, is_new=is_new)
        changes += self._remove_late(offered.late, present)
        for entry, state in zip(entries, states, strict=False):
            self._learn(entry, state.context)
        self._put_in(rows)
        self.known.update(offered.known)
        self.applied.update(offered.applied)
        self.revision += 1
        self.trim(offered.low)
        return changes

    def _put_in(self, rows: Mapping[EntryName, bytes]) -> None:
        for name in rows:
            self._recent.forget(EntryKey(self.system, *name))
        numbers = [self.entries.add_row(name, data) for name, data in rows.items()]
        self.dirty += numbers
        if self._fingerprints is not None:
            self._fingerprints.added(numbers)

    def _remove_late(self, late: CausalContext, present: set[Entry]) -> list[Change]:
        """Removes elements that came here after the sums were compared, and were removed at the other replica.

        Such a dot is known to the other replica, whose entry is the same as ours was without it.
        """
        owners = {number for first, last in late.intervals() for _, _, number in self.owners_within(first, last)}
        changes: list[Change] = []
        for number in sorted(owners):
            entry = self.entries.numbered(number)
            if entry is not None and entry not in present:
                self._join(entry, Delta(entry.data_type.bottom(), late), changes)
        return changes

    def put_back(self, state: EntryState) -> Change:
        """Puts in the whole state of an entry that had lost a part: no event leads there, and no dot is learnt."""
        entry = self.entries.make(state.name, state.data_type)
        entry.detach()
        self._recent.forget(entry.key)
        entry.store = state.store
        entry.version += 1
        self._mark(entry)
        return entry, WHOLE

    def _join(self, entry: Entry, delta: AnyDelta, changes: list[Change], *, is_new: bool = False) -> None:
        entry.detach()
        self._recent.note(entry, self.known, 0, delta)
        touched: Touched = WHOLE
        if is_new and entry.is_bottom and not entry.data_type.is_bottom(delta.store):
            entry.store = entry.data_type.copy(delta.store)  # in the time of C: the new store is all there will be
        else:
            entry.store, touched = entry.data_type.absorb(entry.store, self.known, delta)
        self._mark(entry)
        if touched:
            entry.version += 1
            changes.append((entry, touched))

    def trim(self, low: CausalContext) -> None:
        """Forgets to which entries old events belong, and the entries of which only that was left.

        Args:
            low: for each replica id a prefix; E holds it. A peer that lacks one of these events needs `take_over`.

        Complexity: O(index).
        """
        if not low.issubset(self.applied):  # also where `assert` is compiled away
            raise AssertionError("the index is trimmed only where all events are applied")
        if low.issubset(self.low):
            return
        bare: set[int] = set()
        for first, last in low.intervals():
            bare.update(self.index.trim(first >> DOT_BITS, last & N_MAX))
        self.low.update(low)
        self.trims += 1
        self.spans = self.spans.above(self.low)
        self._drop_deleted(bare)

    def _drop_deleted(self, numbers: set[int]) -> None:
        candidates = [
            entry
            for number in numbers
            if self.entries.is_bottom(number)
            and (entry := self.entries.numbered(number)) is not None
            and entry.open_snapshot is None
        ]
        indexed = self.index.numbers() if candidates else set()
        for entry in candidates:
            if entry.number not in indexed:
                if self._fingerprints is not None:
                    self._fingerprints.forget(entry)
                self.entries.drop(entry)

    # --- questions

    def reaches(self, theirs: CausalContext) -> bool:
        """Whether the index has all events that a replica lacks which has applied `theirs`."""
        return self.low.issubset(theirs)

    @property
    def fingerprints(self) -> Fingerprints:
        """The sums of the entries; the first call, O(entries), has them kept up from then on."""
        if self._fingerprints is None:
            self._fingerprints = Fingerprints(self.table, self.entries, self.long_rows)
        return self._fingerprints
