"""Finds the rows that the query process lacks. No I/O.

A change only marks its row, and the row is read when it is sent. So the backlog is bounded by the size of the table,
however slow the query process is.
"""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.replication.agreement.registers import REGISTER_TYPE
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.projections.tracks import state_of
from crdtmesh.runtime.state.history.view_rows import ViewRowLog, find_row, row_prefix
from crdtmesh.runtime.state.linearizable_registers import live_lineage

# Limits of one message to the SQL query process. Building it takes about 3 ms of the event loop.
ROWS_PER_MESSAGE: Final = 200
BYTES_PER_MESSAGE: Final = 256 * 1024


class TableFeed:
    """Tracks which rows of a projection's table have changed and must be sent to the SQL query process."""

    def __init__(self, replica: Replica, actor: ActorAddress) -> None:
        self._replica = replica
        self._state = state_of(actor)
        self._log: ViewRowLog | None = None
        self._prefix = ""
        self._has_new_state = True
        self._is_cleared = False
        self._changed: dict[str, None] = {}

    @property
    def has_changes(self) -> bool:
        """Whether `take` may have something to return."""
        return self._has_new_state or bool(self._changed)

    def changed(self, key: EntryKey) -> None:
        """Takes a change of the projection's state or of one of its companion entries."""
        if key == self._state:
            self._has_new_state = True
        elif self._prefix and key.key.startswith(self._prefix):
            self._changed[key.key.removeprefix(self._prefix)] = None

    def take(self) -> tuple[bool, list[Any]]:
        """Returns whether the table is to be cleared, and some changed rows; see `Database.change`."""
        if self._has_new_state:
            self._read_state()
        rows: list[Any] = []
        size_bytes = 0
        while (
            self._log is not None and self._changed and len(rows) < ROWS_PER_MESSAGE and size_bytes < BYTES_PER_MESSAGE
        ):
            row_id, _ = self._changed.popitem()
            row = find_row(self._replica, self._state, self._log, row_id)
            rows.append((row_id,) if row is None else tuple(row))
            size_bytes += 0 if row is None else len(row.data)
        is_cleared, self._is_cleared = self._is_cleared, False
        return is_cleared, rows

    def _read_state(self) -> None:
        before, log = self._log, live_lineage(self._replica.written(self._state)).rows
        self._log, self._has_new_state = log, False
        prefix = "" if log is None else row_prefix(self._state, log.epoch)
        if prefix != self._prefix:
            keys = self._replica.companions(EntryKey(self._state.system, prefix, REGISTER_TYPE)) if prefix else ()
            self._changed = dict.fromkeys(key.key.removeprefix(prefix) for key in keys)
            self._prefix, self._is_cleared, before = prefix, True, None
        # A row that is no longer embedded in the projection's state was either moved to a companion entry, or its write
        # did not take effect.
        old, new = (set(() if each is None else each.pending) for each in (before, log))
        self._changed.update(dict.fromkeys(row.id for row in old ^ new))
