"""Entries of a shard, and the snapshots that isolate an actor's turn from concurrent changes."""

from typing import Any, Protocol

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import value_of
from crdtmesh.replication.errors import SnapshotInUse
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.events import AnyType, EntryName
from crdtmesh.replication.state.entries.spare_store import SpareStore


class EntryView(Protocol):
    """Read-only view of an entry. It may be live, so read the fields you need before the replica changes again."""

    @property
    def key(self) -> EntryKey:
        """The key that identifies the entry."""
        ...

    @property
    def version(self) -> int:
        """A counter that increases with every change of the entry. It is not comparable across restarts."""
        ...

    @property
    def store(self) -> Any:
        """The CRDT's dot store. Only the shard may change it."""
        ...

    @property
    def size_bytes(self) -> int:
        """An upper estimate of the encoded size."""
        ...

    @property
    def is_hidden(self) -> bool:
        """Whether the entry has expired and is therefore hidden from readers."""
        ...

    def value(self) -> PlainValue:
        """Returns the value as newly allocated plain data. Complexity: O(entry)."""
        ...

    def copied(self) -> EntryView:
        """Returns a copy that can be read later or in another thread. Complexity: O(entry), in native code."""
        ...


class Entry:
    """The state of one `(key, type)`. Only its shard may change its store.

    Attributes:
        name: the key and type, without the system.
        number: identifies the entry on disk, and in the shard's index from dots to entries.
        data_type: the CRDT implementation that joins, mutates and encodes `store`.
        store: the CRDT's dot store, which holds the live dots and their values.
        version: increases with every change.
        size_bytes: an upper estimate of the encoded size. It is measured again when it nears a limit.
        is_dirty: True if the entry changed since a checkpoint last wrote it.
        needs_hashing: True if the entry changed since it was last hashed for comparison with peers (`fingerprints`).
        is_untouched: True if the entry was never written and has no row on disk, so that it can simply be dropped.
        is_over_soft_limit: True if the entry has passed the soft size limit and this was reported.
        is_repacked: True if the entry was replaced by its encoded row. Later changes go to another `Entry` object.
        is_used: True if the entry was looked up since `decoded_entries` last considered packing it.
        is_hidden: True if the entry has expired and awaits removal. Readers do not see it.
        open_snapshot: the snapshot of the running turn, if any.
        changes: the log in which `recent_changes` records the entry's changes, if any.
        row: the entry's cached encoding for the disk, or empty. It is dropped when the entry changes. A large row is
            also dropped when it has been both checkpointed and hashed.
    """

    __slots__ = (
        "changes",
        "data_type",
        "is_dirty",
        "is_hidden",
        "is_over_soft_limit",
        "is_repacked",
        "is_untouched",
        "is_used",
        "key",
        "name",
        "needs_hashing",
        "number",
        "open_snapshot",
        "row",
        "size_bytes",
        "store",
        "version",
    )

    def __init__(self, system: str, name: EntryName, number: int, data_type: AnyType) -> None:
        self.key = EntryKey(system, name.key, name.type_name)
        self.name = name
        self.number = number
        self.data_type = data_type
        self.store: Any = data_type.bottom()
        self.version = 0
        self.size_bytes = 0
        self.is_dirty = False
        self.is_hidden = False
        self.is_over_soft_limit = False
        self.needs_hashing = False
        self.is_untouched = True
        self.is_repacked = False
        self.is_used = False
        self.open_snapshot: Snapshot | None = None
        self.changes: Any = None
        self.row = b""

    @property
    def is_bottom(self) -> bool:
        """Whether the entry is empty: never written, or completely removed. Readers do not see it then."""
        return self.data_type.is_bottom(self.store)

    def value(self) -> PlainValue:
        """Returns the value as newly allocated plain data."""
        return value_of(self.data_type, self.store)

    def copied(self) -> EntryView:
        """Returns a copy of the entry in its current state."""
        return EntryCopy(self.data_type, self)

    def detach(self) -> None:
        """Gives the open snapshot its own copy of the store, so that the running turn does not see the next change.

        Call it before any change that does not come from that turn.
        """
        snapshot = self.open_snapshot
        if snapshot is not None and snapshot.own_store is None:
            if snapshot.spare is None:
                snapshot.own_store = self.data_type.copy(self.store)
            else:
                snapshot.own_store = snapshot.spare.take(self.store, self.version)
            snapshot.own_version = self.version


class EntryCopy:
    """An immutable copy of an entry; see `EntryView.copied`."""

    __slots__ = ("_data_type", "is_hidden", "key", "size_bytes", "store", "version")

    def __init__(self, data_type: AnyType, view: EntryView) -> None:
        self._data_type = data_type
        self.key = view.key
        self.version = view.version
        self.size_bytes = view.size_bytes
        self.is_hidden = view.is_hidden
        self.store: Any = data_type.copy(view.store)

    def value(self) -> PlainValue:
        """Returns the value as newly allocated plain data."""
        return value_of(self._data_type, self.store)

    def copied(self) -> EntryView:
        """Returns this object, because it is immutable."""
        return self


class Snapshot:
    """An entry as it was when the snapshot was opened, plus the updates made through the snapshot.

    It is copy-on-write: it shares the entry's store until an update from elsewhere changes the entry. While it is open,
    every local update of the key must go through it. The holder closes it at the end of the turn.

    Attributes:
        spare: if the holder sets it, the snapshot borrows its own store there instead of copying the entry's.
    """

    __slots__ = ("entry", "own_store", "own_version", "spare")

    def __init__(self, entry: Entry) -> None:
        if entry.open_snapshot is not None:
            raise SnapshotInUse(f"{key_text(entry.key.key)} has an open snapshot; run its turns one after the other")
        self.entry = entry
        self.own_store: Any = None
        self.own_version = 0
        self.spare: SpareStore | None = None
        entry.open_snapshot = self

    @property
    def key(self) -> EntryKey:
        """The key that identifies the entry."""
        return self.entry.key

    @property
    def version(self) -> int:
        """The entry version that the snapshot shows. It stops increasing once another writer has changed the entry."""
        return self.entry.version if self.own_store is None else self.own_version

    @property
    def size_bytes(self) -> int:
        """An upper estimate of the entry's encoded size."""
        return int(self.entry.size_bytes)

    @property
    def is_detached(self) -> bool:
        """Whether the snapshot has its own store, so that the entry may have changes that it does not show."""
        return self.own_store is not None

    @property
    def store(self) -> Any:
        """The dot store as the turn sees it. Only the shard may change it."""
        return self.entry.store if self.own_store is None else self.own_store

    @property
    def is_hidden(self) -> bool:
        """Whether the entry has expired, in which case the turn starts without state."""
        return self.entry.is_hidden

    def value(self) -> PlainValue:
        """Returns the snapshot's value as newly allocated plain data."""
        return value_of(self.entry.data_type, self.store)

    def copied(self) -> EntryView:
        """Returns a copy of the snapshot in its current state."""
        return EntryCopy(self.entry.data_type, self)

    def close(self) -> None:
        """Closes the snapshot at the end of the turn. Closing twice is harmless."""
        if self.entry.open_snapshot is self:
            self.entry.open_snapshot = None
            if self.spare is not None and self.own_store is not None:
                self.spare.give_back(self.own_store)
