"""A view of an entry that is still an encoded row, for readers that need it only once.

Most entries of a large system are never decoded, and a watch of the whole system needs only their values. Decoding them
would take three times as long, and ten times the memory for as long as the node runs.
"""

from collections.abc import Callable
from typing import Any

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, plain
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.durable_calls import CALL_TYPE
from crdtmesh.replication.state.entries.entry import Entry, EntryView
from crdtmesh.replication.state.entries.packing import single_write_in


class PackedEntry:
    """An `EntryView` of an entry that is still in its disk encoding (its row).

    Args:
        row: the row of a non-empty entry.
        unpacked: decodes the row into a temporary entry.
    """

    __slots__ = ("_unpacked", "is_hidden", "key", "row", "size_bytes", "version")

    def __init__(self, key: EntryKey, row: bytes, version: int, unpacked: Callable[[], Entry]) -> None:
        self.key = key
        self.version = version
        self.size_bytes = len(row)
        self.is_hidden = False
        self.row = row
        self._unpacked = unpacked

    @property
    def store(self) -> Any:
        """The CRDT's dot store, decoded on each access."""
        return self._unpacked().store

    def value(self) -> PlainValue:
        """Returns the value as newly allocated plain data."""
        if self.key.type_name == REGISTER_TYPE and (written := single_write_in(self.row)) is not None:
            return plain(values.plain(written[0]))
        if self.key.type_name == CALL_TYPE and (written := single_write_in(self.row)) is not None:
            return values.plain(written[0])
        return self._unpacked().value()

    def copied(self) -> EntryView:
        """Returns a decoded copy of the entry."""
        return self._unpacked().copied()
