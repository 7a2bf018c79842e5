"""The SQL side of a live copy: a mirror's tables in memory, which one thread updates and any thread may query."""

import re
import sqlite3
import threading
from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.common.sqlite_values import distinct, only_reads, quoted
from crdtmesh.common.sqlite_words import Parameters
from crdtmesh.common.state_formats import StateFormat
from crdtmesh.sdk.sql.comparisons import without_annotations
from crdtmesh.sdk.sql.declared_actors import DeclaredActor
from crdtmesh.sdk.sql.queries import column_hints, needs_numbers, prepare
from crdtmesh.sdk.sql.sql_tables import Entry, SqlTables

DELETED: Final = sentinel("DELETED")
"""The value that stands for a deleted entry in `LiveTables.apply`."""

_UNKNOWN_COLUMN: Final = re.compile(r"no such column: ((?:.*\.)?(.+))")

T = TypeVar("T")


class EntryLocation(NamedTuple):
    """Where an entry is stored. `is_actor` says that it is the state of a named actor, which has its own table."""

    entry: Entry
    is_actor: bool = False


class LiveTables:
    """An in-memory database with a row for each entry. The arguments are as for `Tables`.

    The first query that may compare decimals as text adds a second database, which has them as numbers.
    """

    def __init__(self, own_format: StateFormat | None = None, *, has_numeric_decimals: bool = False) -> None:
        self._own_format = own_format
        self._databases = [_Database(own_format, has_numeric_decimals=has_numeric_decimals)]
        self._database_lock = threading.Lock()
        # What the first database holds, to fill the second. Empty once the last database has numbers.
        self._rows: dict[EntryLocation, Any] = {}
        self._actors: dict[str, DeclaredActor] = {}
        # The latest values of the entries that changed during a query. The next update or query writes them.
        self._pending: dict[EntryLocation, Any] = {}
        self._pending_actors: dict[str, DeclaredActor] = {}
        self._pending_lock = threading.Lock()

    def apply(self, changes: Mapping[EntryLocation, Any], actors: Mapping[str, DeclaredActor] | None = None) -> None:
        """Makes changes visible to later queries. Never waits for a query, which would stall the client's loop.

        Args:
            actors: by table, the actors whose tables must exist even without rows.
        """
        with self._pending_lock:
            self._pending.update(changes)
            self._pending_actors.update(actors or {})
        if self._database_lock.acquire(blocking=False):
            try:
                self._write_pending()
            finally:
                self._database_lock.release()

    def query(
        self, query: str, parameters: Parameters, cells: Parameters, warnings: list[str] | None = None
    ) -> list[dict[str, Any]]:
        """Runs a statement that only reads, and returns its rows. `cells` are the parameters as SQLite takes them.

        Warnings about the result are added to `warnings`.

        Raises:
            sqlite3.Error: the statement is invalid, or would write.
        """
        with self._database_lock:
            self._write_pending()
            database = self._databases[0]
            if database.run(query, partial(needs_numbers, database.tables, query, parameters, cells)):
                database = self._numeric_database()
            if database.tables.has_numeric_decimals:
                parameters, cells = _with_numbers(parameters, parameters), _with_numbers(cells, parameters)
            return database.run(query, partial(database.read, query, parameters, cells, warnings))

    def close(self) -> None:
        """Interrupts a running query, and frees the databases."""
        for each in self._databases:
            each.tables.database.interrupt()
        with self._database_lock:
            for each in self._databases:
                each.tables.database.close()
            self._rows = {}

    def _write_pending(self) -> None:
        with self._pending_lock:
            changes, self._pending = self._pending, {}
            actors, self._pending_actors = self._pending_actors, {}
        for each in self._databases:
            each.write(changes, actors)
        if not self._databases[-1].tables.has_numeric_decimals:
            self._actors.update(actors)
            for row, value in changes.items():
                if value is DELETED:
                    self._rows.pop(row, None)
                else:
                    self._rows[row] = value

    def _numeric_database(self) -> _Database:
        if len(self._databases) == 1:
            numeric = _Database(self._own_format, has_numeric_decimals=True)
            numeric.write({}, self._actors)
            numeric.tables.copy_columns(self._databases[0].tables)
            numeric.write(self._rows, {})
            self._databases.append(numeric)
            self._rows, self._actors = {}, {}
        return self._databases[1]


