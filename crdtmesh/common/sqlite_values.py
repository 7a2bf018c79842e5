"""Converts users' names and values for SQLite, and restricts queries to reading."""

import math
import re
import sqlite3
from collections.abc import Sequence
from typing import Final

TOKEN: Final = re.compile(
    r"""--[^\n]*|/\*.*?(?:\*/|$)|(?:'[^']*')+|(?:"[^"]*")+|`[^`]*`|\[[^\]]*\]|[:@$.]?\w+|->>?|[<>=!]+|\S""", re.DOTALL
)
"""A comment, a literal, a quoted name, a word, an operator or another character."""

_INTEGER_MAX: Final = (1 << 63) - 1

_READING: Final = frozenset(
    {sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_RECURSIVE}
)
_READING_PRAGMAS: Final = frozenset(
    {"table_info", "table_xinfo", "table_list", "index_list", "index_info", "function_list", "compile_options"}
)


def quoted(name: str) -> str:
    """Returns a name as an SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def well_formed(text: str) -> str:
    """Replaces unpaired surrogates, which JSON allows and UTF-8 does not, with U+FFFD."""
    return text if text.isascii() else text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def scalar_cell(value: str | float | bytes | None) -> str | float | bytes | None:
    """Returns a scalar as SQLite can store it. Numbers that it cannot hold become text."""
    if isinstance(value, str):
        return well_formed(value)
    if isinstance(value, int) and not -_INTEGER_MAX - 1 <= value <= _INTEGER_MAX:
        return str(value)
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    return value


def distinct(head: Sequence[str]) -> list[str]:
    """Returns column names for JSON keys. Repeated names are numbered as SQLite does in a subquery: `name:1`."""
    names: dict[str, None] = {}
    for name in head:
        key, number = name, 0
        while key in names or (number and key in head):
            number += 1
            key = f"{name}:{number}"
        names[key] = None
    return list(names)


def only_reads(action: int, name: str | None, *_: str | None) -> int:
    """An authorizer for `Connection.set_authorizer` that refuses statements which write, attach or configure."""
    if action in _READING or (action == sqlite3.SQLITE_PRAGMA and (name or "").lower() in _READING_PRAGMAS):
        return sqlite3.SQLITE_OK
    # SQLite asks for this when it first opens a table-valued function such as `json_each`. A statement cannot use it,
    # because the schema is writable only after a pragma.
    if action == sqlite3.SQLITE_UPDATE and name in ("sqlite_master", "sqlite_schema"):
        return sqlite3.SQLITE_OK
    return sqlite3.SQLITE_DENY
