"""Tables of a mirror: a row for each entry, in the table of its template, of its actor, or of all other entries.

The fields of a state are columns, and come as they appear: states of several shapes lie in one table, and a row lacks
the fields that its state lacks. Lists and objects are JSON, for SQLite's `->>` and `json_each`. A state that is no
object is the `value`.
"""

from __future__ import annotations

import math
import sqlite3
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.entry_keys import split_entry_key
from crdtmesh.common.terminal_text import json_text
from crdtmesh.sdk.entries.json_values import payload_json, shown

APPLICATION_ID: Final = 0x6D657368
"""Marks a file as a mirror, so that none is made of another program's database."""

ENTRIES: Final = "entries"
"""The table of the entries that belong to no actor: `name`, `type` and the state."""

EVENTS: Final = "events"
"""The table of the events of actors with a history."""

CALLS: Final = "calls"
"""The table of calls that wait, come again or were given up."""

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

# A state may be a map with a key for each user. SQLite takes 2,000 columns, and reads a row the slower the more it has.
COLUMNS_MAX: Final = 200

MORE: Final = "more"
"""The column for the fields beyond COLUMNS_MAX, as one JSON object."""

# Of the rows of a table, so many are remembered with the words that put them in; most tables have one.
_SHAPES_MAX: Final = 100

_INTEGER_MAX: Final = (1 << 63) - 1

Entry = tuple[str, str]
"""Key and name of the data type."""


class NoMirror(Exception):
    """The file is something else; nothing was changed."""


