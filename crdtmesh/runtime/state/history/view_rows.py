"""Rows of a projection's views. Each state that the projection returns becomes a row, keyed by one of its fields.

Rows are stored like events (`archiving`). A new row is embedded in the value of the projection's state, so the row and
the state take effect atomically. After a majority has confirmed the write, a later write moves the row to a companion
entry:

    EPOCH.ID   [id, revision, serial number, created, updated, type URL, state]

A row's revision counts the projection's writes, so no clock decides which of two versions is later. The table consists
of the companion entries of the current epoch (the table's generation) and the embedded rows, which take precedence.
Deleting the state starts a new epoch, which empties the table at once.
"""

from collections.abc import Callable
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.scalars import pack_flat, unpack_scalars
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, decoded
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Part

ROWS_MARK: Final[str] = companion_kinds.VIEW_ROW.mark

# The most view rows that one write moves out of a projection's state, into separate entries. The write may move offsets
# too. Rows and offsets together must stay below COMPANIONS_PER_EVENT_MAX, so that the write is atomic.
MOVED_MAX: Final = 16

_ID_BYTES: Final = 16


class ViewTable(NamedTuple):
    """The table behind a projection's SQL views, as the actor's protobuf contract declares it.

    Attributes:
        views: the names of the actions that are answered from the table.
        key_field: the name of the field that identifies a row; empty if every state is a new row.
        key_of: returns that field of a state (type URL and bytes) in a canonical encoding.
    """

    views: frozenset[str]
    key_field: str
    key_of: Callable[[str, bytes], bytes]


class ViewRow(NamedTuple):
    """A row of a projection's view table: one state that the projection has returned.

    `revision` numbers the table's writes. `serial` and `created_ms` are the revision and time of the row's insertion.
    """

    id: str
    revision: int
    serial: int
    created_ms: int
    updated_ms: int
    type_url: str
    data: bytes


_FIELDS: Final = 7


class ViewRowLog(NamedTuple):
    """The part of a projection's view table that is embedded in its state.

    Attributes:
        epoch: the table's generation. It is normally the counter of the ballot under which the table was started.
        key_field: the field that identifies a row; empty if every state is a new row.
        revision: the number of row writes so far.
        is_partial: the projection has returned states that are not in the table.
        pending: the rows that have not yet been moved to entries of their own, oldest first.
    """

    epoch: int
    key_field: str
    revision: int = 0
    is_partial: bool = False
    pending: tuple[ViewRow, ...] = ()

    def to_plain(self) -> PlainValue:
        """Returns the stored form."""
        # Every write of the projection's state encodes all embedded rows again, so speed matters: they are flattened
        # and packed with a single call into C.
        packed = pack_flat([field for row in self.pending for field in row])
        return [self.epoch, self.key_field, self.revision, self.is_partial, packed]


def row_log_of(stored: Any) -> ViewRowLog | None:
    """Parses the result of `ViewRowLog.to_plain`. Returns None if the value is malformed."""
    match stored:
        case [int(epoch), str(key_field), int(revision), bool(is_partial), bytes(packed)]:
            try:
                fields = unpack_scalars(packed)
            except CodecError:
                return None
            found = [_row_of(fields[start : start + _FIELDS]) for start in range(0, len(fields), _FIELDS)]
            rows = [row for row in found if row is not None]
            return ViewRowLog(epoch, key_field, revision, is_partial, tuple(rows))
    return None


def _row_of(stored: Any) -> ViewRow | None:
    match stored:
        case [str(name), int(revision), int(serial), int(created_ms), int(updated_ms), str(type_url), bytes(data)]:
            return ViewRow(name, revision, serial, created_ms, updated_ms, type_url, data)
    return None


def row_prefix(state: EntryKey, epoch: int) -> str:
    """Returns the key prefix of all rows of a projection's table. `epoch` changes when its state is deleted."""
    return f"{state.key}{ROWS_MARK}{epoch:x}."


