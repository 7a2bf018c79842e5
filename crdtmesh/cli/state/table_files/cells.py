"""Converts the cells of a CSV file to the types of their columns."""

import base64
import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from crdtmesh.cli.state.table_files.numbers import float_keeps, is_infinity, is_missing, number_type, with_point
from crdtmesh.cli.state.table_files.rows import BadFile, FileRow, type_option
from crdtmesh.cli.state.table_files.sheets import UNQUOTED_EMPTY, Sheet
from crdtmesh.common.formatted_text import is_decimal, is_time

_INTEGER: Final = re.compile(r"[-+]?[0-9]{1,40}")
_FLOAT: Final = re.compile(r"[-+]?(?:[0-9]+(?:[.,][0-9]*)?|[.,][0-9]+)(?:[eE][-+]?[0-9]{1,9})?")

NUMBER_TYPES: Final = ("int", "float", "decimal")


class Column(NamedTuple):
    """How the cells of a column are read.

    Attributes:
        kind: a key of `PARSERS`.
        mark: the decimal mark of its numbers; empty if no cell shows it.
        format: what the import declares for the field: `decimal`, `time`, or nothing.
        note: what the user should know about an inferred type.
    """

    kind: str
    mark: str = ""
    format: str = ""
    note: str = ""


def _integer(cell: str) -> int:
    if not _INTEGER.fullmatch(cell):
        raise ValueError
    return int(cell)


def _float(cell: str) -> float:
    if is_infinity(cell):
        return float(cell)
    if not _FLOAT.fullmatch(cell) or math.isinf(number := float(cell.replace(",", "."))):
        raise ValueError
    if cell.lstrip("-+").isdecimal() and not float_keeps(cell):  # it would be another integer
        raise ValueError
    return number


def _boolean(cell: str) -> bool:
    return bool(("false", "true", "0", "1").index(cell.lower()) % 2)  # SQL writes digits


def _checked(fits: Callable[[str], bool]) -> Callable[[str], str]:
    def parse(cell: str) -> str:
        if not fits(cell):
            raise ValueError
        return cell

    return parse


PARSERS: Final[Mapping[str, Callable[[str], Any]]] = {
    "text": str,
    "int": _integer,
    "float": _float,
    "decimal": _checked(is_decimal),
    "time": _checked(is_time),
    "bool": _boolean,
    "json": json.loads,
    "bytes": lambda cell: base64.b64decode(cell, validate=True),
}
"""The types of columns. Each parser raises `ValueError` for a cell of another type."""


def typed_rows(sheet: Sheet, columns: Mapping[str, Column]) -> Iterator[FileRow]:
    """Yields the rows with converted cells. A missing value is null, except in a column of text.

    Raises:
        BadFile: a cell does not have the type of its column.
    """
    for line, cells in sheet.records:
        fields: dict[str, Any] = {}
        for (name, column), cell in zip(columns.items(), cells, strict=True):
            if cell is UNQUOTED_EMPTY:
                fields[name] = "" if column.kind == "text" and not sheet.has_nulls else None
                continue
            try:
                fields[name] = cell if column.kind == "text" else _value(cell.strip(), column)
            except ValueError, RecursionError:
                problem = f"the column {name!r:.64} has the type {column.kind}, but {cell.strip()!r:.64} is none"
                raise BadFile(f"line {line}: {problem}; {_remedy(sheet, name, column)}") from None
        yield FileRow(line, fields)


def _value(cell: str, column: Column) -> Any:
    if column.kind != "bytes" and is_missing(cell):
        return None
    return PARSERS[column.kind](with_point(cell, column.mark) if column.mark else cell)


def _remedy(sheet: Sheet, name: str, column: Column) -> str:
    """Names another type only if it keeps every cell of the column."""
    position = sheet.columns.index(name)
    cells = {
        with_point(row[position].strip(), column.mark) for _, row in sheet.records if not is_missing(row[position])
    }
    kinds = set(map(number_type, cells))
    if column.kind == "int" and kinds <= {"int", "float"} and all(map(float_keeps, cells)):
        return f"correct it, or pass {type_option(name, 'float')}"
    if column.kind == "float" and kinds == {"int"}:
        return f"pass {type_option(name, 'int')}"
    return "write it as in 2030-12-31T17:00Z, or empty it" if column.kind == "time" else "correct or empty it"
