"""The index for one shape of query: an SQLite table with the keys of a table's rows, and the cells of some fields.

A change only marks its row, and the next query applies the marks first. So a query sees every write that the node has,
and a table that nobody queries costs nothing. The rows stay in the replica.
"""

import asyncio
import itertools
import sqlite3
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.engine.row_indexes.cells import Column, cell_of
from crdtmesh.engine.row_indexes.database import Database
from crdtmesh.replication.state.tables.table_rows import STEP_ROWS, TableRows

type Fields = dict[str, Any]

# Longer text continues in SQLite's overflow pages, which each comparison has to copy.
_SHORT_CELL_CHARS_MAX: Final = 1_000


class QueryShape(NamedTuple):
    """Identifies an index. `known` has the names that the reader's class declares; it is empty if any name is fine."""

    system: str
    table: str
    columns: tuple[Column, ...]
    known: frozenset[str]


class RowIndex:
    """The table `rows (serial, key, is_ambiguous, c0, c1, ...)`, with the indexes `by_key` and `by_cells`.

    Each write of a row gives it the highest `serial`. A row is ambiguous if it lacks a column's field, and has a field
    that is not `known`. Hold `lock` to refresh or query the index.

    Args:
        pause: ends a step of the loop, and returns when all changes of the replica are marked.

    Attributes:
        marked: the keys of the rows that have changed since the last refresh began.
        types: for each column, the types that its cells may have.
        may_be_ambiguous: False if no row is ambiguous.
        build: the task of `fill`, once it has begun.
        is_too_large: it has exceeded its limit, and has been emptied.
        users: the number of requests that use it, including the `followers`.
        used_s: the loop's time at which the last request ended.
    """

    def __init__(self, shape: QueryShape, rows: TableRows, pause: Callable[[], Awaitable[None]]) -> None:
        self.shape = shape
        self.lock = asyncio.Lock()
        self.marked: set[str] = set()
        self.types: list[set[type]] = [set() for _ in shape.columns]
        self.may_be_ambiguous = self.is_too_large = False
        self.build: asyncio.Task[None] | None = None
        self.size_bytes = self.users = self.followers = 0
        self.used_s = 0.0
        self._rows, self._pause = rows, pause
        self._prefix = entry_key("", shape.table)
        self._fields = frozenset(column.field for column in shape.columns)
        self._due: set[str] = set()  # the marks that a refresh has taken, which outlast its cancellation
        self._serials = itertools.count()
        self._changed = asyncio.Event()
        self._database: Database | None = None

    @property
    def next_change(self) -> asyncio.Event:
        """An event that is set by the next mark, or by `wake`."""
        if self._changed.is_set():
            self._changed = asyncio.Event()
        return self._changed

    def mark(self, key: str) -> None:
        """Records that a row has changed."""
        self.marked.add(key)
        self._changed.set()

    def wake(self) -> None:
        """Ends the waits of its followers."""
        self._changed.set()

    def row(self, key: str) -> Fields:
        """Returns the current fields of a row, which are empty if it is absent."""
        return self._rows.read(self.shape.system, self._prefix + key)

    async def fill(self, bytes_max: int) -> None:
        """Reads the whole table."""
        database = self._database = Database(bytes_max)
        cells = "".join(f"c{at}, " for at in range(len(self.shape.columns)))
        indexes = "CREATE UNIQUE INDEX by_key ON rows (key);"
        indexes += f"CREATE INDEX by_cells ON rows ({cells}key)" if cells else ""
        table = f"CREATE TABLE rows (serial INTEGER PRIMARY KEY, is_ambiguous, {cells}key)"
        self.marked.clear()
        try:
            await database.define(table, is_quick=True)
            for step in self._rows.scan(self.shape.system, self._prefix):
                self._put([(key, row) for key, row in step if row])
                await self._pause()
            await database.define(indexes, is_quick=next(self._serials) <= STEP_ROWS and not database.has_long_cells)
            self.size_bytes = database.size_bytes()
        except sqlite3.OperationalError as error:
            self._overflow(error, bytes_max)

    async def refresh(self, on_row: Callable[[str, Fields], None]) -> None:
        """Applies the marks so far, and passes each of their rows to `on_row`. Check `is_too_large` afterwards."""
        if (database := self._database) is None:
            return
        await database.until_idle()
        await self._pause()
        if not (self.marked or self._due):
            return
        self.marked |= self._due
        self._due, self.marked = self.marked, set()
        try:
            while self._due:
                step = self._next_due()
                database.write("DELETE FROM rows WHERE key = ?", [(key,) for key, row in step if not row])
                self._put([(key, row) for key, row in step if row])
                for key, row in step:
                    on_row(key, row)
                self.size_bytes = database.size_bytes()
                if self._due:
                    await self._pause()
        except sqlite3.OperationalError as error:
            self._overflow(error, self.size_bytes)

    async def first_row(self, statement: str, parameters: Sequence[Any] = ()) -> Any:
        """Returns the first row of a query, or None."""
        assert self._database is not None
        return await self._database.first_row(statement, parameters)

    def close(self) -> None:
        """Frees its memory. It must have no users."""
        if self._database is not None:
            self._database.close(self.size_bytes)
        self._database, self.size_bytes = None, 0

    def _next_due(self) -> list[tuple[str, Fields]]:
        step = []
        while self._due:
            key = self._due.pop()
            step.append((key, self.row(key)))
            if self._rows.ends_step():
                break
        return step

    def _put(self, step: list[tuple[str, Fields]]) -> None:
        assert self._database is not None
        columns = [
            [cell_of(row[field], kind) if field in row else default for _, row in step]
            for field, kind, default in self.shape.columns
        ]
        for types, cells in zip(self.types, columns, strict=True):
            types.update(map(type, cells))
            if any(len(cell) > _SHORT_CELL_CHARS_MAX for cell in cells if type(cell) is str):
                self._database.has_long_cells = True
        fields, known = self._fields, self.shape.known
        flags = [1 if known and not row.keys() >= fields and not row.keys() <= known else 0 for _, row in step]
        self.may_be_ambiguous |= any(flags)
        values = zip(self._serials, flags, *columns, [key for key, _ in step], strict=False)
        self._database.write(f"REPLACE INTO rows VALUES (?, ?, {'?, ' * len(columns)}?)", values)  # noqa: S608

    def _overflow(self, error: sqlite3.OperationalError, size_bytes: int) -> None:
        if error.sqlite_errorcode != sqlite3.SQLITE_FULL:
            raise error
        self.is_too_large, self.size_bytes = True, size_bytes
        self.close()