def row_key(state: EntryKey, epoch: int, row_id: str) -> EntryKey:
    """Returns the key of the entry that holds a row after it has been moved out of the projection's state."""
    return EntryKey(state.system, f"{row_prefix(state, epoch)}{row_id}", REGISTER_TYPE)


def find_row(replica: Replica, state: EntryKey, log: ViewRowLog, row_id: str) -> ViewRow | None:
    """Returns this node's latest version of a row of a projection's view table, or None."""
    for row in log.pending:
        if row.id == row_id:
            return row
    return _moved_row(replica, row_key(state, log.epoch, row_id))


def _moved_row(replica: Replica, key: EntryKey) -> ViewRow | None:
    entry = replica.peek(key)
    latest: ViewRow | None = None
    # Two activations may have stored different versions of the row concurrently. The register keeps both.
    for cell in () if entry is None else entry.store.values():
        row = _row_of(decoded(cell))
        if row is not None and (latest is None or row.revision > latest.revision):
            latest = row
    return latest


def next_row_id(log: ViewRowLog, table: ViewTable, value: tuple[str, bytes]) -> str:
    """Returns the id of the row that a projection's next state (`value`: type URL and bytes) inserts or updates."""
    key = table.key_of(*value) if table.key_field else (log.revision + 1).to_bytes(8, "big")
    return blake2b(key, digest_size=_ID_BYTES).hexdigest()


def upserted(
    replica: Replica, state: EntryKey, log: ViewRowLog, table: ViewTable, value: tuple[str, bytes], now_ms: int
) -> ViewRowLog:
    """Upserts a projection's state (`value`: type URL and bytes) into its view table. Returns the updated `log`."""
    revision = log.revision + 1
    row_id = next_row_id(log, table, value)
    old = find_row(replica, state, log, row_id)
    serial, created_ms = (revision, now_ms) if old is None else (old.serial, old.created_ms)
    others = [row for row in log.pending if row.id != row_id]
    new = ViewRow(row_id, revision, serial, created_ms, now_ms, value[0], value[1])
    return ViewRowLog(log.epoch, table.key_field, revision, log.is_partial, (*others, new))


class ViewRowProgress:
    """One activation's progress in moving view rows from a projection's state to entries of their own.

    Attributes:
        confirmed: rows up to this revision (the table's write counter) are in a value that a majority has confirmed.
        latest: what the activation's latest write contains.
    """

    __slots__ = ("_previous", "confirmed", "epoch", "latest")

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.confirmed = 0
        self.latest = self._previous = UnconfirmedViewRows(self, 0)

    def step(self, replica: Replica, state: EntryKey, log: ViewRowLog) -> tuple[ViewRowLog, list[Part]]:
        """Prepares the next write of a projection's state. It moves up to `MOVED_MAX` confirmed rows out of the state.

        Returns the rows that stay embedded, and the changes that store the moved rows.
        """
        self._previous, self.latest = self.latest, UnconfirmedViewRows(self, log.revision)
        moved = [row for row in log.pending[:MOVED_MAX] if row.revision <= self.confirmed]
        parts: list[Part] = []
        for row in moved:
            key = row_key(state, log.epoch, row.id)
            # If another node has taken over the projection, its newer version of the row may already be here. Do not
            # overwrite that version.
            if (old := _moved_row(replica, key)) is None or old.revision < row.revision:
                parts.append((key, [Operation("set", (list(row),))]))
        return log._replace(pending=log.pending[len(moved) :]), parts

    def undo_step(self) -> None:
        """Forgets the write that `step` prepared, because it was refused."""
        self.latest = self._previous


class UnconfirmedViewRows(NamedTuple):
    """The view rows, up to `revision`, that one write embeds in a projection's state.

    They may be moved to entries of their own once a majority has that write.
    """

    progress: ViewRowProgress
    revision: int

    def confirm(self) -> None:
        """Records that a majority has confirmed the write."""
        self.progress.confirmed = max(self.progress.confirmed, self.revision)
