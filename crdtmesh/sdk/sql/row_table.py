"""The SQL table for the entries of the type `Row`. Its columns are exactly their fields.

A column for the entry's key would hide a field of the same name, so entries are identified by SQLite's rowid.
"""

from __future__ import annotations

import itertools
import sqlite3
from typing import Any, Final

from crdtmesh.common.sqlite_values import quoted
from crdtmesh.sdk.sql.table import OWN, Table, ValueRules

_ROWID: Final = "_rowid_"


class RowTable(Table):
    """A table without a key column. It is created with its first field, because SQLite needs at least one column."""

    def __init__(self, database: sqlite3.Connection, name: str, rules: ValueRules) -> None:
        super().__init__(database, name, (_ROWID,), rules)
        self._taken = {_ROWID}
        # As text, like the keys of other tables. SQLite converts them.
        self._rowids: dict[tuple[str, ...], str] = {}
        self._numbers = itertools.count(1)

    def put(self, key: tuple[str, ...], value: Any) -> None:
        """Inserts or updates a row."""
        if key not in self._rowids:
            self._rowids[key] = str(next(self._numbers))
        super().put((self._rowids[key],), value)

    def remove(self, key: tuple[str, ...]) -> None:
        """Deletes a row, if it exists."""
        if key in self._rowids:
            super().remove((self._rowids.pop(key),))

    def _create(self) -> None:
        pass

    def _add(self, column: str) -> bool:
        if not self._existing:
            table, index = quoted(self.name), quoted(f"crdtmesh rowids of {self.name}")
            self._database.execute(f"CREATE TABLE {table} ({OWN} {quoted(column)})")
            # A reader's VACUUM renumbers the rows of a table that has no index. This index stays empty.
            self._database.execute(f"CREATE INDEX {index} ON {table} ({OWN} {quoted(column)}) WHERE 0")
            self._existing.add(column.casefold())
        elif column.casefold() in {"rowid", "oid"} - self._existing:  # newer versions of SQLite refuse to add these
            self._recreate(lambda definition: f"{definition.removesuffix(')')}, {quoted(column)})")
            self._existing.add(column.casefold())
        return super()._add(column)
