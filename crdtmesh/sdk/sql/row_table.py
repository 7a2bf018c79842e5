"""The SQL table for the entries of the type `Row`. Its columns are exactly their fields.

A column for the entry's key would hide a field of the same name, so entries are identified by SQLite's rowid.

No host validates a row, so a field may have a value that does not fit its declared format: a *misfit*. It is stored as
it is, and the table records it, so that no query orders or adds that column.
"""

import itertools
import math
import re
import sqlite3
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from crdtmesh.common.formatted_text import is_decimal, is_time
from crdtmesh.common.sqlite_values import quoted
from crdtmesh.common.state_formats import DECIMAL, TIME, Shape, StateFormat
from crdtmesh.sdk.sql.conversions import converted
from crdtmesh.sdk.sql.sql_table import OWN, SqlTable, ValueRules

_ROWID: Final = "_rowid_"

_FITS: Final = {DECIMAL: is_decimal, TIME: is_time}
_FRACTION: Final = re.compile(r"\.([0-9]+)")


class RowTable(SqlTable):
    """A table without a key column. It is created with its first field, because SQLite needs at least one column."""

    def __init__(self, database: sqlite3.Connection, name: str, rules: ValueRules) -> None:
        super().__init__(database, name, (_ROWID,), rules)
        self._taken = {_ROWID}
        # As text, like the keys of other tables. SQLite converts them.
        self._rowids: dict[tuple[str, ...], str] = {}
        self._numbers = itertools.count(1)
        # By field: the shapes that have decimals or times, and the misfits by the keys of their rows.
        self._typed: dict[str, list[tuple[str, Shape]]] = {}
        self._misfits: dict[str, dict[str, Any]] = {}
        # The fields that have had text, and those whose columns have no type, because it would convert a misfit.
        self._had_text: set[str] = set()
        self._untyped: set[str] = set()

    def set_formats(self, formats: Sequence[StateFormat]) -> None:
        """Changes the types of the columns. The caller then puts all rows again."""
        self._typed, self._misfits, self._untyped = {}, {}, set()
        super().set_formats(formats)

    def misfit(self, column: str) -> str:
        """Describes a value of a column that does not fit its format. Returns an empty string if there is none."""
        for field, by_key in self._misfits.items():
            if by_key and self.columns.get(field) == column:
                key, value = next(iter(by_key.items()))
                kinds = " or ".join(sorted({kind for kind, _ in self._typed[field]}))
                return f"{self.name}.{column} has {value!r:.64} in the row {key!r:.64}, which is no {kinds}"
        return ""

    def has_undeclared_text(self, column: str, path: str = "") -> bool:
        """Whether a column has text that is no declared decimal or time. `path` is SQL for a part of its JSON.

        A query that reads a declared decimal within JSON runs on numbers, so any text there is undeclared.
        """
        cell = quoted(column)
        if path:
            cell = f"CASE WHEN json_valid({cell}) THEN {cell} ->> {path} END"
        elif not any(self.columns.get(each) == column and self._kinds[each] not in _FITS for each in self._had_text):
            return False
        query = f"SELECT 1 FROM {quoted(self.name)} WHERE typeof({cell}) = 'text' LIMIT 1"  # noqa: S608
        return bool(self._database.execute(query).fetchall())

    def warnings(self) -> list[str]:
        """Also names the misfits of a file, whose readers cannot be refused."""
        misfits = filter(None, map(self.misfit, self.columns.values())) if self._rules.is_file else ()
        return [*super().warnings(), *(f"{each}; SQL does not order or add that column by value" for each in misfits)]

    def put(self, key: tuple[str, ...], value: Any) -> None:
        """Inserts or updates a row."""
        if key not in self._rowids:
            self._rowids[key] = str(next(self._numbers))
        self._forget_misfits(key)
        super().put((self._rowids[key],), self._checked(key[0], value))

    def remove(self, key: tuple[str, ...]) -> None:
        """Deletes a row, if it exists."""
        if key in self._rowids:
            self._forget_misfits(key)
            super().remove((self._rowids.pop(key),))

    def _forget_misfits(self, key: tuple[str, ...]) -> None:
        for field, by_key in self._misfits.items():
            by_key.pop(key[0], None)
            if not by_key:
                self._set_untyped(field, is_untyped=False)

    def _checked(self, key: str, row: Mapping[str, Any]) -> Mapping[str, Any]:
        """Returns a row with null for each empty decimal or time, and records its misfits."""
        changed = {}
        for field, value in row.items():
            if type(value) is str:
                self._had_text.add(field)
            if field not in self._typed:
                self._typed[field] = self._typed_shapes(field)
            for kind, shape in self._typed[field] if value is not None else ():
                misfits: list[Any] = []
                if shape.kind != kind:
                    value = changed[field] = converted(value, [shape], kind, partial(self._fitted, kind, misfits))  # noqa: PLW2901
                elif isinstance(value, str):
                    changed[field] = self._fitted(kind, misfits, value)
                elif kind == DECIMAL and type(value) in (int, float) and math.isfinite(value):
                    changed[field] = repr(value)  # SQLite would keep only 15 digits
                else:
                    misfits.append(value)
                if misfits:
                    self._misfits.setdefault(field, {})[key] = misfits[0]
                    self._set_untyped(field, is_untyped=self._rules.has_numeric_decimals and shape.kind == DECIMAL)
        return {**row, **changed} if changed else row

    def _typed_shapes(self, field: str) -> list[tuple[str, Shape]]:
        shapes = [shape for each in self.formats if (shape := each.shape.fields.get(field)) is not None]
        within = [({part.kind for part in shape.reachable(enters_tuples=True)}, shape) for shape in shapes]
        return [(kind, shape) for kinds, shape in within for kind in _FITS if kind in kinds]

    def _fitted(self, kind: str, misfits: list[Any], text: str) -> str | None:
        if not text:
            return None
        if not _FITS[kind](text):
            misfits.append(text)
        elif kind == TIME and self._rules.is_file:  # there, equal times must be equal texts, whichever SDK wrote them
            return _FRACTION.sub(_as_in_python, text)
        return text

    def _set_untyped(self, field: str, *, is_untyped: bool) -> None:
        """A column of the type REAL would store the text `007` as 7."""
        if is_untyped != (field in self._untyped):
            self._untyped ^= {field}
            self._retype()

    def _column_type(self, field: str) -> str:
        return "" if field in self._untyped else super()._column_type(field)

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


def _as_in_python(fraction: re.Match[str]) -> str:
    """Returns a fraction of a second with six digits, unless it is zero or needs more."""
    digits = fraction[1].rstrip("0")
    return f".{digits:0<6}" if digits else ""
