"""What the rows of a table say about the columns of a later file."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from crdtmesh.cli.state.table_files.cells import Column
from crdtmesh.cli.state.table_files.column_types import FORMATS
from crdtmesh.cli.state.table_files.numbers import is_missing
from crdtmesh.cli.state.table_files.rows import FileRow

_TYPE_NAMES: Final[Mapping[type, str]] = {str: "text", int: "int", float: "float", bool: "bool", bytes: "bytes"}


class StoredColumns:
    """Collects the types and the missing values of some fields. A missing value, such as "", binds no type.

    Args:
        formats: the fields that are declared as `decimal` or `time`.
    """

    def __init__(self, names: Collection[str], formats: Mapping[str, str]) -> None:
        self._names = names
        self._formats = {name: formats[name] for name in names if name in formats}
        self._types: dict[str, str] = {}
        self._blanks: dict[str, list[str]] = {name: [] for name in names}  # the keys of rows with such text
        self._nulls: dict[str, set[str]] = {name: set() for name in names}

    def add(self, key: str, row: Mapping[str, Any]) -> None:
        """Records a stored row. JavaScript writes 3.0 as 3, so a float outranks an integer."""
        for name in row.keys() & self._names:
            value = row[name]
            kind = _TYPE_NAMES.get(type(value), "json")
            if kind == "text" and name in self._formats and not FORMATS[self._formats[name]](value):
                del self._formats[name]  # a mixed column, such as house numbers, whose empty cells are text
                self._types.setdefault(name, kind)
            if value is None:
                self._nulls[name].add(key)
            elif kind == "text" and is_missing(value):
                self._blanks[name].append(key)
            elif name not in self._types or (self._types[name], kind) == ("int", "float"):
                self._types[name] = kind

    @property
    def has_all_types(self) -> bool:
        """Whether no further row can change a type."""
        return not self._formats and all(self._types.get(name, "int") != "int" for name in self._names)

    def types(self) -> dict[str, str]:
        """Returns the type of each field that has values or a format."""
        formats = {name: kind for name, kind in self._formats.items() if self._types.get(name, "text") == "text"}
        return self._types | formats

    def cells_to_clear(self, columns: Mapping[str, Column]) -> dict[str, list[str]]:
        """Returns the fields, by key, that must become null, because empty text would sort above every number.

        Those are the missing values of the columns that get their first type, unless it is text.
        """
        found: dict[str, list[str]] = {}
        for name, column in columns.items():
            for key in self._blanks[name] if column.kind != "text" and name not in self._types else ():
                found.setdefault(key, []).append(name)
        return found

    def keeping_nulls(self, rows: Iterable[FileRow], key: str) -> Iterator[FileRow]:
        """Yields the rows with null for each empty text whose stored value is null. Such a cell may mean either."""
        nulls = {name: keys for name, keys in self._nulls.items() if keys}
        for row in rows:
            for name, keys in nulls.items():
                if row.fields[name] == "" and str(row.fields[key]) in keys:
                    row.fields[name] = None
            yield row
