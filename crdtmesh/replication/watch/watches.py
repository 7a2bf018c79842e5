"""Watches of a node: mark changed entries, and build batches for subscriptions when they are due, within bounds.

This is a core. It is told which entries changed, reads them from the replica when a batch is due, and names a ticket
for each batch: the batch may be shown when the replica's barrier has passed the ticket. Versions and values decide a
reader's events, not the number of notices: a change is shown once and none is skipped, in any order of the notices.
Snapshots go through the same steps, some entries at a time, so that a big one does not block the engine.

Streams and waiting are in `crdtmesh.engine.watch_streams`. Levels don't apply: a watch shows the state on this node's
disk, and an early one also changes that peers have on theirs.
"""

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol
from weakref import WeakValueDictionary

from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT
from crdtmesh.errors import MeshError
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.state.entry_sizes import length_of
from crdtmesh.replication.watch.differences import SHOWN_BYTES, Comparison, Shown, shown_of, size_of
from crdtmesh.replication.watch.subscription import (
    Selection,
    SnapshotReason,
    Watch,
    WatchBatch,
    WatchEnd,
    WatchEvent,
    WatchKind,
    told,
)

# A batch is one message: so many entries, or about so many bytes and one entry more, far below the edge's 16 MiB. Each
# waits for a commit, of which a busy disk does four a second.
BATCH_EVENTS_MAX: Final = 1_024
BATCH_SIZE_BYTES_MAX: Final = 512 * 1024

# Entries read in one turn of the engine, which serves calls too: some milliseconds.
READS_PER_TICK_MAX: Final = 1_024

INTERVAL_MS_MAX: Final = 60_000


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchOptions:
    """Bounds of all subscriptions of a node.

    Attributes:
        watches_max: readers, with those that are away and may come back; each change is compared with each prefix.
        keys_max: entries that one watch remembers, about 200 bytes each beside their values.
        held_bytes_max: values and batches of all watches, as if none were shared.
        parked_ns_max: how long a reader may be away and go on where it was.
    """

    watches_max: int = 1_024
    keys_max: int = 100_000
    held_bytes_max: int = 256 * 1024 * 1024
    parked_ns_max: int = 60_000_000_000

    def __post_init__(self) -> None:
        if min(self.watches_max, self.keys_max, self.held_bytes_max, self.parked_ns_max) < 1:
            raise ValueError("bounds of watches: 1 or more expected")


class WatchRefused(MeshError):
    """A watch was not opened; nothing was changed. `is_limit`: for a bound of the node, else for its arguments."""

    def __init__(self, message: str, *, is_limit: bool) -> None:
        super().__init__(message)
        self.is_limit = is_limit


class WatchTicket(NamedTuple):
    """Names a batch to the replica's barrier."""

    watch: int
    batch: int


class Source(Protocol):
    """The source of watched entries; a `Replica`."""

    def read(self, key: EntryKey) -> EntryView | None:
        """An entry, or None when it has no state."""

    def peek(self, key: EntryKey) -> EntryView | None:
        """The same, to be looked at once."""

    def types_of(self, system: str, key: str) -> list[str]:
        """The types of all entries under a key."""

    def keys_up_to(self, most: int, system: str, prefix: str = "", type_name: str = "") -> list[EntryKey] | None:
        """The keys with a prefix of entries that may have state, in order; None if there are more than so many."""


