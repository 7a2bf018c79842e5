"""The encoded entries (rows) of a shard transfer, indexed by name.

A transfer takes effect in one step, and a shard can have hundreds of thousands of entries. Their names are therefore
read as each chunk arrives, and are kept in the layout of `ShardEntries`, so the last step only merges dictionaries.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.entries.packing import has_one_dot, name_in


class PackedBatch:
    """Entries of one type that a large shard transfer has added, or a repair has changed. None is empty or a companion.

    A restart announces none of its stored entries, so these announce only those that some component wants. Each
    component that handles `Changed` selects them with a method `wanted_rows`, which must not decode them.

    Attributes:
        rows: the rows, by UTF-8 key.
    """

    __slots__ = ("rows", "system", "type_name")

    def __init__(self, system: str, type_name: str, rows: dict[bytes, bytes]) -> None:
        self.system: Final = system
        self.type_name: Final = type_name
        self.rows: Final = rows

    def all_if(self, is_wanted: bool) -> list[bytes]:
        """Returns all keys, or none."""
        return list(self.rows) if is_wanted else []

    def with_several_dots(self) -> list[bytes]:
        """Returns the keys of the entries with more than one dot. In a register, these are concurrent writes."""
        return [key for key, row in self.rows.items() if not has_one_dot(row)]


class NamedEntries:
    """Rows by name. A later row replaces an earlier row of the same name.

    Attributes:
        by_type: the rows, by type name and UTF-8 key.
        companions: the names of the companion entries that were added.
    """

    __slots__ = ("by_type", "companions")

    def __init__(self, rows: Iterable[bytes] = ()) -> None:
        self.by_type: Final[dict[str, dict[bytes, bytes]]] = {}
        self.companions: Final[list[EntryName]] = []
        for row in rows:
            key, type_name = name_in(row)
            self.by_type.setdefault(type_name, {})[key.encode()] = row
            if SEPARATOR in key:
                self.companions.append(EntryName(key, type_name))

    def __len__(self) -> int:
        """Returns the number of rows."""
        return sum(map(len, self.by_type.values()))

    def update(self, other: NamedEntries) -> None:
        """Adds the rows of `other`, without reading their names again."""
        for type_name, rows in other.by_type.items():
            self.by_type.setdefault(type_name, {}).update(rows)
        self.companions.extend(other.companions)

    def has(self, key: str, type_name: str) -> bool:
        """Returns True if there is a row with this name."""
        return type_name in self.by_type and key.encode() in self.by_type[type_name]

    def pop(self, name: EntryName) -> bytes | None:
        """Removes and returns the row with this name, if there is one."""
        rows = self.by_type.get(name.type_name)
        return None if rows is None else rows.pop(name.key.encode(), None)

    def names(self) -> Iterator[EntryName]:
        """Yields the name of each row."""
        for type_name, rows in self.by_type.items():
            for key in rows:
                yield EntryName(key.decode(), type_name)
