"""One table of a mirror or a live copy: its columns, their types, and the conversion of fields to cells."""

import contextlib
import json
import re
import sqlite3
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.common.sqlite_collations import DECIMAL_COLLATION, TIME_COLLATION
from crdtmesh.common.sqlite_values import quoted, scalar_cell, well_formed
from crdtmesh.common.state_formats import DECIMAL, TIME, Shape, StateFormat
from crdtmesh.common.terminal_text import json_text
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.sdk.entries.json_values import payload_json, shown
from crdtmesh.sdk.sql.conversions import as_number, converted, in_utc

# A state may be a map with a key for each user. SQLite allows 2,000 columns, but wide rows are slower to read.
COLUMNS_MAX: Final = 200

MORE: Final = "more"
"""The column for the fields beyond COLUMNS_MAX, as one JSON object."""

# Statements that a table caches, one for each combination of fields. Most tables need one.
_SHAPES_MAX: Final = 100

OWN: Final = "/* crdtmesh mirror */"
"""Marks the definitions of the mirror's own tables and views."""

_COLLATED_TYPES: Final = {DECIMAL: f" TEXT {DECIMAL_COLLATION}", TIME: f" TEXT {TIME_COLLATION}"}
# stored data: in a mirror that 1.0.0 wrote with `--by-value`, a decimal column is NUMERIC
_ANY_TYPE: Final = "|".join(map(re.escape, (*_COLLATED_TYPES.values(), " NUMERIC", " REAL")))


class ValueRules(NamedTuple):
    """How the tables of one database store decimals and times. By default they keep their text.

    Attributes:
        is_file: other programs read the tables, and lack the collations that compare texts by value. Times are in UTC,
            and a column whose decimals lose digits as numbers has a twin with their texts.
        has_numeric_decimals: all decimals are floats, also within JSON.
    """

    is_file: bool
    has_numeric_decimals: bool

    def column_type(self, kind: str) -> str:
        """Returns what follows the name in the definition of a column with this `Shape.kind`."""
        if kind == DECIMAL and self.has_numeric_decimals:
            return " REAL"
        return "" if self.is_file else _COLLATED_TYPES.get(kind, "")


