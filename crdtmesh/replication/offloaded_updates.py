"""Long updates: worked out beside the loop, on copies of their entries, and joined at once.

1. `OffloadedUpdate` notes the entries, those beside them included, the next dot and the time, on the loop.
2. `work` makes the event, the push that tells of it, and the rows of the entries.
3. The update comes to its turn like any other, and has the `OffloadedUpdate` with it. If entries and dots are as they
   were noted, the event is joined. Otherwise the operations are carried out as if nobody had prepared them.

So an update does the same with and without this, in the same order. The operations of a turn go the same way, through
its snapshot: where that shows an older state than the entry, the operations are carried out on that one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.batches import mutate_all
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.core.mutation import LocalMutation
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication import messages
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entry import Entry, EntryView, Snapshot
from crdtmesh.replication.state.events import Event, KeyDelta
from crdtmesh.replication.state.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.rows import write_row
from crdtmesh.replication.state.shard import Change, Ready, Shard
from crdtmesh.replication.update import Update

OFFLOAD_OPERATIONS_MIN: Final = 64
"""More of them take more than some milliseconds."""


class _Part(NamedTuple):
    """An entry, a copy of it as it was noted, the view that its operations are computed on, and these."""

    entry: Entry
    copy: EntryView
    seen: EntryView
    operations: Sequence[Operation]


class OffloadedUpdate(OffloadedWork):
    """The event that a long update makes.

    Args:
        update: the update to work out.
        parts: the entries, those beside them included, with their operations.
        size_bytes: roughly how much the operations add.

    Attributes:
        event: None before `work`, and where the update is refused or has no effect.
        is_idle: the update has no effect.
        push: the body of a PUSH with the event.
    """

    def __init__(
        self,
        update: Update,
        shard: Shard,
        parts: Sequence[tuple[Entry, Sequence[Operation]]],
        *,
        size_bytes: int,
        wall_ms: int,
    ) -> None:
        """Notes the state that the update begins with. Complexity: copies of the entries, in the time of C."""
        self.shard, self.size_bytes = shard, size_bytes
        self.event: Event | None = None
        self.push, self.is_idle = b"", False
        self._update = update
        self._parts = [_noted(entry, operations, update.view) for entry, operations in parts]
        self._first = shard.mutation.next
        self._clock = shard.mutation.clock.copy()
        self._keeps_deleted = shard.mutation.keeps_deleted
        self._wall_ms = wall_ms
        self._own_store: Any = None
        self._done: list[tuple[Entry, Ready, bytes]] = []

    def work(self) -> None:
        """Makes the event, its push and the rows of the entries."""
        table = self.shard.table
        before = self._first - 1
        mutation = LocalMutation(
            table,
            before >> DOT_BITS,
            last_n=before & N_MAX,
            clock=self._clock,
            now_ms=self._wall_ms,
            keeps_deleted=self._keeps_deleted,
        )
        try:
            deltas = [mutate_all(entry.data_type, seen.store, did, mutation) for entry, _, seen, did in self._parts]
        except CrdtError:
            return  # the error is raised when the update is applied
        changed = [(part, delta) for part, delta in zip(self._parts, deltas, strict=True) if delta is not None]
        if not changed:
            self.is_idle = True
            return
        last = self._first + mutation.last_n - (self._first & N_MAX)
        event = Event(
            self._first, last, tuple(KeyDelta(part.entry.name, part.entry.data_type, each) for part, each in changed)
        )
        self.push = messages.encode_push(table, self._clock.time, [(self.shard.number, [event])])
        for (entry, copy, seen, _), delta in changed:
            # A mutation adds fresh dots only, so nothing that it brings was ever removed.
            ready = entry.data_type.absorb(copy.store, CausalContext(table), delta)
            if seen is not copy:
                self._own_store, _ = entry.data_type.absorb(seen.store, CausalContext(table), delta)
            is_document = entry.name.type_name == DOCUMENT_TYPE  # whose row is another matter: see `large_pieces`
            row = b"" if is_document else write_row(entry.name, entry.data_type, ready[0], table)
            self._done.append((entry, ready, row if len(row) > OFFLOAD_BYTES_MIN else b""))
        self.event = event

    def use(self) -> None:
        """Leaves this with the update, unless its entries have changed meanwhile."""
        if self.is_current:
            # A twin stands in for it from here on: a cycle would keep all of this until a full collection.
            update, self._update = self._update, self._update.leaving(self._update.beside)
            update.worked_out = self

    @property
    def is_current(self) -> bool:
        """Whether the entries and the next dot are as they were noted."""
        shard, view = self.shard, self._update.view
        return shard.mutation.next == self._first and all(
            entry.version == copy.version
            and entry.open_snapshot is (own := view_of(entry, view))
            and (own is None or own.is_detached is (seen is not copy))
            and not entry.is_hidden
            and shard.entries.find(entry.name) is entry
            for entry, copy, seen, _ in self._parts
        )

    def fits(self, update: Update) -> bool:
        """Whether the event can be joined in place of an update."""
        noted = self._update
        return (
            (self.event is not None or self.is_idle)
            and (update.view, update.operation_id, update.ttl_ms) == (noted.view, noted.operation_id, noted.ttl_ms)
            and (update.beside, update.answer) == (noted.beside, noted.answer)
            and len(update.others) == len(noted.others)
            and all(theirs[1] is ours[1] for theirs, ours in zip(update.parts, noted.parts, strict=True))
            and self.is_current
        )

    @property
    def entries(self) -> list[Entry]:
        """The entries that the update names, in order."""
        return [part.entry for part in self._parts[: 1 + len(self._update.others)]]

    def join(self) -> list[Change]:
        """Applies the event, as `Shard.update_all` does; once. Complexity: O(entries that are changed)."""
        assert self.event is not None
        mutation = self.shard.mutation
        mutation.next = self.event.last + 1
        mutation.clock.observe(self._clock.time, now_ms=self._wall_ms)
        view, ready = self._update.view, {entry.name: ready for entry, ready, _ in self._done}
        changes = self.shard.apply_event(self.event, view=view, ready=ready)
        if view is not None and self._own_store is not None:
            view.own_store = self._own_store
        for entry, _, row in self._done:
            entry.row = row
        return changes


def view_of(entry: Entry, view: Snapshot | None) -> Snapshot | None:
    """The snapshot that an update of an entry has to go through; None for none."""
    return view if view is not None and view.entry is entry else None


def _noted(entry: Entry, operations: Sequence[Operation], view: Snapshot | None) -> _Part:
    copy, own = entry.copied(), view_of(entry, view)
    return _Part(entry, copy, copy if own is None or not own.is_detached else own.copied(), operations)
