"""Tables of a mirror: one row for each entry, in the table of its template or actor, or in `entries`.

The fields of a state become columns as they appear, so a table can hold states of several shapes. Lists and objects are
stored as JSON, for SQLite's `->>` and `json_each`. A state that is not an object is in the column `value`.

Readers may add their own tables, views, indexes and triggers to the file. The mirror recognises its tables by a comment
in their definition, and leaves everything else alone.
"""

from __future__ import annotations

import contextlib
import json
import re
import sqlite3
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.entry_keys import split_entry_key
from crdtmesh.common.sqlite_values import quoted, scalar_cell, well_formed
from crdtmesh.common.terminal_text import json_text
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.sdk.entries.json_values import payload_json, shown

APPLICATION_ID: Final = 0x6D657368
"""Marks a file as a mirror, so that another program's database is never overwritten."""

ENTRIES: Final = "entries"
"""The table of the entries that belong to no actor: `name`, `type` and the state."""

EVENTS: Final = "events"
"""The table of the events of actors with a history."""

CALLS: Final = "calls"
"""The table of durable calls that are waiting or being retried, and of dead letters."""

JOURNALS: Final = {
    EVENTS: """
        name TEXT NOT NULL, template TEXT NOT NULL, place INTEGER NOT NULL, at TEXT NOT NULL, caller TEXT, action TEXT,
        event TEXT, value TEXT, PRIMARY KEY (template, name, place)
    """,
    CALLS: """
        id TEXT PRIMARY KEY, kind TEXT, phase TEXT, name TEXT, template TEXT, action TEXT, at TEXT, again TEXT,
        reason TEXT, asked_by TEXT, argument TEXT
    """,
}
"""The columns of the tables that hold no states."""

# A state may be a map with a key for each user. SQLite allows 2,000 columns, but wide rows are slower to read.
COLUMNS_MAX: Final = 200

MORE: Final = "more"
"""The column for the fields beyond COLUMNS_MAX, as one JSON object."""

# Statements that a table caches, one for each combination of fields. Most tables need one.
_SHAPES_MAX: Final = 100

_OWN: Final = "/* crdtmesh mirror */"

# Recognizes mirror tables of earlier versions, which did not mark their tables with an SQL comment.
_OWN_BEFORE: Final = re.compile(
    r'CREATE TABLE (?:".*" \(name TEXT NOT NULL, .*PRIMARY KEY \(name(?:, type)?\)\)'
    r"|events \(\s+name TEXT NOT NULL, template .*|calls \(\s+id TEXT PRIMARY KEY, kind .*)",
    re.DOTALL,
)

Entry = tuple[str, str]
"""An entry's key and the name of its data type."""


class NoMirror(Exception):
    """The file is not a mirror. Nothing was changed."""


def require_mirror(database: sqlite3.Connection) -> None:
    """Raises NoMirror unless a database is empty or a mirror."""
    (application,) = database.execute("PRAGMA application_id").fetchone()
    if application != APPLICATION_ID and database.execute("SELECT 1 FROM sqlite_schema").fetchall():
        raise NoMirror("it holds the tables of another program; name a new file")


def is_locked(error: sqlite3.Error) -> bool:
    """Returns True if an error says that another connection holds a lock."""
    return getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED)