class SqlTable:
    """One table, with a column for each field that was seen.

    Attributes:
        columns: the column of each field. It has the field's name unless that name is taken or invalid.
        formats: the formats that give the columns their types. The first that knows a field's type decides.
    """

    def __init__(self, database: sqlite3.Connection, name: str, keys: tuple[str, ...], rules: ValueRules) -> None:
        self.name = name
        self.formats: Sequence[StateFormat] = ()
        self._rules = rules
        self._first_rounded = ""
        self._twins: dict[str, str] = {}
        self._message_type: Any = None
        self._timestamps: set[str] = set()
        self._kinds: dict[str, str] = {}
        self.columns: dict[str, str] = {}
        self._database = database
        self.keys = keys
        self._taken = {*keys, MORE}
        self._more_column = ""
        self._statements: dict[tuple[str, ...], str] = {}
        self._create()
        self._existing = {
            row[0].casefold() for row in database.execute("SELECT name FROM pragma_table_xinfo(?)", (name,))
        }

    def _create(self) -> None:
        keyed = ", ".join(f"{each} TEXT NOT NULL" for each in self.keys)
        columns = f"{OWN} {keyed}, PRIMARY KEY ({', '.join(self.keys)})"
        self._database.execute(f"CREATE TABLE IF NOT EXISTS {quoted(self.name)} ({columns})")

    def set_formats(self, formats: Sequence[StateFormat]) -> None:
        """Changes the types of the columns. The caller then puts all rows again."""
        self.formats = formats
        self._kinds = {field: self._kind_of(field) for field in self.columns}
        self._retype()

    @property
    def time_columns(self) -> list[str]:
        """The columns that hold times."""
        return [column for field, column in self.columns.items() if self._kinds[field] == TIME]

    def shapes_of(self, column: str) -> list[Shape]:
        """Returns what the formats say about the values in a column."""
        shapes = [member for each in self.formats for member in each.shape.members]
        field = next((field for field, name in self.columns.items() if name == column), None)
        if field is None:
            return shapes if column == self._more_column else []
        whole = [shape for shape in shapes if field == "value" and not shape.fields]  # the state is not an object
        return whole + [part for shape in shapes if (part := shape.part(field)) is not None]

    def warnings(self) -> list[str]:
        """Returns where the conversion of decimals to numbers has fallen short."""
        if text := self._first_rounded:
            exact = f"; the exact text is in {', '.join(self._twins.values())}" if self._twins else ""
            return [f"a decimal in {self.name} loses digits as a number: {text:.64} becomes {float(text)}{exact}"]
        return []

    def _kind_of(self, field: str) -> str:
        return (
            TIME if field in self._timestamps else next(filter(None, (f.column_kind(field) for f in self.formats)), "")
        )

    def _retype(self) -> None:
        """Recreates the table if a column needs another type, which SQLite cannot alter."""
        self._recreate(self._with_types)

    def _with_types(self, definition: str) -> str:
        for field in self._kinds:
            column = f"([,/] {re.escape(quoted(self.columns[field]))})(?:{_ANY_TYPE})?(?=[,)])"
            typed = r"\g<1>" + self._column_type(field)
            definition = re.sub(column, typed, definition, count=1, flags=re.IGNORECASE)
        return definition

    def _column_type(self, field: str) -> str:
        return self._rules.column_type(self._kinds[field])

    def _recreate(self, change: Callable[[str], str]) -> None:
        """Applies a change to the table's definition. Its rows, their rowids and readers' indexes stay."""
        query = (
            "SELECT sql FROM sqlite_schema WHERE tbl_name = ? COLLATE NOCASE AND sql NOTNULL ORDER BY type != 'table'"
        )
        if not self._existing:  # a table of `Row`s is created with its first column
            return
        before, *dependents = (sql for (sql,) in self._database.execute(query, (self.name,)).fetchall())
        after = change(before)
        if after == before:
            return
        found = self._database.execute("SELECT name FROM pragma_table_info(?)", (self.name,)).fetchall()
        table, columns = quoted(self.name), ", ".join(["_rowid_", *(quoted(name) for (name,) in found)])
        for statement in (
            f"CREATE TEMP TABLE crdtmesh_rows AS SELECT {columns} FROM {table}",  # noqa: S608
            f"DROP TABLE {table}",
            after,
            f"INSERT INTO {table} ({columns}) SELECT * FROM temp.crdtmesh_rows",  # noqa: S608
            "DROP TABLE temp.crdtmesh_rows",
            *dependents,
        ):
            self._database.execute(statement)

    def put(self, key: tuple[str, ...], value: Any) -> None:
        """Inserts or updates the row of a value."""
        rounded: list[str] = []
        stored, value = value, self._converted(value, rounded)
        fields = _fields(value)
        if (descriptor := getattr(value, "DESCRIPTOR", self._message_type)) is not self._message_type:
            self._message_type = descriptor
            self._timestamps = set(filter(None, map(_timestamp_name, descriptor.fields)))
            self.set_formats(self.formats)
        if self._rules.is_file and self._timestamps:
            fields = {name: in_utc(item) if name in self._timestamps else item for name, item in fields.items()}
        needs_twins = bool(rounded) and self._rules.is_file
        known = self._statements.get(tuple(fields))
        if known is not None and not needs_twins:
            self._database.execute(known, (*key, *map(_cell, fields.values())))
            return
        cells: dict[str, Any] = dict(zip(self.keys, key, strict=True))
        more = {}
        for field, item in fields.items():
            if column := self.column(field):
                cells[column] = _cell(item)
            else:
                more[field] = item
        if more:
            if not self._more_column:
                self._more_column = free_name(MORE, {column.casefold() for column in self.columns.values()})
                self._add(self._more_column)
            cells[self._more_column] = _cell(more)
        if needs_twins:
            cells |= self._twin_cells(_fields(stored), cells, rounded)
        statement = self._upsert(cells)
        self._database.execute(statement, [*cells.values()])
        if not more and not needs_twins:
            if len(self._statements) == _SHAPES_MAX:
                self._statements.clear()
            self._statements[tuple(fields)] = statement

    def _converted(self, value: Any, rounded: list[str]) -> Any:
        """Applies the rules to a value's decimals and times. Adds the decimals that lose digits to `rounded`."""
        if self._rules.has_numeric_decimals:
            for each in self.formats:
                value = converted(value, [each.shape], DECIMAL, partial(as_number, rounded))
            self._first_rounded = self._first_rounded or next(iter(rounded), "")
        if self._rules.is_file:
            for each in self.formats:
                value = converted(value, [each.shape], TIME, in_utc)
        return value

    def _twin_cells(self, stored: Mapping[str, Any], cells: Mapping[str, Any], rounded: list[str]) -> dict[str, Any]:
        """Returns the stored text of each of a row's cells that has lost digits, by its twin column."""
        texts = {self.columns[field]: _cell(item) for field, item in stored.items() if field in self.columns}
        if self._more_column in cells:
            more = {field: item for field, item in stored.items() if field not in self.columns}
            texts[self._more_column] = _cell(more)
        lost, found = set(rounded), {}
        for column, text in texts.items():
            if text != cells[column] and not lost.isdisjoint(str(text).split('"')):  # the cell, or a string in its JSON
                twin = self._twins.get(column) or free_name(f"{column}_text", self._taken)
                if column in self._twins or self._add(twin):
                    self._twins[column] = twin
                    self._taken.add(twin.casefold())
                    found[twin] = text
        return found

    def _upsert(self, columns: Collection[str]) -> str:
        """Returns an upsert. REPLACE would bypass a reader's triggers, and delete rows to satisfy its unique index."""
        updated = [quoted(each) for each in (*self.columns.values(), *self._twins.values(), self._more_column) if each]
        action = "UPDATE SET " + ", ".join(f"{each} = excluded.{each}" for each in updated) if updated else "NOTHING"
        names, places = ", ".join(map(quoted, columns)), ", ".join("?" * len(columns))
        conflict = f"ON CONFLICT ({', '.join(self.keys)}) DO {action}"
        return f"INSERT INTO {quoted(self.name)} ({names}) VALUES ({places}) {conflict}"  # noqa: S608

    def remove(self, key: tuple[str, ...]) -> None:
        """Deletes a row, if it exists."""
        which = " AND ".join(f"{each} = ?" for each in self.keys)
        self._database.execute(f"DELETE FROM {quoted(self.name)} WHERE {which}", key)  # noqa: S608

    def column(self, field: str) -> str:
        """Returns the column of a field, which is added if necessary; an empty string if there are too many."""
        if field not in self.columns and len(self.columns) < COLUMNS_MAX:
            column = free_name(str(field), self._taken)
            if not self._add(column):
                return ""
            self.columns[field] = column
            self._taken.add(column.casefold())
            self._kinds[field] = self._kind_of(field)
            if self._kinds[field] in _COLLATED_TYPES:
                self._retype()
        return self.columns.get(field, "")

    def _add(self, column: str) -> bool:
        """Adds a column. Returns False if the table already has too many columns from earlier runs."""
        if column.casefold() not in self._existing:
            if len(self._existing) >= 5 * COLUMNS_MAX and column != self._more_column:
                return False
            self._database.execute(f"ALTER TABLE {quoted(self.name)} ADD COLUMN {quoted(column)}")
            self._existing.add(column.casefold())
        self._statements.clear()
        return True


