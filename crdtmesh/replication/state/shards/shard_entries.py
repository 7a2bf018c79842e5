"""The entries of one shard, found by name (for callers) or by number (for the dot index and the disk).

An entry that was loaded from disk stays *packed*, that is, kept as its encoded row, until it is first used. Most
entries of a large node are never read, and decoding one takes thirty times as long as loading its row, and three times
the memory. An entry that is no longer used is packed again (`decoded_entries`).

The module is long because all its methods maintain the same tables of names and numbers.
"""

from array import array
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from heapq import merge
from itertools import repeat
from typing import Any, Final

from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM, VOTERS_PREFIX, VOTERS_TYPE
from crdtmesh.replication.options import DECODED_ENTRIES_MAX, ENTRIES_PER_SHARD_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.decoded_entries import DecodedEntries
from crdtmesh.replication.state.entries.entry import Entry, EntryView
from crdtmesh.replication.state.entries.events import AnyType, EntryName
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE, with_pieces
from crdtmesh.replication.state.entries.named_entries import NamedEntries
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.replication.state.entries.packing import (
    CACHED_ROW_BYTES_MAX,
    UnpackedEntry,
    is_bottom_in,
    name_in,
    names_in,
    read_row,
    write_row,
)
from crdtmesh.replication.state.shards.sorted_keys import SortedKeys

_NOTHING: Final[Mapping[bytes, int]] = frozendict()

# Larger entries stay decoded, because they are mostly payload, and encoding a batch of them would stall the loop.
REPACKED_BYTES_MAX: Final = 4_096


