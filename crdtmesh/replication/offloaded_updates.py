"""Large updates: computed on copies of their entries in a worker thread, then applied in one step.

1. On the loop, `OffloadedUpdate` captures the entries, their hidden companion entries (such as expiry times), the next
   dot and the time.
2. In a thread, `work` computes the event, its PUSH message, and the new rows of the entries that it mostly wrote.
3. The update is then applied like any other, with the `OffloadedUpdate` attached. If the entries and the next dot are
   unchanged, the precomputed event is used. Otherwise the operations are executed from scratch.

Offloading therefore changes neither the result nor the order of updates. The operations of an actor's turn are
offloaded in the same way. They are computed on the turn's snapshot, which may be older than the entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.batches import mutate_all
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.core.mutation import LocalMutation, NewFormat
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.crdts.yjs.text import Pieces
from crdtmesh.replication import messages
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entries.entry import Entry, EntryView, Snapshot
from crdtmesh.replication.state.entries.events import Event, KeyDelta
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.entries.packing import write_row
from crdtmesh.replication.state.shards.shard import Change, Ready, Shard
from crdtmesh.replication.update import Update

OFFLOAD_OPERATIONS_MIN: Final = 64
"""An update with more operations than this takes more than a few milliseconds, so it runs in a worker thread."""

_ROW_GROWTH_MAX: Final = 4
"""An entry's row is prepared only if the entry is at most this many times as large as the update.

Otherwise each batch of an import would encode the whole entry. The next checkpoint encodes it once
(`offloaded_packing`).
"""


class _Part(NamedTuple):
    """One entry of an update, copied for the worker thread.

    The operations are computed on `seen`. That is `copy`, unless an actor's turn sees an older state of the entry.
    """

    entry: Entry
    copy: EntryView
    seen: EntryView
    operations: Sequence[Operation]


class OffloadedUpdate(OffloadedWork):
    """Computes the event of a large update in a worker thread.

    Args:
        update: the update to compute.
        parts: the entries, including hidden entries for expiry, operation ids and outbox calls, with their operations.
        size_bytes: estimate of the bytes that the operations add.

    Attributes:
        event: the result; None before `work`, and if the update is invalid or has no effect.
        is_idle: True if the update has no effect.
        push: the body of a PUSH that contains the event.
        new_format: the answer of the upgrade gate that the event assumes.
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
        """Captures the state that the update starts from. Complexity: O(size of its entries), in native code."""
        self.shard, self.size_bytes = shard, size_bytes
        self.event: Event | None = None
        self.push, self.is_idle = b"", False
        self.new_format = NewFormat()
        self.new_format.is_allowed = shard.mutation.new_format.is_allowed
        self._update = update
        self._parts = [_capture(entry, operations, update.view) for entry, operations in parts]
        self._first = shard.mutation.next
        self._clock = shard.mutation.clock.copy()
        self._keeps_deleted = shard.mutation.keeps_deleted
        self._predecessors = shard.predecessors if all(part.seen is part.copy for part in self._parts) else None
        self._has_folded = False
        self._wall_ms = wall_ms
        self._own_store: Any = None
        self._done: list[tuple[Entry, Ready, bytes]] = []

    def work(self) -> None:
        """Computes the event, its PUSH message for the peers, and the entries' rows for the disk."""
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
        mutation.new_format = self.new_format
        if self._predecessors is not None:  # a fold must be reported in the commit that has it, and not by a thread
            mutation.predecessors = self._predecessors._replace(on_fold=self._on_fold)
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
            # The join needs no context of the entry: a local update adds only new dots, which cannot have been removed
            # yet.
            ready = entry.data_type.absorb(copy.store, CausalContext(table), delta)
            if seen is not copy:
                self._own_store, _ = entry.data_type.absorb(seen.store, CausalContext(table), delta)
            # A Yjs document is stored in several rows (see `large_pieces`), so no single row is prepared for it.
            is_document = entry.name.type_name == DOCUMENT_TYPE
            is_written = not is_document and copy.size_bytes <= _ROW_GROWTH_MAX * self.size_bytes
            row = write_row(entry.name, entry.data_type, ready[0], table) if is_written else b""
            self._done.append((entry, ready, row if len(row) > OFFLOAD_BYTES_MIN else b""))
        self.event = event

    def _on_fold(self) -> None:
        self._has_folded = True

    def use(self) -> None:
        """Attaches this result to the update, unless the entries or the shard's next dot have changed meanwhile."""
        if self.is_current:
            # Keep only a copy of the update, because the update is about to refer to this object. A reference cycle
            # would hold this memory until a full garbage collection.
            update, self._update = self._update, self._update.with_companions(self._update.companions)
            update.precomputed = self

    @property
    def is_current(self) -> bool:
        """Whether the update's entries and the shard's next dot are unchanged since the constructor copied them."""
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
        """Returns True if the precomputed event is still the correct result of `update`."""
        captured = self._update
        return (
            (self.event is not None or self.is_idle)
            and (update.view, update.operation_id, update.ttl_ms)
            == (captured.view, captured.operation_id, captured.ttl_ms)
            and (update.companions, update.answer) == (captured.companions, captured.answer)
            and len(update.others) == len(captured.others)
            and all(theirs[1] is ours[1] for theirs, ours in zip(update.parts, captured.parts, strict=True))
            and self.is_current
        )

    @property
    def entries(self) -> list[Entry]:
        """The entries that the update names, in order, without hidden entries such as expiry times."""
        return [part.entry for part in self._parts[: 1 + len(self._update.others)]]

    def join(self) -> list[Change]:
        """Applies the event, like `Shard.update_all`. Call it only once. Complexity: O(changed entries)."""
        assert self.event is not None
        if self._has_folded and self._predecessors is not None:
            self._predecessors.on_fold()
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
    """Returns `view` if it is a snapshot of this entry, otherwise None."""
    return view if view is not None and view.entry is entry else None


def _capture(entry: Entry, operations: Sequence[Operation], view: Snapshot | None) -> _Part:
    copy, own = entry.copied(), view_of(entry, view)
    if own is not None and own.is_detached:
        return _Part(entry, copy, own.copied(), operations)
    if isinstance(copy.store, Pieces):
        copy.store.take_documents(entry.store)  # the copy is about to replace the entry's store
    return _Part(entry, copy, copy, operations)
