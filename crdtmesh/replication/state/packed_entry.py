"""Packed entry: an entry that is still a row, for a reader who looks at it once.

Most of a large system is such rows, and a watch of all of it wants their values alone. To make entries of them would
take ten times the memory, for as long as the node runs, and three times the time.
"""

from collections.abc import Callable
from typing import Any

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, plain
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import Entry, EntryView
from crdtmesh.replication.state.rows import single_write_in


class PackedEntry:
    """An `EntryView` of a row.

    Args:
        row: of an entry that is not bottom.
        unpacked: makes the whole entry of it.
    """

    __slots__ = ("_row", "_unpacked", "is_hidden", "key", "size_bytes", "version")

    def __init__(self, key: EntryKey, row: bytes, unpacked: Callable[[], Entry]) -> None:
        self.key = key
        self.version = 1  # as that of an entry which is made of its row
        self.size_bytes = len(row)
        self.is_hidden = False
        self._row = row
        self._unpacked = unpacked

    @property
    def store(self) -> Any:
        """The live part."""
        return self._unpacked().store

    def value(self) -> PlainValue:
        """The entry as fresh plain data."""
        if self.key.type_name == REGISTER_TYPE and (written := single_write_in(self._row)) is not None:
            return plain(values.plain(written[0]))
        return self._unpacked().value()

    def copied(self) -> EntryView:
        """The entry as it is now."""
        return self._unpacked().copied()