def _with_numbers(given: Parameters, parameters: Parameters) -> Parameters:
    """Returns a query's parameters or their cells, with a float for each parameter that is a decimal."""
    if isinstance(parameters, Mapping) and isinstance(given, Mapping):
        return {name: float(each) if isinstance(each, Decimal) else given[name] for name, each in parameters.items()}
    return [float(each) if isinstance(each, Decimal) else cell for each, cell in zip(parameters, given, strict=True)]


class _Database:
    """One in-memory database. The caller holds a lock."""

    def __init__(self, own_format: StateFormat | None, *, has_numeric_decimals: bool) -> None:
        self._database = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
        self.tables = SqlTables(self._database, own_format=own_format, has_numeric_decimals=has_numeric_decimals)
        self.tables.commit()

    def write(self, changes: Mapping[EntryLocation, Any], actors: Mapping[str, DeclaredActor]) -> None:
        # Deletions come first, because an instance whose data type has changed keeps its row.
        for row, value in changes.items():
            if value is DELETED:
                self.tables.remove(row.entry, is_actor=row.is_actor)
        # Declarations follow them, because a view replaces the table of its name, from which rows have just moved.
        for table, actor in actors.items():
            self.tables.declare(table, (), actor.format, actor.names)
        for row, value in changes.items():
            if value is not DELETED:
                self.tables.put(row.entry, value, is_actor=row.is_actor)
        self.tables.commit()

    def run(self, query: str, step: Callable[[], T]) -> T:
        """Runs a step of a query, and adds the remedy to its error."""
        try:
            return self._with_assumed_columns(query, step)
        except sqlite3.DatabaseError as error:
            if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_AUTH:
                error.args = ("a live copy can only be read; change state through the client",)
            elif str(error).startswith(("no such table", "no such column")):
                hints = column_hints(self.tables, query, error)
                error.args = ("; ".join((str(error), *hints, f"the tables are {self._schema():.1000}")),)
            raise

    def read(
        self, query: str, parameters: Parameters, cells: Parameters, warnings: list[str] | None
    ) -> list[dict[str, Any]]:
        prepared = prepare(self.tables, query, parameters, cells)
        self.tables.zones.begin(query, cells)
        self._database.set_authorizer(only_reads)
        try:
            cursor = self._database.execute(prepared.text, cells)
            names = distinct([without_annotations(name) for name, *_ in cursor.description or ()])
            rows = [dict(zip(names, row, strict=True)) for row in cursor]
        finally:
            self._database.set_authorizer(None)
        self.tables.zones.check()
        if warnings is not None:
            warnings += prepared.warnings
        return rows

    def _with_assumed_columns(self, query: str, step: Callable[[], T]) -> T:
        """Runs a step, for which each empty table temporarily has the columns that the query needs.

        Columns come from the entries, so a correct query would otherwise fail until the first entry arrives.
        """
        self._database.execute("BEGIN")
        try:
            while True:
                try:
                    return step()
                except sqlite3.OperationalError as error:
                    unknown = _UNKNOWN_COLUMN.fullmatch(str(error))
                    if unknown is None or not self._assume(unknown[1] if quoted(unknown[1]) in query else unknown[2]):
                        raise
        finally:
            self._database.rollback()

    def _assume(self, column: str) -> bool:
        """Adds a column to the first empty table that lacks it. Returns False if there is no such table."""
        for table in self.tables.names:
            has_rows = self._database.execute(f"SELECT 1 FROM main.{quoted(table)} LIMIT 1").fetchall()  # noqa: S608
            if not has_rows and column.lower() not in map(str.lower, self._columns(table)):
                self._database.execute(f"ALTER TABLE main.{quoted(table)} ADD COLUMN {quoted(column)}")
                return True
        return False

    def _columns(self, table: str) -> list[str]:
        return [name for (name,) in self._database.execute("SELECT name FROM pragma_table_info(?, 'main')", (table,))]

    def _schema(self) -> str:
        return ", ".join(f"{table} ({', '.join(self._columns(table))})" for table in self.tables.names)