class ShardEntries:
    """The entries of a shard. Each entry keeps its number for its whole lifetime.

    After an entry is dropped, rows on disk still refer to its number until a checkpoint calls `settle`. The number
    therefore stays reserved: the entry gets it back if it is recreated, and no other entry can take it. This ensures
    that the disk never has two rows for one name or one number.

    Args:
        table: the replica ids of the shard's dots.
        decoded: the replica's budget for decoded entries.

    Attributes:
        piece_rows: for each entry number, the dots of the large Yjs updates that have their own rows on disk
            (`large_pieces`).
        unlisted: the numbers of the empty entries that listings skip. Call `relist` when one of them changes.
    """

    __slots__ = (
        "_by_type",
        "_decoded",
        "_dropped",
        "_free",
        "_listed",
        "_numbered",
        "_orders",
        "_packed_at",
        "_pieces",
        "_returned",
        "_system",
        "_table",
        "_version",
        "_versions",
        "_voter_lists",
        "piece_rows",
        "unlisted",
    )

    def __init__(self, system: str, table: ReplicaTable, decoded: DecodedEntries | None = None) -> None:
        self._decoded = DecodedEntries(DECODED_ENTRIES_MAX) if decoded is None else decoded
        self._system = system
        self._table = table
        # `_by_type` maps type and key to the entry number; a flat map with tuple keys would take 72 bytes more per
        # entry. Keys stay in UTF-8, as in the rows, which makes startup 10 % faster. `_numbered` maps the number to the
        # entry, or to its encoded row if it is not decoded yet.
        self._by_type: dict[str, dict[bytes, int]] = {}
        self._numbered: list[Entry | bytes | None] = []
        # The separately stored large updates of Yjs documents that are not decoded yet, by entry number
        # (`large_pieces`).
        self._pieces: dict[int, dict[Dot, bytes]] = {}
        self.piece_rows: dict[int, set[Dot]] = {}
        # The versions of entries that `repack` turned back into rows, by entry number. Decoding restores the version,
        # because restarting at 1 would give two different states the same version. Other rows have version 1.
        self._versions = array("Q")
        # By entry number, `DecodedEntries.packed_count` when the budget made the entry be packed; 0 otherwise.
        self._packed_at = array("Q")
        # Numbers of the entries that `voter_lists` yields. Cached because every quorum operation may need them.
        self._voter_lists: set[int] = set()
        self._free: list[int] = []
        # `_dropped`: the entries removed since the last checkpoint, whose rows may still be on disk. `_returned`: the
        # entries that were removed and then recreated in that time.
        self._dropped: dict[tuple[str, str], int] = {}
        self._returned: dict[tuple[str, str], Entry] = {}
        # The sorted keys of each type that has been listed. Adding rows in bulk discards them.
        self._orders: dict[str, SortedKeys] = {}
        # Like `_orders`, without the entries in `unlisted`. A type is added when a listing first meets an empty entry.
        # A deleted entry stays until its events are trimmed, and each listing would otherwise visit it again.
        self._listed: dict[str, SortedKeys] = {}
        self.unlisted: set[int] = set()
        # The highest version of any dropped entry. New entries start here, so a recreated entry reuses no version.
        self._version = 0

    def __len__(self) -> int:
        """Returns the number of entries, including empty entries."""
        return sum(map(len, self._by_type.values()))

    def __iter__(self) -> Iterator[Entry]:
        """Yields all entries for reading only. Entries that are still encoded are decoded temporarily."""
        for _, number in self.names():
            if (entry := self.peek(number)) is not None:
                yield entry

    def names(self) -> Iterator[tuple[EntryName, int]]:
        """Yields the name and number of every entry. Decodes no entries."""
        for type_name, numbers in self._by_type.items():
            for key, number in numbers.items():
                yield EntryName(key.decode(), type_name), number

    def numbers(self) -> list[int]:
        """Returns the number of every entry, in the order of `names`."""
        return [number for numbers in self._by_type.values() for number in numbers.values()]

    @property
    def types(self) -> Collection[str]:
        """The type names of all current and former entries."""
        return self._by_type.keys()

    def keys_of(self, type_name: str) -> Mapping[bytes, int]:
        """Returns a live mapping from UTF-8 key to entry number for all entries of a type."""
        return self._by_type.get(type_name, _NOTHING)

    def types_of(self, key: str) -> list[str]:
        """Returns the sorted type names of the entries under a key."""
        data = key.encode()
        return sorted(type_name for type_name, numbers in self._by_type.items() if data in numbers)

    def find(self, name: tuple[str, str]) -> Entry | None:
        """Returns the entry with this name, which may be empty, or None.

        An encoded row is decoded, and stays decoded while it is in use.
        """
        # `_number_of` and `numbered` are inlined, because every update comes here several times on every node.
        numbers = self._by_type.get(name[1])
        number = None if numbers is None else numbers.get(name[0].encode())
        if number is None:
            return None
        entry = self._numbered[number]
        if type(entry) is Entry:
            entry.is_used = True
            return entry
        return self.numbered(number)

    def _number_of(self, name: tuple[str, str]) -> int | None:
        numbers = self._by_type.get(name[1])
        return None if numbers is None else numbers.get(name[0].encode())

    def numbered(self, number: int) -> Entry | None:
        """Returns the entry with this number, or None if it was dropped.

        An encoded row is decoded, and stays decoded while it is in use.
        """
        entry = self._numbered[number]
        if type(entry) is bytes:
            entry = self._numbered[number] = self._unpacked(number, entry)
            self._pieces.pop(number, None)
            self.track(entry)
            if number < len(self._packed_at) and self._packed_at[number]:
                self._decoded.unpacked(self._packed_at[number])
                self._packed_at[number] = 0
        return entry  # type: ignore[return-value]  # it was decoded if it was bytes

    def name_of(self, number: int) -> tuple[str, str]:
        """Returns the key and type of an existing entry without decoding it."""
        entry = self._numbered[number]
        return name_in(entry) if type(entry) is bytes else entry.name  # type: ignore[union-attr]

    def peek(self, number: int) -> Entry | None:
        """Returns the entry with this number for reading only. If it is still encoded, it is decoded temporarily."""
        entry = self._numbered[number]
        return self._unpacked(number, entry) if type(entry) is bytes else entry  # type: ignore[return-value]

    def peek_view(self, key: EntryKey) -> EntryView | None:
        """Returns a read-only view of an entry, or None if it is missing or empty.

        An entry that is still encoded is decoded lazily and temporarily.
        """
        number = self._number_of(key[1:])
        if number is None:
            return None
        row = self.packed(number)
        if row is not None:
            version = self._version_of(number)
            return None if is_bottom_in(row) else PackedEntry(key, row, version, partial(self._unpacked, number, row))
        entry = self.peek(number)
        return None if entry is None or entry.is_bottom else entry

    def packed(self, number: int) -> bytes | None:
        """Returns an entry's encoded row. None if the entry is dropped, decoded, or stored in several rows."""
        entry = self._numbered[number]
        return entry if type(entry) is bytes and number not in self._pieces else None

    def small_row(self, number: int, bytes_max: int) -> bytes | None:
        """Returns an entry's row; None if it exceeds `bytes_max`, or if the entry is dropped or a Yjs document.

        A decoded entry keeps its row for other peers and for the next checkpoint.
        """
        entry = self._numbered[number]
        if isinstance(entry, Entry):
            if entry.size_bytes > REPACKED_BYTES_MAX or entry.name.type_name == DOCUMENT_TYPE:
                return None
            row = entry.row or write_row(entry.name, entry.data_type, entry.store, self._table)
            if len(row) <= CACHED_ROW_BYTES_MAX:
                entry.row = row
            return row if len(row) <= bytes_max else None
        if entry is None or len(entry) > bytes_max:
            return None
        return None if DOCUMENT_TYPE in self._by_type and name_in(entry)[1] == DOCUMENT_TYPE else entry

    def replaceable(
        self, type_name: str, keys: Sequence[bytes], stores: dict[int, Any], *, encodes: bool
    ) -> tuple[list[int], list[bytes | None]]:
        """Packs the entries with these keys, and returns their numbers and the rows that `put_rows` may replace.

        A new name has the number -1 and an empty row. The row is None if a change of the entry needs `make`. The type
        must not be that of a Yjs document.

        Args:
            stores: receives the stores of the entries that this call has packed, by number. The caller owns them.
            encodes: whether to pack an entry whose row must be encoded first.
        """
        numbers = list(map(self.keys_of(type_name).get, keys, repeat(-1)))
        numbered, unlisted = self._numbered, self.unlisted
        rows: list[bytes | None] = []
        for key, number in zip(keys, numbers, strict=True):
            if number < 0:
                rows.append(None if self._dropped and (key.decode(), type_name) in self._dropped else b"")
                continue
            entry = numbered[number]
            # An entry that is not tracked may be pinned by a transfer (`Shard.pin`).
            if isinstance(entry, Entry) and (encodes or entry.row) and entry in self._decoded.queue:
                self.repack(entry)
                stores[number] = entry.store
            row = numbered[number]
            rows.append(
                row if type(row) is bytes and len(row) <= REPACKED_BYTES_MAX and number not in unlisted else None
            )
        return numbers, rows

    def reserve(self, name: tuple[str, str]) -> int:
        """Returns a number for a name that `replaceable` has reported as new. `put_rows` must follow."""
        number = self._number_for(name)
        self._take(name, number)
        return number

    def put_rows(self, numbers: Sequence[int], rows: Sequence[bytes]) -> list[int]:
        """Sets the non-empty rows of replaceable or reserved entries, and returns their previous versions."""
        numbered, versions = self._numbered, self._versions
        versions.extend([1] * (len(numbered) - len(versions)))
        before = [self._version if numbered[number] is None else versions[number] for number in numbers]
        for number, row, version in zip(numbers, rows, before, strict=True):
            numbered[number] = row
            versions[number] = version + 1
        return before

    def track(self, entry: Entry) -> None:
        """Counts a decoded entry toward the budget, so that it is packed once it is cold."""
        decoded = self._decoded
        if entry not in decoded.queue:
            decoded.queue[entry] = self._pack_cold
            decoded.room -= 1

    def untrack(self, entry: Entry) -> None:
        """Keeps an entry decoded until it is tracked again."""
        self._decoded.queue.pop(entry, None)

    def _pack_cold(self, entry: Entry) -> None:
        self.repack(entry)
        if entry.is_repacked:
            if entry.number >= len(self._packed_at):
                self._packed_at.extend([0] * (len(self._numbered) - len(self._packed_at)))
            self._packed_at[entry.number] = self._decoded.packed_count

    def repack(self, entry: Entry) -> None:
        """Replaces a small decoded entry by its row, to save memory. If it is dirty, a checkpoint writes that row.

        Does nothing if the entry is large, expired, empty, recently recreated, a Yjs document, or has an open snapshot.
        The checkpoint that follows its next change tracks it again.
        """
        number = entry.number
        if entry.size_bytes > REPACKED_BYTES_MAX or entry.name.type_name == DOCUMENT_TYPE:
            return
        is_returned = bool(self._returned) and entry.name in self._returned
        is_busy = entry.is_hidden or entry.open_snapshot is not None or is_returned
        if is_busy or self._numbered[number] is not entry or entry.data_type.is_bottom(entry.store):
            return
        self._numbered[number] = entry.row or write_row(entry.name, entry.data_type, entry.store, self._table)
        entry.is_repacked = True
        if number >= len(self._versions):
            self._versions.extend([1] * (len(self._numbered) - len(self._versions)))
        self._versions[number] = entry.version
        self._decoded.queue.pop(entry, None)

    def repack_named(self, type_name: str, key: str) -> None:
        """Applies `repack` to an entry, unless that is missing, packed or pinned."""
        number = self.keys_of(type_name).get(key.encode())
        entry = None if number is None else self._numbered[number]
        if isinstance(entry, Entry) and entry in self._decoded.queue:
            self.repack(entry)

    def _version_of(self, number: int) -> int:
        return self._versions[number] if number < len(self._versions) else 1

    def is_taken(self, number: int) -> bool:
        """Returns True if an entry has this number."""
        return self._numbered[number] is not None

    def is_bottom(self, number: int) -> bool:
        """Returns True if the entry with this number is missing or empty. Does not decode it."""
        entry = self._numbered[number]
        if entry is None:
            return True
        if number in self._pieces:
            return False
        return is_bottom_in(entry) if type(entry) is bytes else entry.is_bottom  # type: ignore[union-attr]

    def decode(self, number: int, data: bytes) -> UnpackedEntry:
        """Decodes the row of an entry, which stays packed."""
        try:
            return read_row(data, self._table)
        except CrdtError as error:
            # Raise a storage error, so that a peer whose message touched the entry is not blamed.
            raise CorruptRecord(f"the row of entry {number} can't be read: {error}; restore a backup") from error

    def _unpacked(self, number: int, data: bytes) -> Entry:
        row = self.decode(number, data)
        entry = Entry(self._system, row.name, number, row.data_type)
        entry.store, entry.size_bytes, entry.version = row.store, len(data), self._version_of(number)
        pieces = self._pieces.get(number)
        if pieces is not None:
            entry.store = with_pieces(row.store, pieces, self._table)
            entry.size_bytes += sum(map(len, pieces.values()))
        elif entry.size_bytes <= CACHED_ROW_BYTES_MAX:
            entry.row = data
        return entry

    def make(self, name: EntryName, data_type: AnyType) -> Entry:
        """Returns the entry with this name, and creates it if necessary.

        Raises:
            LimitExceeded: the shard is full, or the entry was created while its type was unknown. Nothing was changed.
        """
        entry = self.find(name)
        if entry is not None:
            if type(entry.data_type) is not type(data_type):
                raise LimitExceeded(f"type {name.type_name!r:.64} became known while the node ran; restart it")
            return entry
        entry = Entry(self._system, name, self._number_for(name), data_type)
        entry.version = self._version
        self._take(name, entry.number)
        self._numbered[entry.number] = entry
        self.track(entry)
        if name in self._dropped:
            del self._dropped[name]
            self._returned[name] = entry
        return entry

    def _number_for(self, name: tuple[str, str]) -> int:
        if name in self._dropped:
            return self._dropped[name]
        if self._free:
            return self._free.pop()
        number = len(self._numbered)
        if number >= ENTRIES_PER_SHARD_MAX:
            raise LimitExceeded(f"a shard of {self._system!r:.64} holds {ENTRIES_PER_SHARD_MAX} entries, its limit")
        self._numbered.append(None)
        return number

    def require_room(self, count: int) -> None:
        """Checks that the shard has capacity for `count` new entries.

        Raises:
            LimitExceeded: the shard would exceed its limit.
        """
        if len(self) + len(self._dropped) + count > ENTRIES_PER_SHARD_MAX:
            raise LimitExceeded(f"a shard of {self._system!r:.64} holds {ENTRIES_PER_SHARD_MAX} entries, its limit")

    def refused_rows(self, rows: NamedEntries) -> list[EntryName]:
        """Returns the names of the rows that `add_rows` must not get.

        A name must be new. An added row starts at version 1, which a dropped entry of the same name may have used for
        another state. All rows are therefore refused once this shard has dropped any entry that had changed.
        """
        if self._version:
            return list(rows.names())
        refused = [EntryName(*name) for name in self._dropped if rows.has(*name)]
        for type_name, by_key in rows.by_type.items():
            refused += [EntryName(key.decode(), type_name) for key in self.keys_of(type_name) if key in by_key]
        return refused

    def add_rows(self, rows: NamedEntries) -> list[int]:
        """Adds entries as rows, and returns their numbers. Check `refused_rows` and `require_room` first."""
        added: list[int] = []
        for type_name, by_key in rows.by_type.items():
            remaining = iter(by_key.values())
            numbers = [self._free.pop() for _ in range(min(len(self._free), len(by_key)))]
            for number in numbers:
                self._numbered[number] = next(remaining)
            first = len(self._numbered)
            self._numbered.extend(remaining)
            numbers.extend(range(first, len(self._numbered)))
            self._by_type.setdefault(type_name, {}).update(zip(by_key, numbers, strict=True))
            self._orders.pop(type_name, None)
            added += numbers
        self._relist_all()
        self._find_voter_lists()
        return added

    def restore(self, name: EntryName, data_type: AnyType, number: int, store: Any, size_bytes: int) -> Entry:
        """Restores a decoded entry from disk under its number; see `restore_row`."""
        entry = Entry(self._system, name, number, data_type)
        entry.store, entry.size_bytes, entry.version = store, size_bytes, 1
        self._put_back(name, number, entry)
        return entry

    def restore_row(self, number: int, data: bytes) -> None:
        """Restores an entry from disk under its number, without decoding it. Skipped numbers are left for later rows.

        Raises:
            CodecError: the row does not start like an entry.
            ValueError: the number or the name is taken, or the number is out of bounds.
        """
        self._put_back(name_in(data), number, data)

    def restore_piece(self, number: int, dot: Dot, data: bytes) -> None:
        """Restores one separately stored update of a Yjs document whose main row is already loaded.

        Raises:
            ValueError: no entry with this number is loaded and still encoded.
        """
        if not (number < len(self._numbered) and type(self._numbered[number]) is bytes):
            raise ValueError(f"entry number {number}, to which a piece belongs, has no row")
        self._pieces.setdefault(number, {})[dot] = data
        self.piece_rows.setdefault(number, set()).add(dot)

    def restore_rows(self, numbers: Sequence[int], rows: Sequence[bytes]) -> bool:
        """Restores many entries from disk without decoding them. Their numbers must ascend.

        Returns:
            False, without changing anything, if the numbers are out of bounds or not above all existing numbers.

        Raises:
            CodecError: a row does not start like an entry. The table must not be used afterwards.
            ValueError: two entries have the same name. The table must not be used afterwards.
        """
        numbered = self._numbered
        first, last = numbers[0], numbers[-1]
        if not len(numbered) <= first <= last < ENTRIES_PER_SHARD_MAX:
            return False
        count = len(self)
        self._orders.clear()
        self._relist_all()
        names_in(zip(numbers, rows, strict=True), self._by_type)
        if len(self) != count + len(rows):
            raise ValueError(f"one of the entries {first} to {last} has the same name as another entry")
        numbered.extend([None] * (first - len(numbered)))
        if last - first == len(rows) - 1:
            numbered.extend(rows)
        else:
            numbered.extend([None] * (last + 1 - first))
            for number, data in zip(numbers, rows, strict=True):
                numbered[number] = data
        return True

    def _put_back(self, name: tuple[str, str], number: int, entry: Entry | bytes) -> None:
        numbered = self._numbered
        if number == len(numbered) < ENTRIES_PER_SHARD_MAX:
            numbered.append(None)
        elif not 0 <= number < ENTRIES_PER_SHARD_MAX:
            raise ValueError(f"entry number {number} of {name[0]!r:.64} is out of bounds")
        elif number > len(numbered):
            numbered.extend([None] * (number + 1 - len(numbered)))
        if numbered[number] is not None or self._number_of(name) is not None:
            raise ValueError(f"entry number {number} of {name[0]!r:.64} is taken, or its name is")
        self._take(name, number)
        numbered[number] = entry

    def _take(self, name: tuple[str, str], number: int) -> None:
        key, type_name = name
        if type_name not in self._by_type:
            self._by_type[type_name] = {}
        data = key.encode()
        self._by_type[type_name][data] = number
        if type_name in self._orders:
            self._orders[type_name].add(data)
            if type_name in self._listed:
                self._listed[type_name].add(data)
        if type_name == VOTERS_TYPE and key.startswith(VOTERS_PREFIX):
            self._voter_lists.add(number)

    def restored(self) -> None:
        """Finishes loading from disk: finds the voter lists, and marks unused numbers as free."""
        self._find_voter_lists()
        if len(self) < len(self._numbered):
            self._free = [number for number, entry in enumerate(self._numbered) if entry is None]

    def _find_voter_lists(self) -> None:
        if self._system == MESH_SYSTEM:
            lists = self.keys_of(VOTERS_TYPE).items()
            self._voter_lists.update(number for key, number in lists if key.startswith(VOTERS_PREFIX.encode()))

    def drop_unused(self, entry: Entry) -> None:
        """Undoes `make` for an entry to which nothing was applied."""
        self._remove(entry)
        if self._returned.pop(entry.name, None) is None:
            self._free.append(entry.number)
        else:
            self._dropped[entry.name] = entry.number

    def drop(self, entry: Entry) -> None:
        """Removes an empty entry. Its number stays reserved until a checkpoint has deleted its row (`settle`)."""
        self._remove(entry)
        self._version = max(self._version, entry.version)
        self._returned.pop(entry.name, None)
        self._dropped[entry.name] = entry.number
        entry.number = -1

    @property
    def dropped(self) -> list[int]:
        """The numbers of the entries that were dropped since the last checkpoint and not recreated."""
        return list(self._dropped.values())

    @property
    def returned(self) -> list[Entry]:
        """The entries that were dropped and then recreated since the last checkpoint."""
        return list(self._returned.values())

    def settle(self) -> None:
        """Frees the numbers of dropped entries. Called when a checkpoint has deleted or replaced their rows."""
        self._free += self._dropped.values()
        self._dropped, self._returned = {}, {}

    def sorted(
        self, prefix: str = "", after: tuple[str, str] = ("", ""), *, has_companions: bool = True
    ) -> Iterator[Entry]:
        """Yields the non-empty entries with a key prefix, ordered by key and type. They must not be changed.

        The listing starts after the key and type in `after`.
        """
        for _, number in self.sorted_names(prefix, after, has_companions=has_companions, has_empty=False):
            entry = self.peek(number)
            if entry is not None and not entry.is_bottom:
                yield entry

    def sorted_names(
        self,
        prefix: str = "",
        after: tuple[str, str] = ("", ""),
        only: str = "",
        *,
        has_companions: bool = True,
        has_empty: bool = True,
    ) -> Iterator[tuple[EntryName, int]]:
        """Yields the names and numbers of entries in order, restricted to the type `only` if given. Decodes no entries.

        Complexity: O(entries yielded), except that the first listing of a type sorts its keys. Without `has_empty`, an
        empty entry is visited only by the first listing that reaches it.
        """
        types = [type_name for type_name in self._by_type if only in ("", type_name)]
        first = max(prefix, after[0])
        by_type = [self._names_from(first, each, has_companions=has_companions, has_empty=has_empty) for each in types]
        for name in merge(*by_type):
            if not name.key.startswith(prefix):
                return
            if not has_companions and SEPARATOR in name.key:
                continue
            number = self._number_of(name)
            if name > after and number is not None:  # None if it was dropped during the iteration
                if has_empty or not self.is_bottom(number):
                    yield name, number
                else:
                    self._unlist(name, number)

    def _unlist(self, name: EntryName, number: int) -> None:
        if number not in self.unlisted:
            if name.type_name not in self._listed:
                self._listed[name.type_name] = self._ordered(name.type_name).copy()
            self._listed[name.type_name].remove(name.key.encode())
            self.unlisted.add(number)

    def relist(self, entry: Entry) -> None:
        """Makes listings visit an entry in `unlisted` again."""
        self.unlisted.remove(entry.number)
        self._listed[entry.name.type_name].add(entry.name.key.encode())

    def _relist_all(self) -> None:
        self._listed.clear()
        self.unlisted.clear()

    def live_names(self, prefix: str = "", only: str = "") -> Iterator[EntryName]:
        """Yields the names of non-empty entries in order, restricted to the type `only` if given.

        Skips companion entries, and decodes no entries.
        """
        for name, _ in self.sorted_names(prefix, only=only, has_companions=False, has_empty=False):
            yield name

    def keys_below(self, prefix: str, type_name: str) -> list[bytes]:
        """Returns the sorted UTF-8 keys of one type that start with a prefix, including those of empty entries."""
        if type_name not in self._by_type:
            return []
        start = prefix.encode()
        return self._ordered(type_name).between(start, start + b"\xff")  # 0xff never occurs in UTF-8

    def _names_from(self, first: str, type_name: str, *, has_companions: bool, has_empty: bool) -> Iterator[EntryName]:
        """Yields a type's names in order. Without `has_companions`, it yields only the first companion of each entry.

        A projection has a companion for each source. The first is still yielded, because a merge would otherwise search
        through a type that has nothing but companions.
        """
        keys = self._keys_from(first, type_name, has_empty=has_empty)
        while (data := next(keys, None)) is not None:
            key = data.decode()
            yield EntryName(key, type_name)
            if not has_companions and SEPARATOR in key:
                after_companions = key.partition(SEPARATOR)[0] + "\1"
                keys = self._keys_from(after_companions, type_name, has_empty=has_empty)

    def _keys_from(self, first: str, type_name: str, *, has_empty: bool) -> Iterator[bytes]:
        listed = None if has_empty else self._listed.get(type_name)
        return (self._ordered(type_name) if listed is None else listed).starting_at(first.encode())

    def sort_keys(self) -> int:
        """Sorts the keys of each type that has not been listed yet, and returns their number."""
        unsorted = [type_name for type_name in self._by_type if type_name not in self._orders]
        for type_name in unsorted:
            self._ordered(type_name)
        return sum([len(self._by_type[type_name]) for type_name in unsorted])

    def _ordered(self, type_name: str) -> SortedKeys:
        if type_name not in self._orders:
            self._orders[type_name] = SortedKeys(self._by_type[type_name])
        return self._orders[type_name]

    def voter_lists(self) -> Iterator[Entry]:
        """Yields the non-empty voter lists, which are in the internal system `_mesh`. Complexity: O(voter lists)."""
        return (e for number in self._voter_lists if (e := self.numbered(number)) is not None and not e.is_bottom)

    def _remove(self, entry: Entry) -> None:
        key, type_name = entry.name
        data = key.encode()
        del self._by_type[type_name][data]
        if type_name in self._orders:
            self._orders[type_name].remove(data)
            if entry.number in self.unlisted:
                self.unlisted.remove(entry.number)
            elif type_name in self._listed:
                self._listed[type_name].remove(data)
        self._decoded.queue.pop(entry, None)
        self._voter_lists.discard(entry.number)
        self._numbered[entry.number] = None