class Tables:
    """The tables of one mirror.

    Args:
        database: empty, or a mirror of an earlier run, whose tables are made anew.
        journals: those of JOURNALS that are wanted.

    Raises:
        NoMirror: the database is another program's.
    """

    def __init__(self, database: sqlite3.Connection, journals: Collection[str] = ()) -> None:
        self._database = database
        self.journals = journals
        (application,) = database.execute("PRAGMA application_id").fetchone()
        old = [name for (name,) in database.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")]
        if old and application != APPLICATION_ID:
            raise NoMirror("it holds the tables of another program; name a new file")
        database.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        database.execute("BEGIN")
        for name in old:
            database.execute(f"DROP TABLE {_quoted(name)}")
        # Of the actors and templates whose names differ in case only, or that are called as the table of all others.
        self._tables: dict[str, _Table] = {}
        self._others = _Table(database, ENTRIES, ("name", "type"))
        for name in journals:
            database.execute(f"CREATE TABLE {name} ({JOURNALS[name]})")

    @property
    def names(self) -> list[str]:
        """Of the tables, in the order in which their first rows came."""
        return [ENTRIES, *self.journals, *(table.name for table in self._tables.values())]

    def put(self, entry: Entry, value: Any, *, is_actor: bool = False) -> None:
        """Adds an entry, or updates its value; the entry of a named actor has a table of its own."""
        table, key = self._place(entry, is_actor)
        table.put(key, _fields(value))

    def remove(self, entry: Entry, *, is_actor: bool = False) -> None:
        """The entry is gone."""
        table, key = self._place(entry, is_actor)
        table.remove(key)

    def add(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Adds rows to one of the `journals`, or puts them in the place of those with the same key."""
        places = ", ".join("?" * len(rows[0]))
        self._database.executemany(f"REPLACE INTO {journal} VALUES ({places})", rows)  # noqa: S608

    def replace(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Has one of the `journals` hold these rows alone."""
        self._database.execute(f"DELETE FROM {journal}")  # noqa: S608
        if rows:
            self.add(journal, rows)

    def forget_events(self, name: str, template: str) -> None:
        """An actor has begun another history."""
        self._database.execute(f"DELETE FROM {EVENTS} WHERE template = ? AND name = ?", (template, name))  # noqa: S608

    def commit(self) -> None:
        """Shows others the changes since the last commit."""
        self._database.execute("COMMIT")
        self._database.execute("BEGIN")

    def _place(self, entry: Entry, is_actor: bool) -> tuple[_Table, tuple[str, ...]]:
        key, type_name = entry
        name, template = split_entry_key(key)
        owner = template or (name if is_actor else "")
        if not owner:
            return self._others, (name, type_name)
        table = self._tables.get(owner)
        if table is None:
            taken = {each.casefold() for each in (*self.names, *JOURNALS)}
            table = self._tables[owner] = _Table(self._database, _free(owner, taken), ("name",))
        return table, (name,)


class _Table:
    """One table, with a column for each field that was seen."""

    def __init__(self, database: sqlite3.Connection, name: str, keys: tuple[str, ...]) -> None:
        self.name = name
        self._database = database
        self._keys = keys
        self._taken = {*keys, MORE}
        # By field, which may be called as another column.
        self._columns: dict[str, str] = {}
        self._has_more = False
        # How a row of a state with these fields is put in.
        self._puts: dict[tuple[str, ...], str] = {}
        keyed = ", ".join(f"{each} TEXT NOT NULL" for each in keys)
        database.execute(f"CREATE TABLE {_quoted(name)} ({keyed}, PRIMARY KEY ({', '.join(keys)}))")

    def put(self, key: tuple[str, ...], fields: Mapping[str, Any]) -> None:
        known = self._puts.get(tuple(fields))
        if known is not None:
            self._database.execute(known, (*key, *map(_cell, fields.values())))
            return
        columns: dict[str, Any] = dict(zip(self._keys, key, strict=True))
        more = {}
        for field, value in fields.items():
            column = self._columns.get(field) or self._add(field)
            if column:
                columns[column] = _cell(value)
            else:
                more[field] = value
        if more:
            if not self._has_more:
                self._has_more = True
                self._database.execute(f"ALTER TABLE {_quoted(self.name)} ADD COLUMN {MORE}")
            columns[MORE] = shown(more)
        names, places = ", ".join(map(_quoted, columns)), ", ".join("?" * len(columns))
        put = f"REPLACE INTO {_quoted(self.name)} ({names}) VALUES ({places})"  # noqa: S608
        self._database.execute(put, [*columns.values()])
        if not more:
            if len(self._puts) == _SHAPES_MAX:
                self._puts.clear()
            self._puts[tuple(fields)] = put

    def remove(self, key: tuple[str, ...]) -> None:
        which = " AND ".join(f"{each} = ?" for each in self._keys)
        self._database.execute(f"DELETE FROM {_quoted(self.name)} WHERE {which}", key)  # noqa: S608

    def _add(self, field: str) -> str:
        """The column of a new field; empty when there are too many."""
        if len(self._columns) == COLUMNS_MAX:
            return ""
        column = self._columns[field] = _free(field, self._taken)
        self._taken.add(column.casefold())
        self._database.execute(f"ALTER TABLE {_quoted(self.name)} ADD COLUMN {_quoted(column)}")
        return column


def _free(name: str, taken: Collection[str]) -> str:
    """A name that SQLite takes for its own: it knows no case, ends at a zero, and keeps `sqlite_` for itself."""
    name = name.replace("\0", "") or "_"
    if name.casefold().startswith("sqlite_"):
        name = f"_{name}"
    while name.casefold() in taken:
        name += "_"
    return name


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _fields(value: Any) -> Mapping[str, Any]:
    """The fields that become columns; of a message its fields as the `.proto` names them, numbers as numbers."""
    if not hasattr(value, "SerializeToString"):
        return value if isinstance(value, Mapping) else {"value": value}
    told = payload_json(value, value.DESCRIPTOR.file.pool)
    del told["@type"]
    if told and told.keys().isdisjoint(field.json_name for field in value.DESCRIPTOR.fields):
        # A time, say, has a form of its own; of a message of an unknown type there are the bytes.
        return {"value": next(iter(told.values()))}
    return {
        field.name: told.get(field.json_name) if _is_told(field) else getattr(value, field.name)
        for field in value.DESCRIPTOR.fields
    }


def _is_told(field: Any) -> bool:
    """Whether a field is shown as in JSON: one that is repeated, a message, or a name out of a list."""
    return field.is_repeated or field.type in (field.TYPE_MESSAGE, field.TYPE_GROUP, field.TYPE_ENUM)


def _cell(value: Any) -> Any:
    kind = type(value)
    if kind is str or value is None or (kind is int and -_INTEGER_MAX <= value <= _INTEGER_MAX):
        return value
    if isinstance(value, int) and abs(value) > _INTEGER_MAX:
        return str(value)
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    if isinstance(value, str | int | float | bytes):
        return value
    try:
        return json_text(value)
    except (TypeError, ValueError):  # there is more in it than JSON has
        return shown(value)
