"""Subscription: its filter, the changes that its reader was shown, and those that are still to be shown.

A subscription is in one of three states: free; a batch waits for the disk (`committing`); a batch waits for its reader
(`queue`). Only a free one takes the next batch. So a slow reader costs one batch and the names of the keys that changed
meanwhile, however often they changed. Delivered batches are kept for a while: a reader that comes back names the last
one that it got, and is given those behind it.
"""

import enum
from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.watch.differences import (
    Comparison,
    Difference,
    DocumentDifference,
    Shown,
    ShownDocument,
    difference,
    whole,
)

# Handed-over batches of a watch that a reader may be given again: more than gRPC and the kernel hold of a stream whose
# client is gone (64 KiB windows, some socket buffers).
KEPT_BATCHES_MAX: Final = 64
KEPT_SIZE_BYTES_MAX: Final = 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The entries of a system that are watched.

    Attributes:
        key: one key; None for all keys that begin with `prefix`.
        type_name: only entries of this type; empty for all.
        is_latest: events give an entry's current value, and nothing of the value shown before. So such a watch
            remembers no values.
    """

    system: str
    key: str | None = None
    prefix: str = ""
    type_name: str = ""
    is_latest: bool = False

    def has(self, key: EntryKey) -> bool:
        """Whether an entry is selected; cells beside entries never are."""
        if key.system != self.system or self.type_name not in ("", key.type_name) or SEPARATOR in key.key:
            return False
        return key.key.startswith(self.prefix) if self.key is None else key.key == self.key


class WatchKind(enum.IntEnum):
    """Kinds of events; the numbers of `crdtmesh.v1.StateChange.Kind`."""

    PRESENT = 1
    """Part of the snapshot."""
    ABSENT = 2
    """There is no state under the one key that is watched: the whole snapshot."""
    CHANGED = 3
    DELETED = 4


class SnapshotReason(enum.IntEnum):
    """Reasons why a snapshot begins; the numbers of `crdtmesh.v1.SnapshotReason`."""

    FIRST = 1
    OTHER_NODE = 2
    """The token is of another node, or of an earlier run of this one."""
    EXPIRED = 3
    """The reader was away for too long, or too much was underway."""
    OTHER_SELECTION = 4
    """The token is of a watch of other entries."""


class WatchEvent(NamedTuple):
    """One entry, and how it differs from the value that the reader was shown before.

    Attributes:
        new: PRESENT, and CHANGED without difference: the value now. Of a Yjs document: the new content, as an update.
        old: DELETED, and CHANGED without difference: the value shown before; None for an entry that is new.
        had: whether a value was shown before.
        difference: for sets, maps and Yjs documents that changed; a `Comparison` for a long entry until it is `told`.
        is_lagged: the reader was slow, and changes that it would have got one by one were joined into this one.
        is_expired: DELETED because its time was over, by this node's clock.
    """

    kind: WatchKind
    key: EntryKey
    new: PlainValue = None
    old: PlainValue = None
    had: bool = False
    difference: Difference | None = None
    is_lagged: bool = False
    is_expired: bool = False


def told(event: WatchEvent) -> WatchEvent | None:
    """The event with its difference; None if there is none. O(entry) for a long entry, in any thread."""
    compared = event.difference
    if not isinstance(compared, Comparison):
        return event
    old, new = compared.old, compared.new
    if new is None:
        return event._replace(old=None if old is None else whole(old), difference=None)
    if (event.kind is WatchKind.PRESENT or compared.is_latest) and not isinstance(new, ShownDocument):
        return event._replace(new=whole(new), difference=None)
    if old is not None and old.is_like(new):
        return None
    changed = difference(event.key.type_name, old, new)
    if changed is None:
        return event._replace(new=new.value, old=None if old is None else old.value, difference=None)
    brought = changed.new.news(changed.old) if isinstance(changed, DocumentDifference) else None
    return event._replace(new=brought, difference=changed)


class WatchBatch(NamedTuple):
    """Events that leave as one message.

    Attributes:
        seq: number within the watch, from 1.
        begins: a snapshot begins here, for this reason: the reader is to forget the entries that it has.
        events: in order.
        completes: the snapshot is complete with this batch.
        size_bytes: its memory, about.
    """

    seq: int
    begins: SnapshotReason | None
    events: tuple[WatchEvent, ...]
    completes: bool
    size_bytes: int

    @property
    def is_told(self) -> bool:
        """Whether the differences of all events are worked out."""
        return not any(isinstance(event.difference, Comparison) for event in self.events)

    @property
    def says_nothing(self) -> bool:
        """Whether its reader need not see it."""
        return not (self.events or self.begins or self.completes)

    def told(self) -> "WatchBatch":
        """The same batch with all differences worked out. Complexity: O(long entries)."""
        return self._replace(events=tuple(event for each in self.events if (event := told(each)) is not None))


WatchEnd = Literal["limit_reached", "storage_failed"]


class Watch:
    """One subscription; changed by `watches.Watches` only.

    Attributes:
        number: its name within the run of the node.
        selection: the watched entries.
        interval_ns: between batches, at least.
        begins: a snapshot begins with the next batch, and why.
        is_complete: the snapshot has been taken whole.
        snapshot: entries of the snapshot that are still to be taken, in order.
        dirty: entries that changed since they were shown; whether the reader missed changes of them.
        expired: those of them that have expired.
        own: versions of its only entry that its reader has made, and is not told of.
        is_early: whether changes by peers are shown before they are on this disk, since they are on the peers'.
        noted: the last version of its only entry that was reported to the watch.
        awaits_disk: whether a reported change may be on no disk yet.
        shown: the values that the reader was shown, or is about to be.
        committing: a batch that waits for the disk.
        queue: batches that wait for the reader.
        kept: batches that were handed over, the last ones.
        parked_ns: since when there is no reader; None while there is one.
        end: why it has ended; None while it goes on.
        detail: of the end, for people.
        held_bytes: its memory, about.
    """

    def __init__(
        self, number: int, selection: Selection, interval_ns: int, begins: SnapshotReason, *, is_early: bool = False
    ) -> None:
        self.number = number
        self.selection = selection
        self.interval_ns = interval_ns
        self.begins: SnapshotReason | None = begins
        self.is_complete = False
        self.snapshot: OrderedDict[EntryKey, bool] = OrderedDict()
        self.dirty: OrderedDict[EntryKey, bool] = OrderedDict()
        self.expired: set[EntryKey] = set()
        self.own: set[int] = set()
        self.is_early = is_early
        self.noted = 0
        self.awaits_disk = True
        self.shown: dict[EntryKey, Shown] = {}
        self.committing: WatchBatch | None = None
        self.queue: deque[WatchBatch] = deque()
        self.kept: deque[WatchBatch] = deque()
        self.parked_ns: int | None = None
        self.end: WatchEnd | None = None
        self.detail = ""
        self.held_bytes = 0
        self._seq = 0
        self._kept_bytes = 0
        self._free_ns = 0
        # The last batch had no room for all that had changed.
        self._is_cut = False

    @property
    def keys(self) -> int:
        """How many entries it remembers; one that was shown and changed counts twice."""
        return len(self.shown) + len(self.snapshot) + len(self.dirty)

    @property
    def is_free(self) -> bool:
        """Whether the next batch may be taken, once it is due."""
        return self.parked_ns is None and self.committing is None and not self.queue

    @property
    def has_work(self) -> bool:
        """Whether there are entries to put into a batch."""
        return not self.is_complete or bool(self.dirty)

    @property
    def is_on_disks(self) -> bool:
        """Whether the batch that was just taken shows only states that are on some disk, though perhaps not on this."""
        return (
            self.is_early and not self.awaits_disk and all(each.version <= self.noted for each in self.shown.values())
        )

    @property
    def due_ns(self) -> int:
        """When the next batch may be taken: a snapshot, or the rest of a batch that was cut, goes on at once."""
        return self._free_ns if self.is_complete and not self._is_cut else 0

    def mark(self, key: EntryKey, now_ns: int, *, is_expired: bool = False) -> None:
        """An entry has changed, or has expired; it is removed some seconds later, which is another change."""
        if key in self.snapshot:
            return
        if is_expired:
            self.expired.add(key)
        was_marked = key in self.dirty
        is_late = (bool(self.queue) or self.parked_ns is not None) and now_ns >= self._free_ns
        self.dirty[key] = self.dirty.get(key, False) or (was_marked and is_late)

    def taken(self, events: list[WatchEvent], size_bytes: int, now_ns: int) -> WatchBatch | None:
        """Makes a batch of events that were taken; None for an empty one."""
        completes = not self.is_complete and not self.snapshot
        self._is_cut = self.is_complete and bool(self.dirty)
        self.is_complete = self.is_complete or completes
        if not events and self.begins is None and not completes:
            return None
        self._seq += 1
        batch = WatchBatch(self._seq, self.begins, tuple(events), completes, size_bytes)
        self.begins = None
        self.committing = batch
        self.held_bytes += size_bytes
        self._free_ns = now_ns + self.interval_ns
        return batch

    def committed(self) -> None:
        """The batch is on disk, and may be read."""
        assert self.committing is not None
        self.queue.append(self.committing)
        self.committing = None

    def advance(self) -> None:
        """The reader has the first batch of the queue."""
        batch = self.queue.popleft()
        self.kept.append(batch)
        self._kept_bytes += batch.size_bytes
        while len(self.kept) > KEPT_BATCHES_MAX or self._kept_bytes > KEPT_SIZE_BYTES_MAX:
            dropped = self.kept.popleft()
            self._kept_bytes -= dropped.size_bytes
            self.held_bytes -= dropped.size_bytes

    def rewind(self, seq: int) -> bool:
        """Has the queue begin behind a batch that the reader has; False when a batch behind it is gone."""
        last = self._seq if self.committing is None else self.committing.seq - 1
        first = self.kept[0].seq if self.kept else self.queue[0].seq if self.queue else last + 1
        if not first - 1 <= seq <= last:
            return False
        while self.kept and self.kept[-1].seq > seq:
            batch = self.kept.pop()
            self._kept_bytes -= batch.size_bytes
            self.queue.appendleft(batch)
        while self.queue and self.queue[0].seq <= seq:
            self.advance()
        return True
