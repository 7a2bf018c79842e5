"""Tables and views as plain values, and the conversion between protobuf messages and SQLite rows."""

from __future__ import annotations

import json
import re
import sqlite3
from array import array
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import Error, MessageToDict, ParseDict
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.common.sqlite_values import quoted, scalar_cell
from crdtmesh.wire import payloads

CONVERSION_ERRORS: Final = (ArithmeticError, DecodeError, Error, RecursionError, SystemError, TypeError, ValueError)
"""What protobuf raises for a value that does not fit a message."""

_F: Final = FieldDescriptor

# Unsigned 64-bit numbers get no affinity, because SQLite would round the largest of them.
_AFFINITY: Final = {
    _F.CPPTYPE_INT32: "INTEGER",
    _F.CPPTYPE_INT64: "INTEGER",
    _F.CPPTYPE_UINT32: "INTEGER",
    _F.CPPTYPE_BOOL: "INTEGER",
    _F.CPPTYPE_FLOAT: "REAL",
    _F.CPPTYPE_DOUBLE: "REAL",
    _F.CPPTYPE_STRING: "TEXT",
    _F.CPPTYPE_ENUM: "TEXT",
}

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


def cell_of(message: Message, field: FieldDescriptor) -> Any:
    """Returns a field as an SQL value. Enums are their names, and messages and repeated fields are JSON."""
    if field.has_presence and not message.HasField(field.name):
        return None
    value = getattr(message, field.name)
    if field.is_repeated:
        pool = field.containing_type.file.pool  # type: ignore[union-attr]
        document = MessageToDict(message, preserving_proto_field_name=True, descriptor_pool=pool)
        is_map = field.message_type is not None and field.message_type.GetOptions().map_entry
        return json.dumps(document.get(field.name, {} if is_map else []), ensure_ascii=False)
    if field.message_type is not None:
        found: Any = MessageToDict(
            value, preserving_proto_field_name=True, descriptor_pool=field.message_type.file.pool
        )
        # Timestamps and wrappers are scalars in JSON, and can be compared as such.
        return json.dumps(found, ensure_ascii=False) if isinstance(found, dict | list) else found
    if field.enum_type is not None:
        known = field.enum_type.values_by_number.get(value)
        return value if known is None else known.name
    if field.cpp_type == _F.CPPTYPE_FLOAT:
        return _shortest(value)
    return scalar_cell(value)


def _shortest(value: float) -> Any:
    """Returns the shortest decimal for a 32-bit float, so that 0.1 equals the literal 0.1 in a query."""
    for digits in range(6, 9):
        short = float(f"{value:.{digits}g}")
        if array("f", [short])[0] == value:
            return scalar_cell(short)
    return scalar_cell(value)


def native_type(field: FieldDescriptor) -> type | None:
    """Returns the type of the SQL values that can be assigned to a field without `set_field`."""
    return None if field.is_repeated else _NATIVE.get(field.type)


def set_field(message: Message, field: FieldDescriptor, value: Any) -> None:
    """Sets a field from an SQL value that is not NULL, by protobuf's rules for JSON.

    Raises:
        ParseError, TypeError, ValueError: the value does not fit the field.
    """
    if field.is_repeated or field.message_type is not None:
        if isinstance(value, str) and value.startswith(("{", "[")) and not _is_text_wrapper(field):
            value = json.loads(value)
        elif field.message_type is not None and field.message_type.full_name == "google.protobuf.BoolValue":
            value = bool(value)
    elif field.type == _F.TYPE_BOOL and isinstance(value, int):
        value = bool(value)
    elif field.type == _F.TYPE_STRING and isinstance(value, int | float):
        value = str(value)
    if type(value) is native_type(field):
        setattr(message, field.name, value)
    else:
        pool: Any = message.DESCRIPTOR.file.pool
        ParseDict({field.name: value}, message, ignore_unknown_fields=True, descriptor_pool=pool)


# The Python type that a field of each type takes without conversion.
_NATIVE: Final[dict[int, type]] = {
    _F.TYPE_STRING: str,
    _F.TYPE_BYTES: bytes,
    _F.TYPE_BOOL: bool,
    **dict.fromkeys((_F.TYPE_INT32, _F.TYPE_UINT32, _F.TYPE_SINT32, _F.TYPE_FIXED32, _F.TYPE_SFIXED32), int),
    **dict.fromkeys((_F.TYPE_INT64, _F.TYPE_UINT64, _F.TYPE_SINT64, _F.TYPE_FIXED64, _F.TYPE_SFIXED64), int),
    _F.TYPE_DOUBLE: float,
}


def _is_text_wrapper(field: FieldDescriptor) -> bool:
    kind = field.message_type
    return not field.is_repeated and kind is not None and kind.full_name == "google.protobuf.StringValue"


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
        extra = {"created_at": "TEXT", "updated_at": "TEXT"} | ({} if spec.key_field else {"id": "INTEGER"})
        self._extra = [name for name in extra if name not in names]
        types = [
            *("" if each.is_repeated else _AFFINITY.get(each.cpp_type, "") for each in self._fields),
            *map(extra.get, self._extra),
        ]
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
