"""Entry of a shard, and the snapshot that a turn works on."""

from typing import Any, Protocol

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import value_of
from crdtmesh.replication.errors import SnapshotInUse
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.events import AnyType, EntryName


class EntryView(Protocol):
    """An entry for readers. It stays current: read the fields that are needed before the replica changes again."""

    @property
    def key(self) -> EntryKey:
        """Which entry."""
        ...

    @property
    def version(self) -> int:
        """Grows with every change of the entry in this run of the node."""
        ...

    @property
    def store(self) -> Any:
        """The live part; only the shard changes it."""
        ...

    @property
    def size_bytes(self) -> int:
        """At least its encoded size, as far as that is known."""
        ...

    @property
    def is_hidden(self) -> bool:
        """Whether the entry has expired: readers see none then."""
        ...

    def value(self) -> PlainValue:
        """The entry as fresh plain data. Complexity: O(entry)."""
        ...

    def copied(self) -> "EntryView":
        """The entry as it is now, to be read later or in another thread. Complexity: O(entry), in the time of C."""
        ...


class Entry:
    """The state of one `(key, type)`; changed by its shard only.

    Attributes:
        name: the same, within its shard.
        number: its place in the shard's index.
        data_type: joins, changes and encodes `store`.
        store: the live part.
        version: grows with every change.
        size_bytes: at least its encoded size, as far as that is known; measured again when it matters.
        is_dirty: changed since the last checkpoint took it.
        is_unsummed: changed since its fingerprint was summed up.
        is_untouched: nothing was ever joined with it, and it has no row on disk.
        is_large: it passed the soft limit, and that was reported.
        is_hidden: it has expired, and is about to be removed: readers see no entry.
        open_snapshot: the snapshot of the turn that is running, if any.
        changes: the log that `recent_changes` notes its changes in, if any.
        row: its row for the disk, if that was written since the last change; else empty. It is dropped when disk and
            fingerprint have it.
    """

    __slots__ = (
        "changes",
        "data_type",
        "is_dirty",
        "is_hidden",
        "is_large",
        "is_unsummed",
        "is_untouched",
        "key",
        "name",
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
        self.is_large = False
        self.is_unsummed = False
        self.is_untouched = True
        self.open_snapshot: Snapshot | None = None
        self.changes: Any = None
        self.row = b""

    @property
    def is_bottom(self) -> bool:
        """Whether the entry was never set, or all of it was removed: readers see none then."""
        return self.data_type.is_bottom(self.store)

    def value(self) -> PlainValue:
        """The entry as fresh plain data."""
        return value_of(self.data_type, self.store)

    def copied(self) -> EntryView:
        """The entry as it is now."""
        return EntryCopy(self.data_type, self)

    def detach(self) -> None:
        """Gives an open snapshot a store of its own, before an update that is not of its turn changes the entry."""
        snapshot = self.open_snapshot
        if snapshot is not None and snapshot.own_store is None:
            snapshot.own_store = self.data_type.copy(self.store)
            snapshot.own_version = self.version


class EntryCopy:
    """An entry as it was at one moment; see `EntryView.copied`."""

    __slots__ = ("_data_type", "is_hidden", "key", "size_bytes", "store", "version")

    def __init__(self, data_type: AnyType, view: EntryView) -> None:
        self._data_type = data_type
        self.key = view.key
        self.version = view.version
        self.size_bytes = view.size_bytes
        self.is_hidden = view.is_hidden
        self.store: Any = data_type.copy(view.store)

    def value(self) -> PlainValue:
        """The entry as fresh plain data."""
        return value_of(self._data_type, self.store)

    def copied(self) -> EntryView:
        """This object, as it never changes."""
        return self


class Snapshot:
    """An entry as it was when the snapshot was taken, with the updates made through the snapshot since.

    Until another update changes the entry it is the entry itself, and costs nothing. The holder closes it at the end of
    the turn. Every update of the key by this node goes through it meanwhile.
    """

    __slots__ = ("entry", "own_store", "own_version")

    def __init__(self, entry: Entry) -> None:
        if entry.open_snapshot is not None:
            raise SnapshotInUse(f"{key_text(entry.key.key)} has an open snapshot; run its turns one after the other")
        self.entry = entry
        self.own_store: Any = None
        self.own_version = 0
        entry.open_snapshot = self

    @property
    def key(self) -> EntryKey:
        """Which entry."""
        return self.entry.key

    @property
    def version(self) -> int:
        """The entry's version that this snapshot shows; updates through the snapshot do not raise it once detached."""
        return self.entry.version if self.own_store is None else self.own_version

    @property
    def size_bytes(self) -> int:
        """Size of the entry."""
        return int(self.entry.size_bytes)

    @property
    def is_detached(self) -> bool:
        """Whether the entry has changes that this snapshot does not show."""
        return self.own_store is not None

    @property
    def store(self) -> Any:
        """The live part; only the shard changes it."""
        return self.entry.store if self.own_store is None else self.own_store

    @property
    def is_hidden(self) -> bool:
        """Whether the entry has expired: its turn begins without state then."""
        return self.entry.is_hidden

    def value(self) -> PlainValue:
        """The snapshot as fresh plain data."""
        return value_of(self.entry.data_type, self.store)

    def copied(self) -> EntryView:
        """The snapshot as it is now."""
        return EntryCopy(self.entry.data_type, self)

    def close(self) -> None:
        """Ends the turn; closing twice is harmless."""
        if self.entry.open_snapshot is self:
            self.entry.open_snapshot = None
