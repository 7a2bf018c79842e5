"""Merges a received shard into the local shard: atomically, but without a long step.

Joining a hundred thousand entries takes seconds. The joins are therefore computed ahead on copies, a few in each step,
and `commit` only installs the results. A join depends on nothing but the entry's state and the entry's own dots in the
causal context. If either changes meanwhile, the shard discards that result (`PreparedJoins.discard`), and `commit`
joins the entry again. The outcome thus equals that of `commit` alone, which is what a replay of the log runs.

The shard's index must not be trimmed during a merge, because that would drop entries and reuse their numbers.
"""

from collections.abc import Iterable, Iterator, Sequence
from heapq import heappop, heappush
from itertools import chain
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.replication.pacing import RANGES_PER_ENTRY
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.events import EntryName, EntryState, Offered
from crdtmesh.replication.state.entries.named_entries import NamedEntries
from crdtmesh.replication.state.entries.packing import read_row
from crdtmesh.replication.state.expiry.expiry import expiring_key, latest_ms
from crdtmesh.replication.state.shards.prepared_joins import PreparedJoins
from crdtmesh.replication.state.shards.shard import Change, Shard
from crdtmesh.replication.transfer import lost_parts
from crdtmesh.replication.transfer.messages import Takeover

# This many bytes of an entry count as one more entry toward the budget of a step.
_ENTRY_BYTES: Final = 256


class Taken(NamedTuple):
    """The changes that a shard transfer made.

    Attributes:
        changes: the entries that changed, excluding those in `cold` and the routine ones of `Merge.prepared`.
        cold: the entries that were added in their disk format, without decoding.
        lost: the names of the entries whose lost parts were restored (`lost_parts`).
    """

    changes: list[Change]
    cold: NamedEntries
    lost: list[EntryName]


