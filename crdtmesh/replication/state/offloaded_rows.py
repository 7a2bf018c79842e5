"""Rows of long entries: written beside the loop, from a copy.

A change of one element needs a new row: a checkpoint writes it, and the entry's fingerprint is made of it. So both ask
for the row of a long entry here, and go on with other entries until it is there.

A row that the entry has left behind meanwhile is good enough for a checkpoint, whose log goes on from where it began.
"""

from collections import deque
from typing import Any, Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Event
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.state.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.rows import write_row

# Long updates and long messages wait behind them for the driver's thread. A second one keeps it busy in between.
_AT_A_TIME: Final = 2


class OffloadedRow(OffloadedWork):
    """The row of an entry as it is when `begin` is called.

    Args:
        entry: whose row it is.
        rows: the queue in which it waits for its turn, if any.

    Attributes:
        entry: whose row it is.
        data: empty before it is written, and if that failed.
        is_done: the driver is done with it.
    """

    __slots__ = ("_rows", "_store", "_table", "_version", "data", "entry", "is_done")

    def __init__(self, entry: Entry, table: ReplicaTable, rows: "OffloadedRows | None" = None) -> None:
        self.entry: Final = entry
        self.data = b""
        self.is_done = False
        self._rows = rows
        self._store: Any = None
        self._table = table
        self._version = 0

    def begin(self) -> None:
        """Takes the copy that is written. Complexity: O(entry), in the time of C."""
        self._store = self.entry.data_type.copy(self.entry.store)
        self._version = self.entry.version

    def work(self) -> None:
        """Writes the row."""
        self.data = write_row(self.entry.name, self.entry.data_type, self._store, self._table)

    def use(self) -> None:
        """Gives the row to the entry, if that is still the same."""
        self.is_done = True
        self._store = None
        if self.data and self.entry.version == self._version:
            self.entry.row = self.data
        if self._rows is not None:
            self._rows.written()


class OffloadedRows:
    """Has rows written in a thread.

    Args:
        options: say which entries are long.
        events: the list in which the driver finds a row to write.
    """

    __slots__ = ("_events", "_options", "_waiting", "_writing")

    def __init__(self, options: ReplicationOptions, events: list[Event]) -> None:
        self._options: Final = options
        self._events: Final = events
        self._waiting: deque[OffloadedRow] = deque()
        self._writing = 0

    def ask(self, entry: Entry, table: ReplicaTable) -> OffloadedRow | None:
        """The row of a long entry, which comes later; None for one that is there, or is to be written at once.

        A Yjs document is no matter of one row.
        """
        if entry.row or not self._options.is_long(entry.size_bytes):
            return None
        if entry.name.type_name == DOCUMENT_TYPE or entry.is_bottom:
            return None
        row = OffloadedRow(entry, table, self)
        self._waiting.append(row)
        self._go_on()
        return row

    def written(self) -> None:
        """The driver is done with one of the rows."""
        self._writing -= 1
        self._go_on()

    def _go_on(self) -> None:
        while self._waiting and self._writing < _AT_A_TIME:
            row = self._waiting.popleft()
            row.begin()
            self._writing += 1
            self._events.append(row)