class Tables:
    """The tables of one mirror. Changes are in one transaction until `commit`.

    Args:
        database: empty, or the mirror of an earlier run, whose rows are replaced.
        journals: the names from JOURNALS that are wanted.

    Raises:
        NoMirror: the database belongs to another program, or a reader has taken the name of `entries` or a journal.
        sqlite3.Error: the database is locked or can't be written.
    """

    def __init__(self, database: sqlite3.Connection, journals: Collection[str] = ()) -> None:
        self._database = database
        self.journals = journals
        require_mirror(database)
        database.execute("PRAGMA secure_delete = ON")  # deleted data must not remain in free pages
        self.begin()
        database.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        self._foreign = self._empty()
        self._tables: dict[str, _Table] = {}
        for name in (ENTRIES, *journals):
            if name in self._foreign:
                raise NoMirror(f"it has a table or view {name!r} that the mirror did not make; rename that")
        self._others = _Table(database, ENTRIES, ("name", "type"))
        for name in journals:
            database.execute(f"CREATE TABLE IF NOT EXISTS {name} ({_OWN}{JOURNALS[name]})")

    def _empty(self) -> set[str]:
        """Drops or empties the tables of an earlier run. Returns the casefolded names of all other schema objects."""
        schema = self._database.execute("SELECT type, name, tbl_name, sql FROM sqlite_schema").fetchall()
        tables = {name: sql for kind, name, _, sql in schema if kind == "table"}
        own = {name for name, sql in tables.items() if _OWN in sql or _OWN_BEFORE.fullmatch(sql)}
        # Dropping a table would drop a reader's indexes and triggers with it.
        extended = {table.casefold() for kind, _, table, sql in schema if kind in ("index", "trigger") and sql}
        for name in sorted(own):
            self._database.execute(f"{'DELETE FROM' if name.casefold() in extended else 'DROP TABLE'} {quoted(name)}")
        return {name.casefold() for _, name, _, _ in schema if name not in own}

    @property
    def names(self) -> list[str]:
        """The names of the tables."""
        return [ENTRIES, *self.journals, *(table.name for table in self._tables.values())]

    @property
    def renamed_fields(self) -> list[tuple[str, str, str]]:
        """Table, field and column of each field whose name was already taken."""
        tables = (self._others, *self._tables.values())
        return [(each.name, *pair) for each in tables for pair in each.columns.items() if pair[0] != pair[1]]

    def begin(self) -> None:
        """Takes the write lock, unless this connection has it.

        Raises:
            sqlite3.OperationalError: another connection has it; see `is_locked`.
        """
        if not self._database.in_transaction:
            self._database.execute("BEGIN IMMEDIATE")

    def declare(self, owner: str, fields: Iterable[str]) -> None:
        """Creates the table of an actor or template with columns for these fields, even if it has no state yet."""
        self.begin()
        table = self._table(owner)
        for field in fields:
            table.column(field)

    def put(self, entry: Entry, value: Any, *, is_actor: bool = False) -> None:
        """Adds an entry or updates its value. The entry of a named actor has a table of its own."""
        self.begin()
        table, key = self._place(entry, is_actor)
        table.put(key, _fields(value))

    def remove(self, entry: Entry, *, is_actor: bool = False) -> None:
        """Removes an entry."""
        self.begin()
        table, key = self._place(entry, is_actor)
        table.remove(key)

    def add(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Adds rows to the `events` or `calls` table, replacing those with the same key."""
        self.begin()
        places = ", ".join("?" * len(rows[0]))
        cells = [[*map(scalar_cell, row)] for row in rows]
        self._database.executemany(f"REPLACE INTO {journal} VALUES ({places})", cells)  # noqa: S608

    def replace(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Replaces all rows of the `events` or `calls` table."""
        self.begin()
        self._database.execute(f"DELETE FROM {journal}")  # noqa: S608
        if rows:
            self.add(journal, rows)

    def forget_events(self, name: str, template: str, up_to: int = (1 << 63) - 1) -> None:
        """Removes an actor's events up to a sequence number."""
        self.begin()
        statement = f"DELETE FROM {EVENTS} WHERE template = ? AND name = ? AND place <= ?"  # noqa: S608
        self._database.execute(statement, (template, name, up_to))

    def commit(self) -> None:
        """Makes the changes visible to readers, and releases the write lock."""
        if self._database.in_transaction:
            self._database.execute("COMMIT")

    def _place(self, entry: Entry, is_actor: bool) -> tuple[_Table, tuple[str, ...]]:
        key, type_name = entry
        name, template = split_entry_key(key)
        owner = template or (name if is_actor else "")
        return (self._table(owner), (name,)) if owner else (self._others, (name, type_name))

    def _table(self, owner: str) -> _Table:
        table = self._tables.get(owner)
        if table is None:
            taken = {each.casefold() for each in (*self.names, *JOURNALS)} | self._foreign
            table = self._tables[owner] = _Table(self._database, _free(owner, taken), ("name",))
        return table


class _Table:
    """One table, with a column for each field that was seen.

    Attributes:
        columns: the column of each field. It has the field's name unless that name is taken or invalid.
    """

    def __init__(self, database: sqlite3.Connection, name: str, keys: tuple[str, ...]) -> None:
        self.name = name
        self.columns: dict[str, str] = {}
        self._database = database
        self._keys = keys
        self._taken = {*keys, MORE}
        self._has_more = False
        self._statements: dict[tuple[str, ...], str] = {}
        keyed = ", ".join(f"{each} TEXT NOT NULL" for each in keys)
        database.execute(f"CREATE TABLE IF NOT EXISTS {quoted(name)} ({_OWN} {keyed}, PRIMARY KEY ({', '.join(keys)}))")
        self._existing = {
            row[0].casefold() for row in database.execute("SELECT name FROM pragma_table_xinfo(?)", (name,))
        }

    def put(self, key: tuple[str, ...], fields: Mapping[str, Any]) -> None:
        known = self._statements.get(tuple(fields))
        if known is not None:
            self._database.execute(known, (*key, *map(_cell, fields.values())))
            return
        cells: dict[str, Any] = dict(zip(self._keys, key, strict=True))
        more = {}
        for field, value in fields.items():
            if column := self.column(field):
                cells[column] = _cell(value)
            else:
                more[field] = value
        if more:
            if not self._has_more:
                self._has_more = True
                self._add(MORE)
            cells[MORE] = _cell(more)
        statement = self._upsert(cells)
        self._database.execute(statement, [*cells.values()])
        if not more:
            if len(self._statements) == _SHAPES_MAX:
                self._statements.clear()
            self._statements[tuple(fields)] = statement

    def _upsert(self, columns: Collection[str]) -> str:
        """Returns an upsert. REPLACE would bypass a reader's triggers, and delete rows to satisfy its unique index."""
        updated = [quoted(each) for each in (*self.columns.values(), *[MORE] * self._has_more)]
        action = "UPDATE SET " + ", ".join(f"{each} = excluded.{each}" for each in updated) if updated else "NOTHING"
        names, places = ", ".join(map(quoted, columns)), ", ".join("?" * len(columns))
        conflict = f"ON CONFLICT ({', '.join(self._keys)}) DO {action}"
        return f"INSERT INTO {quoted(self.name)} ({names}) VALUES ({places}) {conflict}"  # noqa: S608

    def remove(self, key: tuple[str, ...]) -> None:
        which = " AND ".join(f"{each} = ?" for each in self._keys)
        self._database.execute(f"DELETE FROM {quoted(self.name)} WHERE {which}", key)  # noqa: S608

    def column(self, field: str) -> str:
        """Returns the column of a field, which is added if necessary; an empty string if there are too many."""
        if field not in self.columns and len(self.columns) < COLUMNS_MAX:
            column = _free(str(field), self._taken)
            if not self._add(column):
                return ""
            self.columns[field] = column
            self._taken.add(column.casefold())
        return self.columns.get(field, "")

    def _add(self, column: str) -> bool:
        """Adds a column. Returns False if the table already has too many columns from earlier runs."""
        if column.casefold() not in self._existing:
            if len(self._existing) >= 5 * COLUMNS_MAX and column != MORE:
                return False
            self._database.execute(f"ALTER TABLE {quoted(self.name)} ADD COLUMN {quoted(column)}")
            self._existing.add(column.casefold())
        self._statements.clear()
        return True


def _free(name: str, taken: Collection[str]) -> str:
    """Returns a name that is not taken. SQLite ignores case, ends names at a zero, and reserves `sqlite_`."""
    name = well_formed(name).replace("\0", "") or "_"
    if name.casefold().startswith("sqlite_"):
        name = f"_{name}"
    while name.casefold() in taken:
        name += "_"
    return name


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
