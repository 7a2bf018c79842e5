"""Tables and views as plain values, and the SQLite table that holds the states of a projection."""

from __future__ import annotations

import re
import sqlite3
from datetime import UTC, datetime
from typing import Final, NamedTuple

from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import Error, ParseDict
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.common.sqlite_values import quoted
from crdtmesh.edge.views.cells import TIME_COLUMN, add_collations, cell_of, column_type
from crdtmesh.wire import payloads

CONVERSION_ERRORS: Final = (ArithmeticError, DecodeError, Error, RecursionError, SystemError, TypeError, ValueError)
"""What protobuf raises for a value that does not fit a message."""

_WORD_BOUNDARY: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


class TableSpec(NamedTuple):
    """The table of one projection.

    Attributes:
        actor: the projection's name.
        state_type: the full name of its state's message.
        key_field: the field with the option `actor_id`; empty if there is none.
        indexed: the fields that get an index.
    """

    actor: str
    state_type: str
    key_field: str
    indexed: tuple[str, ...]

    @property
    def name(self) -> str:
        """The table's name in SQL."""
        return snake_case(self.actor)


class ViewSpec(NamedTuple):
    """One SQL view: a query that a `.proto` method declares on the tables of projections.

    Attributes:
        method: the full name of the method that declares it.
        sql: the query. If `page_size` is not 0, it ends with the parameters LIMIT_PARAMETER and OFFSET_PARAMETER.
        parameters: for each other parameter, its name and the field of the request.
        map_to: the repeated field of the response that gets the rows.
        page_size: the default number of rows; 0 if the query has its own LIMIT.
        reads: the projections whose tables it reads.
    """

    actor: str
    action: str
    method: str
    sql: str
    parameters: tuple[tuple[str, str], ...]
    map_to: str
    page_size: int
    reads: tuple[str, ...]


LIMIT_PARAMETER: Final = "crdtmesh_limit"
OFFSET_PARAMETER: Final = "crdtmesh_offset"


def snake_case(name: str) -> str:
    """Returns a name as Spawn spells it in SQL: `StockList` is `stock_list`."""
    return _WORD_BOUNDARY.sub("_", name).lower()


def parse_message(kind: Descriptor, type_url: str, data: bytes) -> Message:
    """Parses a state or a request, which may be protobuf, JSON or nothing.

    Raises:
        DecodeError, ParseError, ValueError: it is not a message of this type.
    """
    message = GetMessageClass(kind)()
    if payloads.is_json(type_url):
        document = payloads.decode(type_url, data)
        if not isinstance(document, dict | None):
            raise ValueError("expected a JSON object")
        ParseDict(document or {}, message, ignore_unknown_fields=True, descriptor_pool=kind.file.pool)
    elif payloads.is_nothing(type_url) or type_url.rpartition("/")[2] == kind.full_name:
        message.ParseFromString(data)
    else:
        raise ValueError(f"got a {type_url!r:.100}")
    return message


class Table:
    """A projection's table in a database. Its columns are the state's fields, `created_at` and `updated_at`.

    Without a key field there is also the serial number `id`. A field of the state takes precedence over these columns.

    Attributes:
        unreadable: by row id, why a state could not be converted.

    Raises:
        sqlite3.Error: the table cannot be created.
    """

    def __init__(self, database: sqlite3.Connection, pool: DescriptorPool, spec: TableSpec) -> None:
        self._database = database
        self._kind: Descriptor = pool.FindMessageTypeByName(spec.state_type)
        self._name = quoted(spec.name)
        self._fields = list(self._kind.fields)
        names = [snake_case(field.name) for field in self._fields]
        extra = {"created_at": TIME_COLUMN, "updated_at": TIME_COLUMN} | ({} if spec.key_field else {"id": "INTEGER"})
        self._extra = [name for name in extra if name not in names]
        types = [*map(column_type, self._fields), *map(extra.get, self._extra)]
        add_collations(database)
        columns = [quoted(name) for name in (*names, *self._extra)]
        database.execute(f"CREATE TABLE {self._name} ({', '.join(map('{} {}'.format, columns, types))})")
        for field in spec.indexed:
            index = quoted(f"{spec.name} by {field}")
            database.execute(f"CREATE INDEX {index} ON {self._name} ({quoted(snake_case(field))})")
        self._put = f"REPLACE INTO {self._name} (_rowid_, {', '.join(columns)}) VALUES (?{', ?' * len(columns)})"  # noqa: S608
        # The rowid is the serial number, so that a query without ORDER BY has the same order on all nodes.
        self._serials: dict[str, int] = {}
        self._ids: dict[int, str] = {}
        self.unreadable: dict[str, str] = {}

    def put(self, row_id: str, serial: int, times_ms: tuple[int, int], type_url: str, data: bytes) -> None:
        """Inserts or replaces a row. `times_ms` says when it was created and updated.

        If the state cannot be converted, the row is removed, and the reason is recorded in `unreadable`.
        """
        self.remove(row_id)
        try:
            state = parse_message(self._kind, type_url, data)
            cells = [cell_of(state, field) for field in self._fields]
        except CONVERSION_ERRORS as error:
            self.unreadable[row_id] = f"a state is not a {self._kind.full_name}: {error!s:.200}"
            return
        extra = {"id": serial, "created_at": _timestamp(times_ms[0]), "updated_at": _timestamp(times_ms[1])}
        self._database.execute(self._put, (serial, *cells, *map(extra.get, self._extra)))
        # A row whose write did not take effect may have had this serial number.
        self._serials.pop(self._ids.get(serial, ""), None)
        self._serials[row_id], self._ids[serial] = serial, row_id

    def remove(self, row_id: str) -> None:
        """Removes a row, if it exists."""
        self.unreadable.pop(row_id, None)
        if (serial := self._serials.pop(row_id, None)) is not None:
            del self._ids[serial]
            self._database.execute(f"DELETE FROM {self._name} WHERE _rowid_ = ?", (serial,))  # noqa: S608

    def clear(self) -> None:
        """Removes all rows."""
        self._database.execute(f"DELETE FROM {self._name}")  # noqa: S608
        self._serials, self._ids, self.unreadable = {}, {}, {}


def _timestamp(unix_ms: int) -> str:
    """Returns a time in a format that both SQLite's date functions and protobuf's Timestamp read."""
    return datetime.fromtimestamp(unix_ms / 1_000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
