"""The in-memory database of the query process: applies changes of rows, and answers one query at a time."""

from __future__ import annotations

import re
import sqlite3
import time
from collections.abc import Iterable, Sequence
from typing import Any, Final

from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.common import sqlite_strftime
from crdtmesh.common.sqlite_values import only_reads
from crdtmesh.edge.views.cells import cell_of, native_type, set_field
from crdtmesh.edge.views.schema import (
    CONVERSION_ERRORS,
    LIMIT_PARAMETER,
    OFFSET_PARAMETER,
    ProjectionTable,
    TableSpec,
    ViewSpec,
    parse_message,
    snake_case,
)

ROWS_MAX: Final = 10_000

RESULT_BYTES_MAX: Final = 1024 * 1024
"""Size limit of a query's result, which is the most that a node converts to JSON for one response."""

# Size limit of one text or blob while a query runs. A state has at most 3 MiB, and its JSON may be several times as
# large.
_VALUE_BYTES_MAX: Final = 32 * 1024 * 1024

# SQLite instructions between two checks of the time: about 50 µs.
_CHECK_EVERY: Final = 2_000


class QueryFailed(Exception):
    """A query has no result. `code` is the name of a `crdtmesh.runtime.errors.ErrorCode`."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class OutOfTime(Exception):
    """A query was interrupted at its deadline."""


class Database:
    """The tables and views of one set of `.proto` files."""

    def __init__(self, files: Iterable[bytes], tables: Iterable[TableSpec], views: Iterable[ViewSpec]) -> None:
        self._pool = DescriptorPool()
        for file in files:
            self._pool.AddSerializedFile(file)
        self._connection = connection = sqlite3.connect(":memory:", isolation_level=None, cached_statements=1_024)
        connection.execute("PRAGMA temp_store = MEMORY")  # the node's store may be encrypted, so no row goes to a file
        connection.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, _VALUE_BYTES_MAX)
        sqlite_strftime.add_comparable_function(connection)
        self._tables = {spec.actor: ProjectionTable(connection, self._pool, spec) for spec in tables}
        self._views = {(view.actor, view.action): view for view in views}
        self._kinds = {view.method: self._column_kinds(view) for view in self._views.values()}
        self._mappings: dict[str, list[tuple[int, Any, str, type | None]]] = {}
        self._deadline_s: float | None = None
        connection.set_authorizer(lambda *asked: sqlite3.SQLITE_OK if self._deadline_s is None else only_reads(*asked))
        connection.set_progress_handler(self._is_late, _CHECK_EVERY)

    def close(self) -> None:
        """Frees the database."""
        self._connection.close()

    def _column_kinds(self, view: ViewSpec) -> dict[str, str]:
        """Returns the `ProjectionTable.kinds` of the tables that a view reads; empty where two of them differ."""
        kinds: dict[str, str] = {}
        for actor in view.reads:
            for name, kind in self._tables[actor].kinds.items():
                kinds[name] = kind if kinds.get(name, kind) == kind else ""
        return kinds

    def _is_late(self) -> bool:
        return self._deadline_s is not None and time.monotonic() > self._deadline_s

    def limit_memory(self, extra_bytes: int) -> None:
        """Limits SQLite's heap to three times the size of the database plus `extra_bytes`. It cannot be undone."""
        ((size_bytes,),) = self._connection.execute(
            "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        )
        self._connection.execute(f"PRAGMA hard_heap_limit = {3 * size_bytes + extra_bytes}")

    def change(self, actor: str, rows: Sequence[Sequence[Any]], *, is_cleared: bool) -> None:
        """Applies changes to a table. Each is a `view_rows.ViewRow`, or only the id of a row that is gone."""
        table = self._tables[actor]
        self._connection.execute("BEGIN")
        if is_cleared:
            table.clear()
        for row_id, *row in rows:
            if row:
                _, serial, created_ms, updated_ms, type_url, data = row
                table.put(row_id, serial, (created_ms, updated_ms), type_url, data)
            else:
                table.remove(row_id)
        self._connection.execute("COMMIT")

    def problems(self) -> list[tuple[str, str]]:
        """Returns the actor and the description of each problem of a table; see `Table.problems`."""
        return [(actor, problem) for actor, table in self._tables.items() for problem in table.problems()]

    def query(
        self, view_name: tuple[str, str], request: tuple[str, bytes], page: tuple[int, int], deadline_s: float
    ) -> bytes:
        """Returns the serialized response of a view.

        Args:
            view_name: the actor and the action.
            request: the type URL and bytes of the request.
            page: the page number, from 1, and the page size; a size of 0 selects the view's own.
            deadline_s: the deadline on the monotonic clock.

        Raises:
            QueryFailed: the request is invalid, the query failed, or its result is too large.
            OutOfTime: the deadline passed.
        """
        view = self._views[view_name]
        method = self._pool.FindMethodByName(view.method)
        try:
            message = parse_message(method.input_type, *request)
            fields = method.input_type.fields_by_name
            # As in Spawn, an empty string is NULL, so that `:name IS NULL OR name = :name` is an optional filter.
            bound = {
                name: None if (cell := cell_of(message, fields[field])) == "" else cell
                for name, field in view.parameters
            }
        except CONVERSION_ERRORS as error:
            raise QueryFailed("INVALID_REQUEST", f"expected a {method.input_type.full_name}: {error!s:.200}") from None
        size = page[1] or view.page_size
        bound |= {LIMIT_PARAMETER: size, OFFSET_PARAMETER: (page[0] - 1) * size}
        self._deadline_s, cursor = deadline_s, self._connection.cursor()
        try:
            cursor.execute(sqlite_strftime.rewritten(view.sql, bound, self._kinds[view.method]), bound)
            return self._response(view, GetMessageClass(method.output_type)(), cursor)
        except sqlite3.DataError, MemoryError:
            raise QueryFailed("LIMIT_REACHED", f"the query of {view.action} needs too much memory") from None
        except sqlite3.Error as error:
            if self._is_late():
                raise OutOfTime from None
            raise QueryFailed("HANDLER_ERROR", f"the query of {view.action} failed: {error!s:.200}") from None
        finally:
            self._deadline_s = None
            cursor.close()

    def _response(self, view: ViewSpec, response: Any, cursor: sqlite3.Cursor) -> bytes:
        rows = getattr(response, view.map_to)
        kind = response.DESCRIPTOR.fields_by_name[view.map_to].message_type
        columns = self._columns(view, kind, cursor)
        size_bytes = 0
        for cells in cursor:
            row = rows.add()
            for index, field, name, native in columns:
                try:
                    if type(cell := cells[index]) is native:
                        setattr(row, name, cell)
                    elif cell is not None:
                        set_field(row, field, cell)
                except CONVERSION_ERRORS as error:
                    reason = f"a value does not fit the field {field.full_name}: {error!s:.200}"
                    raise QueryFailed("HANDLER_ERROR", reason) from None
            size_bytes += row.ByteSize() + 8
            if len(rows) > ROWS_MAX or size_bytes > RESULT_BYTES_MAX:
                limit = f"{ROWS_MAX} rows and {RESULT_BYTES_MAX} bytes"
                raise QueryFailed("LIMIT_REACHED", f"a view returns at most {limit}; ask for smaller pages")
            if self._is_late():
                raise OutOfTime
        return bytes(response.SerializePartialToString())

    def _columns(self, view: ViewSpec, kind: Any, cursor: sqlite3.Cursor) -> list[tuple[int, Any, str, type | None]]:
        """Returns the position, field, field name and `native_type` of each column that has a field of its name."""
        if view.method not in self._mappings:
            # Later spellings win, so that the column `username` fills the field `username` and not `user_name`.
            fields = {each.json_name.lower(): each for each in kind.fields}
            fields |= {each.name.lower(): each for each in kind.fields}
            fields |= {snake_case(each.name): each for each in kind.fields}
            names = [re.sub(sqlite_strftime.ANNOTATIONS, "", column[0]).lower() for column in cursor.description]
            found = [(index, fields[name]) for index, name in enumerate(names) if name in fields]
            self._mappings[view.method] = [(index, field, field.name, native_type(field)) for index, field in found]
        return self._mappings[view.method]
