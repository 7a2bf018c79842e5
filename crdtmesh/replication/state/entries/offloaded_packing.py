"""Encodes large entries as rows for the disk. This runs in a worker thread, on a copy of the entry.

Changing one element invalidates an entry's whole row, which is needed both for checkpoints and for hashing. Both
request the row of a large entry here, and continue with other entries until it is ready.

A checkpoint can use the row even if the entry has changed again since, because the log keeps all events since the start
of the checkpoint.
"""

from collections import deque
from typing import Any, Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Event
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.entries.packing import write_row

# Limit on the rows in the worker thread's queue. It is low because large updates and messages wait for the same thread;
# two rows are enough to keep the thread busy.
_AT_A_TIME: Final = 2


class OffloadedPacking(OffloadedWork):
    """Encodes an entry as a row for the disk, in the state that it has when `begin` is called.

    Args:
        entry: the entry to encode.
        rows: the queue that schedules this work, if any.

    Attributes:
        data: the encoded row; empty until it is encoded, and if encoding failed.
        is_done: whether the driver has finished the work.
    """

    __slots__ = ("_rows", "_store", "_table", "_version", "data", "entry", "is_done")

    def __init__(self, entry: Entry, table: ReplicaTable, rows: OffloadedPackings | None = None) -> None:
        self.entry: Final = entry
        self.data = b""
        self.is_done = False
        self._rows = rows
        self._store: Any = None
        self._table = table
        self._version = 0

    def begin(self) -> None:
        """Copies the entry's store. Complexity: O(entry), in native code."""
        self._store = self.entry.data_type.copy(self.entry.store)
        self._version = self.entry.version

    def work(self) -> None:
        """Encodes the row."""
        self.data = write_row(self.entry.name, self.entry.data_type, self._store, self._table)

    def use(self) -> None:
        """Caches the row in the entry, unless the entry has changed since `begin`."""
        self.is_done = True
        self._store = None
        if self.data and self.entry.version == self._version:
            self.entry.row = self.data
        if self._rows is not None:
            self._rows.written()


class OffloadedPackings:
    """Queue of large entries that a worker thread encodes as rows for the disk.

    Args:
        options: define which entries are large.
        events: the replica's output queue. Work that is appended to it is run in the thread.
    """

    __slots__ = ("_events", "_options", "_waiting", "_writing")

    def __init__(self, options: ReplicationOptions, events: list[Event]) -> None:
        self._options: Final = options
        self._events: Final = events
        self._waiting: deque[OffloadedPacking] = deque()
        self._writing = 0

    def ask(self, entry: Entry, table: ReplicaTable) -> OffloadedPacking | None:
        """Queues the row of a large entry for encoding, and returns the pending work.

        Returns None if the row is already cached, or if the entry is small, empty or a Yjs document (which is stored in
        several rows). The caller then encodes it on the event loop if necessary.
        """
        if entry.row or not self._options.is_large(entry.size_bytes):
            return None
        if entry.name.type_name == DOCUMENT_TYPE or entry.is_bottom:
            return None
        row = OffloadedPacking(entry, table, self)
        self._waiting.append(row)
        self._start_next()
        return row

    def written(self) -> None:
        """Records that a row is finished, and starts the next row."""
        self._writing -= 1
        self._start_next()

    def _start_next(self) -> None:
        while self._waiting and self._writing < _AT_A_TIME:
            row = self._waiting.popleft()
            row.begin()
            self._writing += 1
            self._events.append(row)
