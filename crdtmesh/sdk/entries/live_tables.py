"""The SQL side of a live copy: a mirror's tables in memory, which one thread updates and any thread may query."""

from __future__ import annotations

import re
import sqlite3
import threading
from collections.abc import Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.sqlite_values import distinct, only_reads, quoted
from crdtmesh.sdk.entries.tables import Entry, Tables

DELETED: Final = object()
"""The value that stands for a deleted entry in `LiveTables.apply`."""

_UNKNOWN_COLUMN: Final = re.compile(r"no such column: (?:.*\.)?(.+)")

Parameters = Sequence[Any] | Mapping[str, Any]


class LiveTables:
    """An in-memory database with a row for each entry.

    Args:
        template: the template whose table exists from the start; empty for none.
    """

    def __init__(self, template: str) -> None:
        self._database = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
        self._database_lock = threading.Lock()
        self._tables = Tables(self._database)
        if template:
            self._tables.declare(template, ())
        self._tables.commit()
        self._has_had_rows = False
        # The latest values of the entries that changed during a query. The next update or query writes them.
        self._pending: dict[Entry, Any] = {}
        self._pending_lock = threading.Lock()

    def apply(self, changes: Mapping[Entry, Any]) -> None:
        """Makes changes visible to later queries. Never waits for a query, which would stall the client's loop."""
        with self._pending_lock:
            self._pending.update(changes)
        if self._database_lock.acquire(blocking=False):
            try:
                self._write_pending()
            finally:
                self._database_lock.release()

    def query(self, query: str, parameters: Parameters) -> list[dict[str, Any]]:
        """Runs a statement that only reads, and returns its rows.

        Raises:
            sqlite3.Error: the statement is invalid, or would write.
        """
        with self._database_lock:
            self._write_pending()
            try:
                return self._read(query, parameters) if self._has_had_rows else self._read_empty(query, parameters)
            except sqlite3.DatabaseError as error:
                if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_AUTH:
                    error.args = ("a live copy can only be read; change state through the client",)
                elif str(error).startswith(("no such table", "no such column")):
                    error.args = (f"{error}; the tables are {self._schema():.1000}",)
                raise

    def close(self) -> None:
        """Interrupts a running query, and frees the database."""
        self._database.interrupt()
        with self._database_lock:
            self._database.close()

    def _write_pending(self) -> None:
        with self._pending_lock:
            changes, self._pending = self._pending, {}
        for entry, value in changes.items():
            if value is DELETED:
                self._tables.remove(entry)
        # Deletions come first, because an instance whose data type has changed keeps its row.
        for entry, value in changes.items():
            if value is not DELETED:
                self._tables.put(entry, value)
                self._has_had_rows = True
        self._tables.commit()

    def _read(self, query: str, parameters: Parameters) -> list[dict[str, Any]]:
        self._database.set_authorizer(only_reads)
        try:
            cursor = self._database.execute(query, parameters)
            names = distinct([name for name, *_ in cursor.description or ()])
            return [dict(zip(names, row, strict=True)) for row in cursor]
        finally:
            self._database.set_authorizer(None)

    def _read_empty(self, query: str, parameters: Parameters) -> list[dict[str, Any]]:
        """Runs a query before the first entry has defined the columns, with temporary columns for those that it names.

        Otherwise a correct program would fail until its first order arrives.
        """
        table = quoted(self._tables.names[-1])
        added: set[str] = set()
        self._database.execute("BEGIN")
        try:
            while True:
                try:
                    return self._read(query, parameters)
                except sqlite3.OperationalError as error:
                    unknown = _UNKNOWN_COLUMN.fullmatch(str(error))
                    if unknown is None or unknown[1] in added:
                        raise
                added.add(unknown[1])
                self._database.execute(f"ALTER TABLE {table} ADD COLUMN {quoted(unknown[1])}")
        finally:
            self._database.rollback()

    def _schema(self) -> str:
        columns = "SELECT group_concat(name, ', ') FROM pragma_table_info(?)"
        return ", ".join(
            f"{table} ({self._database.execute(columns, (table,)).fetchone()[0]})" for table in self._tables.names
        )