class Merge:
    """A complete shard transfer, from a peer or from the log. Call `prepare` optionally, then `commit` and `release`.

    Args:
        states: the sender's entries. If one was sent twice, as in a resumed transfer, the last state is the newest.
        rows: each chunk's further entries, in their disk format.
        spans: the dot ranges of the events that changed several of the entries atomically.

    Attributes:
        takeover: the log row that commits the transfer. It is final once `commit` has run.
        prepared: the results of `prepare`.
    """

    def __init__(
        self,
        shard: Shard,
        takeover: Takeover,
        states: Iterable[EntryState],
        rows: Iterable[NamedEntries],
        spans: Iterable[tuple[Dot, Dot]],
    ) -> None:
        self.takeover = takeover
        self.prepared: Final = PreparedJoins(shard.table)
        self._shard: Final = shard
        self._applied: Final = takeover.known.difference(takeover.unapplied)
        self._known_before: Final = shard.known.copy()
        self._detects_losses: Final = lost_parts.can_detect(shard, takeover.low)
        # The entries, rows and spans that are left for `commit`.
        self._states: Final = {state.name: state for state in states}
        self._rows: Final = NamedEntries()
        for chunk in rows:
            self._rows.update(chunk)
        if len(self._rows):
            for name in self._states:
                self._rows.pop(name)
        self._spans: Final = sorted(spans, reverse=True)
        # The sender's states of the entries with a prepared join, by entry number.
        self._prepared_states: Final[dict[int, EntryState]] = {}
        self._pinned: Final[list[Entry]] = []
        self._new_ranges: Final[list[tuple[Dot, Dot, int]]] = []

    # --- ahead of the commit

    def prepare(self) -> Iterator[int]:
        """Computes the joins, without changing any value. Yields the cost of each piece of work, in entries.

        Raises:
            LimitExceeded: too many entries.
        """
        shard = self._shard
        shard.entries.require_room(len(self._states) + len(self._rows))
        shard.prepared = prepared = self.prepared
        for name in self._rows_to_join():
            self._open_row(name)
            yield 1
        ahead = lost_parts.ahead_of(shard, self._applied) if self._detects_losses else None
        for state in list(self._states.values()):
            yield self._prepare_state(prepared, state, ahead)
        if not self._detects_losses:
            yield from self._prepare_removals(prepared)
        while self._new_ranges:
            for _ in range(min(RANGES_PER_ENTRY, len(self._new_ranges))):
                first, last, number = heappop(self._new_ranges)
                prepared.index.add(first >> DOT_BITS, first & N_MAX, last & N_MAX, number)
                prepared.dots.add_run(first, last)
            yield 1
        while self._spans:
            self._add_spans(RANGES_PER_ENTRY // 2)
            yield 1

    def _prepare_state(self, prepared: PreparedJoins, state: EntryState, ahead: set[int] | None) -> int:
        """Joins one of the sender's entries, unless it needs the rules of `commit`. Returns the cost."""
        shard, takeover = self._shard, self.takeover
        if not state.context.issubset(takeover.known):
            return 1  # it is from an interrupted transfer, whose sender knew more
        entry = shard.entries.make(state.name, state.data_type)
        self._pin(entry)
        if entry.number in prepared.changed:
            return 1  # `ahead` may not know of this change
        store = state.store
        if self._detects_losses:
            found = lost_parts.compare(shard, self._applied, [state], ahead)
            if found.whole:
                return 1
            store = found.states[0].store
        self._prepare_join(prepared, entry, store)
        self._prepared_states[entry.number] = self._states.pop(state.name)
        new = state.context.difference(takeover.low).difference(shard.known)
        for first, last in new.intervals():
            heappush(self._new_ranges, (first, last, entry.number))
        return 1 + entry.size_bytes // _ENTRY_BYTES + len(state.context.bounds) // RANGES_PER_ENTRY

    def _prepare_removals(self, prepared: PreparedJoins) -> Iterator[int]:
        """Joins the entries that are empty at the sender: those of the transferred buckets that it did not send."""
        shard = self._shard
        buckets = self.takeover.buckets
        members = shard.fingerprints.members(buckets, without=self._prepared_states) if buckets else {}
        yield len(shard.entries) // RANGES_PER_ENTRY
        for number in chain.from_iterable(members.values()):
            entry = shard.entries.numbered(number)
            if entry is not None and entry.name not in self._states and not self._rows.has(*entry.name):
                self._pin(entry)
                self._prepare_join(prepared, entry, entry.data_type.bottom())
                yield 1 + entry.size_bytes // _ENTRY_BYTES

    def _prepare_join(self, prepared: PreparedJoins, entry: Entry, theirs: Any) -> None:
        ours = entry.data_type.copy(entry.store)
        store, touched = entry.data_type.absorb(ours, self._shard.known, Delta(theirs, self.takeover.known))
        prepared.stores[entry.number] = store if touched else None
        if touched and (expiring := expiring_key(entry.key)) is not None:
            prepared.expiry_times[entry.number] = expiring, latest_ms(store)

    def _pin(self, entry: Entry) -> None:
        self._shard.pin(entry)
        self._pinned.append(entry)

    # --- the commit

    def commit(self) -> Taken:
        """Applies the whole transfer.

        Raises:
            StaleOffer: the transfer does not fit the shard's current state; no value was changed.
            LimitExceeded: too many entries; no value was changed.
        """
        shard = self._shard
        arrived = shard.known.difference(self._known_before).intersection(self.takeover.known)
        self.takeover = takeover = self.takeover._replace(late=self.takeover.late.union(arrived))
        detects_losses = lost_parts.can_detect(shard, takeover.low)
        if shard.prepared is not None:
            self._take_back(shard.prepared, is_all=detects_losses != self._detects_losses)
        for name in self._rows_to_join():
            self._open_row(name)
        offered = Offered(takeover.known, self._applied, takeover.low, takeover.late)
        buckets = takeover.buckets
        found = lost_parts.Compared(tuple(self._states.values()), ())
        if detects_losses:
            # This node has all old events that the sender no longer indexes. Any removal by the sender is therefore
            # already known here, or arrives with the entry's state. If an entry was not sent, the sender has lost it
            # rather than removed it, so it must be kept.
            found = lost_parts.compare(shard, self._applied, found.states, lost_parts.ahead_of(shard, self._applied))
            offered = offered._replace(late=CausalContext(shard.table))
            buckets = ()
        changes = shard.take_over(offered, found.states, buckets=buckets, rows=self._rows)
        changes += map(shard.put_back, found.whole)
        self._add_spans(len(self._spans))
        return Taken(changes, self._rows, [state.name for state in found.whole])

    def _take_back(self, prepared: PreparedJoins, *, is_all: bool) -> None:
        """Leaves the entries to `commit` that have changed since their join, or all if the rules have changed."""
        if is_all:
            prepared.stores.clear()
            prepared.expiry_times.clear()
        numbers: Sequence[int] = list(self._prepared_states) if is_all else sorted(prepared.changed)
        for number in numbers:
            if number not in prepared.stores and (state := self._prepared_states.get(number)) is not None:
                self._states[state.name] = state

    def release(self) -> Iterator[int]:
        """Ends the merge, whether or not it was committed, and lets its entries be packed again. Yields costs."""
        self._shard.prepared = None
        while self._pinned:
            entry = self._pinned.pop()
            self._shard.entries.track(entry)
            self.prepared.stores.pop(entry.number, None)
            yield 1

    # --- rows and spans

    def _rows_to_join(self) -> list[EntryName]:
        """Returns the names of the rows that must be decoded and joined. The others are stored as they are.

        A row is stored as it is only if its entry is entirely new here, both by name and by dots. The rows' dots are
        all in `takeover.low`. If this node knows a dot of that set but not its entry, all rows are joined, because the
        dot could belong to any of them. Hidden entries are always decoded, because `expiry` needs them.
        """
        shard, rows = self._shard, self._rows
        if not len(rows) or not _has_entries_of(shard, shard.known.intersection(self.takeover.low)):
            return list(rows.names())
        names = [*rows.companions, *shard.entries.refused_rows(rows)]
        rows.companions.clear()
        return names

    def _open_row(self, name: EntryName) -> None:
        table = self._shard.table
        if (data := self._rows.pop(name)) is not None:
            row = read_row(data, table)
            self._states[name] = EntryState(name, row.data_type, row.store, row.context, CausalContext(table))

    def _add_spans(self, count: int) -> None:
        """Records the next multi-key events. That is harmless before their dots are known here."""
        shard = self._shard
        for _ in range(min(count, len(self._spans))):
            first, last = self._spans.pop()
            is_trimmed = last in shard.low or last in self.takeover.low
            if not is_trimmed and (first, last) not in shard.spans.within(first, last):
                shard.spans.add(first, last)


def _has_entries_of(shard: Shard, dots: CausalContext) -> bool:
    """Returns True if the index maps each of these dots to an entry, as it does for the dots that a push overwrote."""
    if not dots.isdisjoint(shard.low):
        return False
    owned = (owner for first, last in dots.intervals() for owner in shard.owners_within(first, last))
    return len(dots) == sum(last - first + 1 for first, last, number in owned if shard.entries.is_taken(number))
