"""Storage protocol: the record types that a core writes, and the `Store` that takes them.

A store has two parts: a *log*, to which messages are appended and whose oldest rows are deleted, and a table of *state
rows*, key to bytes. A group of records is written in one transaction: after a crash all of it is there or none.
`crdtmesh.replication` decides what the bytes mean. The node drives a store on a real disk. The simulator's disk keeps a
`StoreImage` and forgets the groups that were not synced.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

FORMAT_VERSION: Final = 6
"""The newest layout on disk that is read: a store with a later one is refused, never guessed at."""

FORMAT_FIRST: Final = 2
"""Of a new store, and the oldest that is read."""

_ADDED: Final = {b"b": 3, b"p": 4, b"c": 5}
"""First bytes of the keys of state rows that format 2 lacks, and the first format that has them."""


class LogRecord(NamedTuple):
    """One row at the end of the log."""

    data: bytes


class StateRecord(NamedTuple):
    """One state row, which replaces an earlier one of the same key; `data=None` deletes it."""

    key: bytes
    data: bytes | None


class TrimLog(NamedTuple):
    """Deletes the `rows` oldest rows of the log, as it was before the group that holds this record."""

    rows: int


class RequireFormat(NamedTuple):
    """Raises the store's format to at least `version`, so that versions which would misread its data refuse it."""

    version: int


Record = LogRecord | StateRecord | TrimLog | RequireFormat


class StateRows(NamedTuple):
    """Some state rows as they are read, many at once: an object for each would take longer than reading it.

    Attributes:
        keys: at least one; ascending.
        contents: the data of each.
    """

    keys: Sequence[bytes]
    contents: Sequence[bytes]

    def records(self) -> Iterator[StateRecord]:
        """One by one."""
        return map(StateRecord, self.keys, self.contents)


# Few, so that simulated restarts meet the seams between them often.
_ROWS_AT_ONCE: Final = 4

Loaded = StateRows | LogRecord
"""What a store gives at a start."""


def format_with(records: Iterable[Record], present: int) -> int:
    """Returns the format that a store of the `present` format has after these records.

    `RequireFormat` raises it, and so does the first state row of a new kind, which an earlier version would take for
    damage. The contents of rows are never inspected.
    """
    for record in records:
        if isinstance(record, RequireFormat):
            present = max(present, record.version)
        elif isinstance(record, StateRecord) and record.data is not None:
            present = max(present, _ADDED.get(record.key[:1], present))
    return present


def records_of(loaded: Iterable[Loaded]) -> Iterator[Record]:
    """What a store holds, record by record."""
    for each in loaded:
        if isinstance(each, StateRows):
            yield from each.records()
        else:
            yield each


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreMeta:
    """Whose store it is.

    Attributes:
        node: name of the node that owns the directory.
        cluster: name of its cluster.
        format_version: layout on disk.
        is_fresh: the store was made by this `open` and holds nothing.
        disk_id: random name of this store; a copy gets another one. Empty for stores that have none.
        encryption: the list of keys that its rows may have, see `row_codec`; empty if it is not encrypted.
        is_set_back: the database has lost commits of this store, as after a restore or a failover.
    """

    node: str
    cluster: str
    format_version: int = FORMAT_FIRST
    is_fresh: bool = False
    disk_id: str = ""
    encryption: str = ""
    is_set_back: bool = False


Completion = Callable[[int, str | None], None]
"""Called as `(seq, error)`: all groups up to `seq` are on disk, or, with an error, `seq` and all later ones are not."""


class Store(Protocol):
    """A disk that takes groups of records in order.

    `open`, then `load` to its end, then `write` as often as needed, then `close`.
    """

    def open(self) -> StoreMeta:
        """Locks the directory and checks whose it is.

        Raises:
            StoreInUse, StoreForeign, StoreTooNew: refused, nothing was touched.
            CorruptRecord: it is no store, or a broken one; nothing was touched.
        """
        ...

    def load(self) -> Iterator[Loaded]:
        """Every state row in order of its key, then every log row in order of its writing.

        Raises:
            CorruptRecord: a row is not what was written.
        """
        ...

    def write(self, seq: int, records: Sequence[Record]) -> None:
        """Queues a group and returns at once; `seq` grows by one with every group.

        The completion given at construction is told, in order, on a thread of the store's choice. After a failure every
        group is answered with the error and none is written.
        """
        ...

    def close(self) -> None:
        """Writes what is queued, then releases the directory."""
        ...


@dataclass(slots=True)
class StoreImage:
    """What a disk holds after the groups applied so far: the reference for what records mean.

    Attributes:
        log: the log rows, oldest first.
    """

    state: dict[bytes, bytes] = field(default_factory=dict)
    log: list[bytes] = field(default_factory=list)

    def apply(self, records: Iterable[Record]) -> None:
        """Applies one group. Complexity: O(records), and O(log) when it trims."""
        length = len(self.log)
        for record in records:
            if isinstance(record, LogRecord):
                self.log.append(record.data)
            elif isinstance(record, TrimLog):
                count = min(record.rows, length)
                del self.log[:count]
                length -= count
            elif isinstance(record, RequireFormat):
                continue
            elif record.data is None:
                self.state.pop(record.key, None)
            else:
                self.state[record.key] = record.data

    def load(self) -> Iterator[Loaded]:
        """State rows in order of their key, then log rows."""
        rows = sorted(self.state.items())
        for start in range(0, len(rows), _ROWS_AT_ONCE):
            yield StateRows(*zip(*rows[start : start + _ROWS_AT_ONCE], strict=True))
        for data in self.log:
            yield LogRecord(data)