def free_name(name: str, taken: Collection[str]) -> str:
    """Returns a name that is not taken. SQLite ignores case, ends names at a zero, and reserves `sqlite_`."""
    name = well_formed(name).replace("\0", "") or "_"
    if name.casefold().startswith("sqlite_"):
        name = f"_{name}"
    while name.casefold() in taken:
        name += "_"
    return name


def _timestamp_name(field: Any) -> str:
    is_timestamp = field.message_type is not None and field.message_type.full_name == "google.protobuf.Timestamp"
    return str(field.name) if is_timestamp and not field.is_repeated else ""


def _fields(value: Any) -> Mapping[str, Any]:
    """Returns the fields that become columns. Those of a message have their `.proto` names."""
    if not hasattr(value, "SerializeToString"):
        return value if isinstance(value, Mapping) else {"value": value}
    document = payload_json(value, value.DESCRIPTOR.file.pool)
    del document["@type"]
    if document and document.keys().isdisjoint(field.json_name for field in value.DESCRIPTOR.fields):
        # A well-known type such as a timestamp has its own JSON format, and an unknown type is shown as its bytes.
        return {"value": next(iter(document.values()))}
    return {field.name: _field(value, field, document) for field in value.DESCRIPTOR.fields}


def _field(message: Any, field: Any, document: Mapping[str, Any]) -> Any:
    if field.is_repeated or field.type in (field.TYPE_MESSAGE, field.TYPE_GROUP, field.TYPE_ENUM):
        return document.get(field.json_name)
    return None if field.has_presence and not message.HasField(field.name) else getattr(message, field.name)


def _cell(value: Any) -> Any:
    if value is None or isinstance(value, str | int | float | bytes):
        return scalar_cell(value)
    try:
        with contextlib.suppress(TypeError, ValueError):
            return json_text(value)
        with contextlib.suppress(TypeError, ValueError, CrdtError):  # the value contains types that JSON lacks
            return shown(value)
        return json_text(json.loads(json.dumps(value, default=str), parse_constant=str))  # NaN becomes text
    except RecursionError:
        return '"(nested too deeply)"'
