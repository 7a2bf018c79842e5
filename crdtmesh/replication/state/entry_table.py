"""Table of the entries of one shard: by name for callers, by number for the index and the disk.

An entry from the disk stays as its row until it is first read. Most entries of a large node are never read, and
decoding one takes thirty times as long as reading its row, and three times the memory.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from heapq import merge
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.levels import MESH_SYSTEM, VOTERS_PREFIX, VOTERS_TYPE
from crdtmesh.replication.options import ENTRIES_PER_SHARD_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import Entry, EntryView
from crdtmesh.replication.state.events import AnyType, EntryName
from crdtmesh.replication.state.large_pieces import with_pieces
from crdtmesh.replication.state.packed_entry import PackedEntry
from crdtmesh.replication.state.rows import is_bottom_in, name_in, names_in, read_row

_NOTHING: Final[Mapping[bytes, int]] = MappingProxyType({})


class EntryTable:
    """Entries, which keep their number for as long as they live.

    Rows on disk speak of a number until `settle`. If the name of a dropped entry is used again before, it gets the
    number again; to other names the number is given only after. So no name and no number ever has two rows.

    Args:
        table: of the dots of the shard.

    Attributes:
        piece_rows: by number of an entry, the pieces of it that have rows of their own on disk (`large_pieces`).
    """

    __slots__ = (
        "_by_type",
        "_dropped",
        "_free",
        "_numbered",
        "_orders",
        "_pieces",
        "_removals",
        "_repacked",
        "_returned",
        "_system",
        "_table",
        "_version",
        "_voter_lists",
        "piece_rows",
    )

    def __init__(self, system: str, table: ReplicaTable) -> None:
        self._system = system
        self._table = table
        # By type and key the number: a pair as the name of each would take 72 bytes more. Keys stay in UTF-8, as rows
        # have them: a start takes a tenth less. By number the entry, or the row that it is to be made of.
        self._by_type: dict[str, dict[bytes, int]] = {}
        self._numbered: list[Entry | bytes | None] = []
        # By number, the pieces of entries that are still rows.
        self._pieces: dict[int, dict[Dot, bytes]] = {}
        self.piece_rows: dict[int, set[Dot]] = {}
        # By number, the versions of entries that became rows again. A version must never stand for two states.
        self._repacked: dict[int, int] = {}
        # Numbers of the entries that `voter_lists` yields: each call at a level may ask for them.
        self._voter_lists: set[int] = set()
        self._free: list[int] = []
        # Since the last `settle`: the entries that were dropped, and those of them that were made again.
        self._dropped: dict[tuple[str, str], int] = {}
        self._returned: dict[tuple[str, str], Entry] = {}
        # The keys of each type in order, as they were after so many removals, for lists that are read page by page.
        self._orders: dict[str, tuple[int, list[bytes]]] = {}
        self._removals = 0
        # Versions of an entry that was dropped and made again go on from here.
        self._version = 0

    def __len__(self) -> int:
        """Number of entries, those included that are bottom now."""
        return sum(map(len, self._by_type.values()))

    def __iter__(self) -> Iterator[Entry]:
        """All entries, to be read only: rows are decoded for this once."""
        for _, number in self.names():
            if (entry := self.peek(number)) is not None:
                yield entry

    def names(self) -> Iterator[tuple[EntryName, int]]:
        """The names of all entries, each with its number. Nothing is decoded for it."""
        for type_name, numbers in self._by_type.items():
            for key, number in numbers.items():
                yield EntryName(key.decode(), type_name), number

    @property
    def types(self) -> Collection[str]:
        """The types that some entry has, or had."""
        return self._by_type.keys()

    def keys_of(self, type_name: str) -> Mapping[bytes, int]:
        """The keys of all entries of a type, in UTF-8, each with its number; the mapping stays current."""
        return self._by_type.get(type_name, _NOTHING)

    def types_of(self, key: str) -> list[str]:
        """The types of the entries under a key, sorted."""
        data = key.encode()
        return sorted(type_name for type_name, numbers in self._by_type.items() if data in numbers)

    def find(self, name: tuple[str, str]) -> Entry | None:
        """The entry of a name, which may be bottom."""
        number = self._number_of(name)
        return None if number is None else self.numbered(number)

    def _number_of(self, name: tuple[str, str]) -> int | None:
        numbers = self._by_type.get(name[1])
        return None if numbers is None else numbers.get(name[0].encode())

    def numbered(self, number: int) -> Entry | None:
        """The entry of a number, unless it was dropped."""
        entry = self._numbered[number]
        if type(entry) is bytes:
            entry = self._numbered[number] = self._unpacked(number, entry)
            self._pieces.pop(number, None)
            self._repacked.pop(number, None)
        return entry  # type: ignore[return-value]  # it was decoded if it was bytes

    def name_of(self, number: int) -> tuple[str, str]:
        """Key and type of the entry of a number, which there is. Nothing is decoded for it."""
        entry = self._numbered[number]
        return name_in(entry) if type(entry) is bytes else entry.name  # type: ignore[union-attr]

    def peek(self, number: int) -> Entry | None:
        """The entry of a number, to be read only: a row is decoded for this once."""
        entry = self._numbered[number]
        return self._unpacked(number, entry) if type(entry) is bytes else entry  # type: ignore[return-value]

    def look_at(self, key: EntryKey) -> EntryView | None:
        """An entry that is not bottom, to be read only: a row is decoded for this once, as far as it is looked at."""
        number = self._number_of(key[1:])
        if number is None:
            return None
        row = self.packed(number)
        if row is not None:
            return None if is_bottom_in(row) else PackedEntry(key, row, partial(self._unpacked, number, row))
        entry = self.peek(number)
        return None if entry is None or entry.is_bottom else entry

    def packed(self, number: int) -> bytes | None:
        """The row of an entry that was never decoded, if it is the whole entry; None for others."""
        entry = self._numbered[number]
        return entry if type(entry) is bytes and number not in self._pieces else None

    def repack(self, entry: Entry, row: bytes) -> None:
        """Replaces an entry by its current, complete row, unless the entry has state that a row does not hold."""
        is_busy = entry.is_dirty or entry.is_hidden or entry.is_bottom or entry.open_snapshot is not None
        if not is_busy and entry.name not in self._returned and self._numbered[entry.number] is entry:
            self._numbered[entry.number] = row
            self._repacked[entry.number] = entry.version

    def is_taken(self, number: int) -> bool:
        """Whether there is an entry of this number."""
        return self._numbered[number] is not None

    def is_bottom(self, number: int) -> bool:
        """Whether there is no entry of this number, or nothing left of it. Nothing is decoded for it."""
        entry = self._numbered[number]
        if entry is None:
            return True
        if number in self._pieces:
            return False
        return is_bottom_in(entry) if type(entry) is bytes else entry.is_bottom  # type: ignore[union-attr]

    def _unpacked(self, number: int, data: bytes) -> Entry:
        try:
            row = read_row(data, self._table)
        except CrdtError as error:
            # Not a fault of the peer whose message may have touched the entry.
            raise CorruptRecord(f"the row of entry {number} can't be read: {error}; restore a backup") from error
        entry = Entry(self._system, row.name, number, row.data_type)
        entry.store, entry.size_bytes, entry.version = row.store, len(data), self._repacked.get(number, 1)
        pieces = self._pieces.get(number)
        if pieces is not None:
            entry.store = with_pieces(row.store, pieces, self._table)
            entry.size_bytes += sum(map(len, pieces.values()))
        return entry

    def make(self, name: EntryName, data_type: AnyType) -> Entry:
        """The entry of a name, made if it is new.

        Raises:
            LimitExceeded: it would be one too many, or its type was not known before; nothing was changed.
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
        if self._dropped.pop(name, None) is not None:
            self._returned[name] = entry
        return entry

    def _number_for(self, name: EntryName) -> int:
        number = self._dropped.get(name)
        if number is not None:
            return number
        if self._free:
            return self._free.pop()
        number = len(self._numbered)
        if number >= ENTRIES_PER_SHARD_MAX:
            raise LimitExceeded(f"a shard of {self._system!r:.64} holds {ENTRIES_PER_SHARD_MAX} entries, its limit")
        self._numbered.append(None)
        return number

    def require_room(self, count: int) -> None:
        """Refuses entries that could be too many.

        Raises:
            LimitExceeded: the shard would hold too many if all of them were new.
        """
        if len(self) + count > ENTRIES_PER_SHARD_MAX:
            raise LimitExceeded(f"a shard of {self._system!r:.64} holds {ENTRIES_PER_SHARD_MAX} entries, its limit")

    def takes_row(self, name: tuple[str, str]) -> bool:
        """Whether an entry can be put in as a row: none of its name is or was here, whose version had to go on."""
        return self._number_of(name) is None and name not in self._dropped and not self._version

    def add_row(self, name: EntryName, data: bytes) -> int:
        """Puts in an entry as a row like those on disk, and returns its number; see `takes_row`."""
        number = self._number_for(name)
        self._take(name, number)
        self._numbered[number] = data
        return number

    def restore(self, name: EntryName, data_type: AnyType, number: int, store: Any, size_bytes: int) -> Entry:
        """Puts an entry from disk back under its number; see `restore_row`."""
        entry = Entry(self._system, name, number, data_type)
        entry.store, entry.size_bytes, entry.version = store, size_bytes, 1
        self._put_back(name, number, entry)
        return entry

    def restore_row(self, number: int, data: bytes) -> None:
        """Puts the row of an entry back under its number; numbers in between belong to entries that come later.

        Raises:
            CodecError: it does not begin like an entry.
            ValueError: the number or the name is taken, or the number is out of bounds.
        """
        self._put_back(name_in(data), number, data)

    def restore_piece(self, number: int, dot: Dot, data: bytes) -> None:
        """Puts back a piece of an entry that was restored as a row.

        Raises:
            ValueError: there is no such row.
        """
        if not (number < len(self._numbered) and type(self._numbered[number]) is bytes):
            raise ValueError(f"entry number {number}, to which a piece belongs, has no row")
        self._pieces.setdefault(number, {})[dot] = data
        self.piece_rows.setdefault(number, set()).add(dot)

    def restore_rows(self, numbers: Sequence[int], rows: Sequence[bytes]) -> bool:
        """Puts rows back, by ascending numbers; False, and nothing is changed, if the table has higher numbers.

        Raises:
            CodecError: one of them does not begin like an entry; the table is not to be used.
            ValueError: two entries have one name; likewise.
        """
        numbered = self._numbered
        first, last = numbers[0], numbers[-1]
        if not len(numbered) <= first <= last < ENTRIES_PER_SHARD_MAX:
            return False
        count = len(self)
        names_in(zip(numbers, rows, strict=True), self._by_type)
        if len(self) != count + len(rows):
            raise ValueError(f"two of the entries {first} to {last} have one name, or one of them has that of another")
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
        numbers = self._by_type.get(type_name)
        if numbers is None:
            numbers = self._by_type[type_name] = {}
        numbers[key.encode()] = number
        if key.startswith(VOTERS_PREFIX):
            self._voter_lists.add(number)

    def restored(self) -> None:
        """All entries are back from the disk: numbers without one are free."""
        if self._system == MESH_SYSTEM:
            lists = self.keys_of(VOTERS_TYPE).items()
            self._voter_lists.update(number for key, number in lists if key.startswith(VOTERS_PREFIX.encode()))
        if len(self) < len(self._numbered):
            self._free = [number for number, entry in enumerate(self._numbered) if entry is None]

    def take_back(self, entry: Entry) -> None:
        """Forgets an entry that was just made and that nothing was applied to."""
        self._remove(entry)
        if self._returned.pop(entry.name, None) is None:
            self._free.append(entry.number)
        else:
            self._dropped[entry.name] = entry.number

    def drop(self, entry: Entry) -> None:
        """Forgets an entry of which nothing is left."""
        self._remove(entry)
        self._version = max(self._version, entry.version)
        self._returned.pop(entry.name, None)
        self._dropped[entry.name] = entry.number
        entry.number = -1

    @property
    def dropped(self) -> list[int]:
        """Numbers of entries that were dropped since the last `settle` and are gone."""
        return list(self._dropped.values())

    @property
    def returned(self) -> list[Entry]:
        """Entries that were dropped since the last `settle` and made again."""
        return list(self._returned.values())

    def settle(self) -> None:
        """The disk holds no row of dropped entries any more, and no earlier row of those that were made again."""
        self._free += self._dropped.values()
        self._dropped, self._returned = {}, {}

    def sorted(self, prefix: str = "", after: tuple[str, str] = ("", "")) -> Iterator[Entry]:
        """Entries that are not bottom, in order of key and type; to be read only."""
        for _, number in self.sorted_names(prefix, after):
            entry = self.peek(number)
            if entry is not None and not entry.is_bottom:
                yield entry

    def sorted_names(
        self, prefix: str = "", after: tuple[str, str] = ("", ""), only: str = ""
    ) -> Iterator[tuple[EntryName, int]]:
        """The names of entries, or of those of one type, in order, each with its number. Nothing is decoded for it.

        Complexity: O(entries that are taken), beside O(new names) and, when some were dropped, O(n log n).
        """
        types = [type_name for type_name in self._by_type if only in ("", type_name)]
        for name in merge(*[self._names_from(max(prefix, after[0]), type_name) for type_name in types]):
            if not name.key.startswith(prefix):
                return
            number = self._number_of(name)
            if name > after and number is not None:  # it was not dropped since
                yield name, number

    def live_names(self, prefix: str = "", only: str = "") -> Iterator[EntryName]:
        """The names of entries that are not bottom, or of those of one type, in order. Nothing is decoded for it."""
        for name, number in self.sorted_names(prefix, only=only):
            if not self.is_bottom(number):
                yield name

    def keys_below(self, prefix: str, type_name: str) -> list[bytes]:
        """The keys of a type that begin with a prefix, in UTF-8 and in order, those of bottom entries included."""
        if type_name not in self._by_type:
            return []
        keys, start = self._ordered(type_name), prefix.encode()
        return keys[bisect_left(keys, start) : bisect_left(keys, start + b"\xff")]  # which no UTF-8 has

    def _names_from(self, first: str, type_name: str) -> Iterator[EntryName]:
        keys = self._ordered(type_name)
        for at in range(bisect_left(keys, first.encode()), len(keys)):
            yield EntryName(keys[at].decode(), type_name)

    def _ordered(self, type_name: str) -> list[bytes]:
        """The keys of a type in order. Those that are new stand last in their dict, as long as none was removed."""
        numbers = self._by_type[type_name]
        removals, keys = self._orders.get(type_name, (-1, []))
        if removals != self._removals:
            keys = sorted(numbers)
        elif len(keys) < len(numbers):
            keys = sorted([*keys, *islice(numbers, len(keys), None)])
        self._orders[type_name] = self._removals, keys
        return keys

    def voter_lists(self) -> Iterator[Entry]:
        """The voter lists that are not bottom, if this is a shard of `_mesh`. Complexity: O(their number)."""
        return (e for number in self._voter_lists if (e := self.numbered(number)) is not None and not e.is_bottom)

    def _remove(self, entry: Entry) -> None:
        del self._by_type[entry.name.type_name][entry.name.key.encode()]
        self._removals += 1
        self._voter_lists.discard(entry.number)
        self._numbered[entry.number] = None