class Watches:
    """The subscriptions of one node.

    Args:
        source: where entries are read.
        options: bounds.
        run: names this run of this node in tokens; letters and digits, no other run has it.
    """

    def __init__(self, source: Source, options: WatchOptions, *, run: str) -> None:
        self._source = source
        self._options = options
        self._run = run
        self._numbers = 0
        self._watches: dict[int, Watch] = {}
        self._by_key: dict[tuple[str, str], dict[int, Watch]] = {}
        self._by_prefix: dict[str, dict[int, Watch]] = {}
        self._active: OrderedDict[int, Watch] = OrderedDict()
        self._parked: OrderedDict[int, Watch] = OrderedDict()
        self._shared: WeakValueDictionary[EntryKey, Shown] = WeakValueDictionary()
        self._ready: dict[int, Watch] = {}
        self.held_bytes = 0

    def __len__(self) -> int:
        """How many there are, those included whose reader is away."""
        return len(self._watches)

    # --- readers

    def open(
        self, selection: Selection, *, interval_ns: int, token: str = "", now_ns: int, is_early: bool = False
    ) -> Watch:
        """Begins a watch with a snapshot, or goes on with one behind the last batch that its reader had.

        Args:
            selection: the entries to watch.
            interval_ns: between batches, at least; 0 for none.
            token: of the last batch that the reader has; empty to begin.
            is_early: of one key: show changes by peers before they are on this disk; they are on theirs.

        Raises:
            WatchRefused: nothing was changed.
        """
        if not 0 <= interval_ns <= INTERVAL_MS_MAX * 1_000_000:
            raise WatchRefused(f"interval_ms: 0 to {INTERVAL_MS_MAX} expected", is_limit=False)
        reason = SnapshotReason.FIRST
        if token:
            resumed = self._resume(token, selection, interval_ns)
            if isinstance(resumed, Watch):
                return resumed
            reason = resumed
        keys = self._select(selection)
        if not self._make_room(self._options.watches_max - 1):
            raise WatchRefused(f"{self._options.watches_max} watches are open on this node, its limit", is_limit=True)
        self._numbers += 1
        watch = Watch(self._numbers, selection, interval_ns, reason, is_early=is_early)
        watch.snapshot.update(dict.fromkeys(keys, False))
        self._watches[watch.number] = watch
        self._index(watch)[watch.number] = watch
        self._active[watch.number] = watch
        return watch

    def token(self, watch: Watch, batch: WatchBatch) -> str:
        """The token with which a reader that has this batch goes on."""
        return f"{self._run}.{watch.number}.{batch.seq}"

    def advance(self, watch: Watch) -> bool:
        """The reader has the first batch of the queue; whether the next one may be taken."""
        held = watch.held_bytes
        watch.advance()
        self.held_bytes += watch.held_bytes - held
        self._activate(watch)
        return watch.number in self._active

    def park(self, watch: Watch, *, now_ns: int) -> None:
        """The reader is gone; it may come back."""
        if watch.number in self._watches and watch.parked_ns is None:
            watch.parked_ns = now_ns
            self._parked[watch.number] = watch
            self._active.pop(watch.number, None)

    # --- the replica

    def changed(
        self, key: EntryKey, *, now_ns: int, version: int = 0, is_expired: bool = False, is_local: bool = True
    ) -> None:
        """An entry has changed, or has expired. Complexity: O(1), and O(watches of prefixes in its system).

        Args:
            version: that it has by this change; 0 to have all watches look at it.
            is_expired: whether it has expired.
            is_local: it was made here, so that it may be on no disk yet.
        """
        if not self._watches:
            return
        watches = [*self._by_key.get((key.system, key.key), {}).values(), *self._by_prefix.get(key.system, {}).values()]
        for watch in watches:
            if not watch.selection.has(key):
                continue
            watch.noted = max(watch.noted, version)
            if version in watch.own:
                watch.own.discard(version)
            else:
                watch.awaits_disk = watch.awaits_disk or is_local
                watch.mark(key, now_ns, is_expired=is_expired)
                if watch.keys > 2 * self._options.keys_max:
                    self._finish(watch, "limit_reached", self._too_many())
                else:
                    self._activate(watch)

    def tick(self, *, now_ns: int) -> list[WatchTicket]:
        """Takes the batches that are due; each may be shown when the barrier has passed its ticket."""
        if not (self._active or self._parked):
            return []
        while self._parked:
            watch = next(iter(self._parked.values()))
            if now_ns < (watch.parked_ns or 0) + self._options.parked_ns_max:
                break
            self._drop(watch)
        tickets: list[WatchTicket] = []
        reads_left = READS_PER_TICK_MAX
        for watch in [*self._active.values()]:
            if reads_left <= 0:
                break
            if watch.due_ns <= now_ns:
                reads_left -= self._take(watch, min(reads_left, BATCH_EVENTS_MAX), now_ns)
                if watch.committing is not None:
                    ticket = WatchTicket(watch.number, watch.committing.seq)
                    if watch.is_on_disks:
                        self.committed(ticket)
                    else:
                        tickets.append(ticket)
                watch.awaits_disk = False
                if not (watch.is_free and watch.has_work):
                    self._active.pop(watch.number, None)
                elif watch.number in self._active:
                    self._active.move_to_end(watch.number)
        return tickets

    def next_deadline_ns(self) -> int | None:
        """When `tick` is wanted again."""
        if not self._watches:
            return None
        times = [watch.due_ns for watch in self._active.values()]
        if self._parked:
            first = next(iter(self._parked.values()))
            times.append((first.parked_ns or 0) + self._options.parked_ns_max)
        return min(times, default=None)

    def committed(self, ticket: WatchTicket) -> None:
        """The states that a batch shows are on disk."""
        watch = self._watches.get(ticket.watch)
        if watch is not None and watch.committing is not None:
            watch.committed()
            self._ready[watch.number] = watch

    def commit_failed(self, ticket: WatchTicket, reason: str) -> None:
        """The states that a batch would show will never be on disk: its watch ends."""
        watch = self._watches.get(ticket.watch)
        if watch is not None:
            self._finish(watch, "storage_failed", reason)

    def take_ready(self) -> list[Watch]:
        """The watches that have something for their readers: a batch in the queue, or an end."""
        if not self._ready:
            return []
        ready, self._ready = self._ready, {}
        return list(ready.values())

    # --- inside

    def _resume(self, token: str, selection: Selection, interval_ns: int) -> Watch | SnapshotReason:
        run, _, rest = token.partition(".")
        number, _, seq = rest.partition(".")
        if not (run.isalnum() and number.isdecimal() and seq.isdecimal() and len(rest) <= 40):
            raise WatchRefused("resume_token is not one of ours; start without it", is_limit=False)
        if run != self._run:
            return SnapshotReason.OTHER_NODE
        watch = self._watches.get(int(number))
        if watch is None:
            return SnapshotReason.EXPIRED
        if watch.selection != selection:
            return SnapshotReason.OTHER_SELECTION
        held = watch.held_bytes
        is_known = watch.rewind(int(seq))
        self.held_bytes += watch.held_bytes - held
        if not is_known:
            return SnapshotReason.EXPIRED
        watch.parked_ns = None
        watch.interval_ns = interval_ns
        self._parked.pop(watch.number, None)
        self._activate(watch)
        if watch.queue:
            self._ready[watch.number] = watch
        return watch

    def _select(self, selection: Selection) -> list[EntryKey]:
        """The entries of a selection that may have state now; they are read when their batch is taken."""
        if selection.key is not None:
            types = self._source.types_of(selection.system, selection.key)
            named = [EntryKey(selection.system, selection.key, name) for name in types]
            return [key for key in named if selection.has(key) and self._source.peek(key) is not None]
        most = self._options.keys_max
        keys = self._source.keys_up_to(most, selection.system, selection.prefix, selection.type_name)
        if keys is None:
            raise WatchRefused(self._too_many(), is_limit=True)
        return keys

    def _too_many(self) -> str:
        return f"more than {self._options.keys_max} entries are selected, the limit of a watch; name a longer prefix"

    def _index(self, watch: Watch) -> dict[int, Watch]:
        """The watches that are told of the same changes."""
        selection = watch.selection
        if selection.key is None:
            return self._by_prefix.setdefault(selection.system, {})
        return self._by_key.setdefault((selection.system, selection.key), {})

    def _activate(self, watch: Watch) -> None:
        if watch.is_free and watch.has_work and watch.number in self._watches:
            self._active[watch.number] = watch

    def _take(self, watch: Watch, count: int, now_ns: int) -> int:
        """Takes the next batch; how many entries were read for it."""
        events: list[WatchEvent] = []
        size_bytes = reads = 0
        pending = watch.dirty if watch.is_complete else watch.snapshot
        before = watch.held_bytes
        while pending and reads < count and size_bytes < BATCH_SIZE_BYTES_MAX:
            key, is_lagged = pending.popitem(last=False)
            reads += 1
            event = self._event(watch, key, is_lagged=is_lagged)
            if event is not None:
                events.append(event)
                size_bytes += _size(event)
        selection = watch.selection
        if not watch.is_complete and not watch.snapshot and not watch.shown and selection.key is not None:
            key = EntryKey(selection.system, selection.key, selection.type_name)
            events.append(WatchEvent(WatchKind.ABSENT, key))
        watch.taken(events, size_bytes, now_ns)
        self.held_bytes += watch.held_bytes - before
        if self.held_bytes > self._options.held_bytes_max and not self._make_room(self._options.watches_max):
            self._finish(watch, "limit_reached", "the watches of this node hold too much, its limit; watch less")
        return max(reads, 1)

    def _event(self, watch: Watch, key: EntryKey, *, is_lagged: bool) -> WatchEvent | None:
        """The event of an entry for the reader; None if it has been shown the same state."""
        is_latest = watch.selection.is_latest
        if is_latest and key.type_name != Y_DOCUMENT.name:
            view = self._source.peek(key)
            if view is not None and length_of(view) <= OFFLOAD_BYTES_MIN:
                return self._latest(watch, key, view, is_lagged=is_lagged)
        old, new = watch.shown.get(key), self._read(key)
        is_expired = key in watch.expired
        watch.expired.discard(key)
        if new is None:
            if old is None:
                return None
            del watch.shown[key]
            watch.held_bytes -= old.size_bytes
            kind = WatchKind.DELETED
        elif old is not None and old.version == new.version:
            return None
        else:
            kept = watch.shown[key] = Shown(new.version, size_bytes=SHOWN_BYTES) if is_latest else new
            watch.held_bytes += kept.size_bytes - (old.size_bytes if old is not None else 0)
            kind = WatchKind.CHANGED if watch.is_complete else WatchKind.PRESENT
        compared = Comparison(None if is_latest or kind is WatchKind.PRESENT else old, new, is_latest)
        event = WatchEvent(
            kind,
            key,
            had=compared.old is not None,
            difference=compared,
            is_lagged=is_lagged,
            is_expired=is_expired and new is None,
        )
        is_long = any(each is not None and each.is_long for each in (old, new))
        return event if is_long else told(event)

    def _latest(self, watch: Watch, key: EntryKey, view: EntryView, *, is_lagged: bool) -> WatchEvent | None:
        """The event of an entry that is there, for a reader who wants no more than its current value."""
        old, version = watch.shown.get(key), view.version
        if old is not None and old.version == version:
            return None
        watch.expired.discard(key)
        kept = watch.shown[key] = Shown(version, size_bytes=SHOWN_BYTES)
        watch.held_bytes += kept.size_bytes - (0 if old is None else old.size_bytes)
        kind = WatchKind.CHANGED if watch.is_complete else WatchKind.PRESENT
        return WatchEvent(kind, key, view.value(), is_lagged=is_lagged)

    def _read(self, key: EntryKey) -> Shown | None:
        """The value of an entry; one object for all watches that read the same version."""
        # A document that is decoded anew is another edition of itself, and would be told as a change.
        view = self._source.read(key) if key.type_name == Y_DOCUMENT.name else self._source.peek(key)
        if view is None:
            return None
        shown = self._shared.get(key)
        if shown is None or shown.version != view.version:
            shown = self._shared[key] = shown_of(key.type_name, view)
        return shown

    def _make_room(self, watches_max: int) -> bool:
        """Forgets readers that are away, the longest one first, while a bound is exceeded; whether that was enough."""
        options = self._options
        while len(self._watches) > watches_max or self.held_bytes > options.held_bytes_max:
            if not self._parked:
                return False
            self._drop(next(iter(self._parked.values())))
        return True

    def _finish(self, watch: Watch, end: WatchEnd, detail: str) -> None:
        """Ends a watch, and has its reader told."""
        watch.end, watch.detail = end, detail
        self._drop(watch)
        self._ready[watch.number] = watch

    def _drop(self, watch: Watch) -> None:
        for table in (self._watches, self._active, self._parked):
            table.pop(watch.number, None)
        same = self._index(watch)
        same.pop(watch.number, None)
        if not same:
            selection = watch.selection
            if selection.key is None:
                del self._by_prefix[selection.system]
            else:
                del self._by_key[selection.system, selection.key]
        self.held_bytes -= watch.held_bytes
        watch.held_bytes = 0


def _size(event: WatchEvent) -> int:
    size = size_of(event.key.key) + size_of(event.new)
    return size + sum([size_of(part) for part in (event.old, event.difference) if part is not None])
