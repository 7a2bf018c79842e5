"""Tables of a mirror: one row for each entry, in the table of its template or actor, or in `entries`.

The fields of a state become columns as they appear, so a table can hold states of several shapes. Lists and objects are
stored as JSON, for SQLite's `->>` and `json_each`. A state that is not an object is in the column `value`.

Readers may add their own tables, views, indexes and triggers to the file. The mirror recognises its tables by a comment
in their definition, and leaves everything else alone.
"""

import re
import sqlite3
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, split_entry_key
from crdtmesh.common.sqlite_collations import ZoneCheck, add_value_collations
from crdtmesh.common.sqlite_strftime import add_comparable_function
from crdtmesh.common.sqlite_values import quoted, scalar_cell
from crdtmesh.common.state_formats import StateFormat
from crdtmesh.crdts.maps.row import ROW_TYPE
from crdtmesh.sdk.sql.row_table import RowTable
from crdtmesh.sdk.sql.sql_table import OWN, SqlTable, ValueRules, free_name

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

# stored data: the mirror tables of earlier versions, which did not mark their tables with an SQL comment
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


class SqlTables:
    """The tables of one mirror. Changes are in one transaction until `commit`.

    Args:
        database: empty, or the mirror of an earlier run, whose rows are replaced.
        journals: the names from JOURNALS that are wanted.
        own_format: the format of the reader's own class. It types the columns of all tables.
        has_numeric_decimals: as in `ValueRules`. A file always has them.

    Raises:
        NoMirror: the database belongs to another program, or a reader has taken the name of `entries` or a journal.
        sqlite3.Error: the database is locked or can't be written.
    """

    def __init__(
        self,
        database: sqlite3.Connection,
        journals: Collection[str] = (),
        own_format: StateFormat | None = None,
        *,
        has_numeric_decimals: bool = False,
    ) -> None:
        self.database = database
        is_file = any(path for _, _, path in database.execute("PRAGMA database_list"))
        self.has_numeric_decimals = has_numeric_decimals or is_file
        self._rules = ValueRules(is_file, self.has_numeric_decimals)
        self.zones = ZoneCheck()
        self._own_formats = [] if own_format is None else [own_format]
        add_value_collations(database, self.zones)
        add_comparable_function(database)
        self.journals = journals
        require_mirror(database)
        database.execute("PRAGMA secure_delete = ON")  # deleted data must not remain in free pages
        self.begin()
        database.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        self._foreign = self._empty()
        # By actor or template. The name of a table of `Row`s ends with the separator, because an actor may have it too.
        self._tables: dict[str, SqlTable] = {}
        self._row_formats: dict[str, list[StateFormat]] = {}
        # The view for each further name of a renamed actor.
        self._views: dict[str, str] = {}
        for name in (ENTRIES, *journals):
            if name in self._foreign:
                raise NoMirror(f"it has a table or view {name!r} that the mirror did not make; rename that")
        self._others = self._new_table(ENTRIES, ("name", "type"))
        for name in journals:
            database.execute(f"CREATE TABLE IF NOT EXISTS {name} ({OWN}{JOURNALS[name]})")

    def _empty(self) -> set[str]:
        """Drops or empties the tables of an earlier run. Returns the casefolded names of all other schema objects."""
        schema = self.database.execute("SELECT type, name, tbl_name, sql FROM sqlite_schema").fetchall()
        tables = {name: sql for kind, name, _, sql in schema if kind == "table"}
        own = {name for name, sql in tables.items() if OWN in sql or _OWN_BEFORE.fullmatch(sql)}
        views = {name for kind, name, _, sql in schema if kind == "view" and OWN in sql}
        for name in sorted(views):
            self.database.execute(f"DROP VIEW {quoted(name)}")
        # Dropping a table would drop a reader's indexes and triggers with it.
        added = [(table, sql) for kind, _, table, sql in schema if kind in ("index", "trigger") and sql]
        extended = {table.casefold() for table, sql in added if OWN not in sql}
        for name in sorted(own):
            self.database.execute(f"{'DELETE FROM' if name.casefold() in extended else 'DROP TABLE'} {quoted(name)}")
        return {name.casefold() for _, name, _, _ in schema if name not in own | views}

    @property
    def names(self) -> list[str]:
        """The names of the tables."""
        return [ENTRIES, *self.journals, *(table.name for table in self._tables.values())]

    @property
    def other_names(self) -> list[str]:
        """The names of the views that show the tables of renamed actors under their other names."""
        return list(self._views.values())

    @property
    def all(self) -> list[SqlTable]:
        """The tables that hold states."""
        return [self._others, *self._tables.values()]

    @property
    def renamed_fields(self) -> list[tuple[str, str, str]]:
        """Table, field and column of each field whose name was already taken."""
        return [(each.name, *pair) for each in self.all for pair in each.columns.items() if pair[0] != pair[1]]

    @property
    def renamed_tables(self) -> list[tuple[str, str]]:
        """The own name and the SQL name of each table of `Row`s whose name was already taken."""
        names = [(owner[:-1], each.name) for owner, each in self._tables.items() if isinstance(each, RowTable)]
        return [(own, name) for own, name in names if own != name]

    def table_of(self, owner: str) -> str:
        """Returns the name of the table that has the states of an actor or template."""
        return self._tables.get(owner, self._others).name

    def names_of(self, owner: str, other_names: Iterable[str]) -> set[str]:
        """Returns the casefolded names of a declared actor's table and of its views."""
        views = [self._views[name] for name in other_names if name in self._views]
        return {name.casefold() for name in (self.table_of(owner), *views)}

    def begin(self) -> None:
        """Takes the write lock, unless this connection has it.

        Raises:
            sqlite3.OperationalError: another connection has it; see `is_locked`.
        """
        if not self.database.in_transaction:
            self.database.execute("BEGIN IMMEDIATE")

    def declare(
        self, owner: str, fields: Iterable[str], declared: StateFormat | None = None, other_names: Iterable[str] = ()
    ) -> None:
        """Creates the table of an actor or template with columns for these fields, even if it has no state yet.

        Args:
            owner: the name under which its entries are put.
            declared: the format that its hosts declare. If that has changed, the caller puts all its entries again.
            other_names: further names for the table. No entry may be put under them.
        """
        self.begin()
        if owner.endswith(INSTANCE_SEPARATOR):  # a table of `Row`s, whose columns come from its rows alone
            self._row_formats[owner] = [*self._own_formats, *filter(None, [declared])]
            if owner in self._tables:
                self._tables[owner].set_formats(self._row_formats[owner])
            return
        table = self._table(owner)
        if declared is not None:
            table.set_formats([*self._own_formats, declared])
        for field in (*(name for each in table.formats for name in each.shape.fields), *fields):
            table.column(field)
        for name in other_names:
            if name not in self._views and name.casefold() != table.name.casefold():
                # If the owner's name was taken, as `events` is, its table `events_` stays. Existing queries may use
                # the name of its view, `events__`.
                if name != owner:
                    self._tables.pop(name, None)
                view = self._views[name] = free_name(name, self._taken())
                self.database.execute(f"DROP TABLE IF EXISTS {quoted(view)}")  # an empty table of the mirror
                query = f"SELECT {OWN} * FROM {quoted(table.name)}"  # noqa: S608
                self.database.execute(f"CREATE VIEW {quoted(view)} AS {query}")

    def copy_columns(self, source: SqlTables) -> None:
        """Adds the tables and columns of another mirror, which may have outlasted their entries."""
        self.begin()
        pairs = [
            (self._others, source._others),
            *((self._table(owner), each) for owner, each in source._tables.items()),
        ]
        for table, other in pairs:
            for field in other.columns:
                table.column(field)

    def put(self, entry: Entry, value: Any, *, is_actor: bool = False) -> None:
        """Adds an entry or updates its value. The entry of a named actor has a table of its own."""
        if entry[1] == ROW_TYPE and not value:  # the remains of a deleted row
            self.remove(entry, is_actor=is_actor)
            return
        self.begin()
        owner, key = _place(entry, is_actor)
        (self._table(owner) if owner else self._others).put(key, value)

    def remove(self, entry: Entry, *, is_actor: bool = False) -> None:
        """Removes an entry."""
        self.begin()
        owner, key = _place(entry, is_actor)
        if (table := self._tables.get(owner) if owner else self._others) is not None:
            table.remove(key)

    def add(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Adds rows to the `events` or `calls` table, replacing those with the same key."""
        self.begin()
        places = ", ".join("?" * len(rows[0]))
        cells = [[*map(scalar_cell, row)] for row in rows]
        self.database.executemany(f"REPLACE INTO {journal} VALUES ({places})", cells)  # noqa: S608

    def replace(self, journal: str, rows: Sequence[Sequence[Any]]) -> None:
        """Replaces all rows of the `events` or `calls` table."""
        self.begin()
        self.database.execute(f"DELETE FROM {journal}")  # noqa: S608
        if rows:
            self.add(journal, rows)

    def forget_events(self, name: str, template: str, up_to: int = (1 << 63) - 1) -> None:
        """Removes an actor's events up to a sequence number."""
        self.begin()
        statement = f"DELETE FROM {EVENTS} WHERE template = ? AND name = ? AND place <= ?"  # noqa: S608
        self.database.execute(statement, (template, name, up_to))

    def commit(self) -> None:
        """Makes the changes visible to readers, and releases the write lock."""
        if self.database.in_transaction:
            self.database.execute("COMMIT")

    def _table(self, owner: str) -> SqlTable:
        table = self._tables.get(owner)
        if table is None:
            if owner.endswith(INSTANCE_SEPARATOR):
                table = self._new_row_table(owner.removesuffix(INSTANCE_SEPARATOR))
            else:
                table = self._new_table(free_name(owner, self._taken()), ("name",))
            self._tables[owner] = table
        return table

    def _new_row_table(self, name: str) -> SqlTable:
        """Returns a table for `Row`s. It replaces the empty table that a live copy has made for its `parent`."""
        assumed = self._tables.get(name)
        if assumed is not None and assumed.formats == self._own_formats:
            has_rows = self.database.execute(f"SELECT 1 FROM {quoted(assumed.name)} LIMIT 1").fetchall()  # noqa: S608
            if not has_rows:
                self.database.execute(f"DROP TABLE {quoted(self._tables.pop(name).name)}")
        table = RowTable(self.database, free_name(name, self._taken()), self._rules)
        table.formats = self._row_formats.get(name + INSTANCE_SEPARATOR, self._own_formats)
        return table

    def _new_table(self, name: str, keys: tuple[str, ...]) -> SqlTable:
        table = SqlTable(self.database, name, keys, self._rules)
        table.formats = self._own_formats
        return table

    def _taken(self) -> set[str]:
        return {each.casefold() for each in (*self.names, *self.other_names, *JOURNALS)} | self._foreign


def _place(entry: Entry, is_actor: bool) -> tuple[str, tuple[str, ...]]:
    """Returns the owner of an entry's table, which is empty for `entries`, and the entry's key in that table."""
    key, type_name = entry
    name, template = split_entry_key(key)
    if template and type_name == ROW_TYPE:
        return template + INSTANCE_SEPARATOR, (name,)
    owner = template or (name if is_actor else "")
    return owner, (name,) if owner else (name, type_name)
