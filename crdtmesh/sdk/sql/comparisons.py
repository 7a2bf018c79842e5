"""Makes a query compare decimals and times by value where the types of the columns cannot.

A column's type does not reach the result of `max` or `coalesce`, or a field inside JSON. There, SQLite would compare
text with text, or find any text greater than any number. The rewriting works on tokens and only adds annotations.

Patterns cannot cover every use of a decimal, so add none: a query that `text_decimals` finds risky runs on numbers.
"""

import re
from collections.abc import Collection
from decimal import Decimal
from typing import Final

from crdtmesh.common import sqlite_strftime
from crdtmesh.common.sqlite_collations import DECIMAL_COLLATION, TIME_COLLATION
from crdtmesh.common.sqlite_words import Parameters, Words
from crdtmesh.common.state_formats import DECIMAL, NUMBER
from crdtmesh.sdk.sql.query_times import time_ends
from crdtmesh.sdk.sql.sql_table import SqlTable

_PASSING_FUNCTIONS: Final = frozenset({"min", "max", "coalesce", "ifnull"})

# A cast to this type has numeric affinity, so a comparison converts the other operand to a number.
_ANNOTATIONS: Final = re.compile(
    rf"CAST\(([^\s(]+) AS crdtmesh_number\)| {DECIMAL_COLLATION}| {TIME_COLLATION}| \* 1/\*crdtmesh\*/"
    rf"|{sqlite_strftime.ANNOTATIONS}"
)
# A column of `json_each`. Without the collation, SQLite would leave out its table and its quotes.
_ELEMENT: Final = re.compile(rf'(?:(?:\w+|"[^"]*")\.)?["`[]?(value|atom)["`\]]? {TIME_COLLATION}', re.IGNORECASE)


def by_value(
    query: str,
    words: Words,
    tables: Collection[SqlTable],
    parameters: Parameters,
    formatted: sqlite_strftime.Rewriting,
    *,
    has_numeric_decimals: bool,
) -> str:
    """Returns a query with the annotations that the fields of its tables, its parameters and `strftime` need."""
    kinds = field_kinds(tables)
    if has_numeric_decimals:
        kinds = {name: kind for name, kind in kinds.items() if kind != DECIMAL}
    names = [words.name(at) for at in range(len(words.all))]
    decimals = {name for name in names if kinds.get(name) == DECIMAL}
    decimals |= words.aliases(decimals)
    others = {*kinds, *(column.lower() for table in tables for column in (*table.keys, *table.columns.values()))}
    others -= words.own_columns()
    others |= words.aliases(others)
    values = words.parameters(parameters)
    times = time_ends(words, tables, values)
    parts, end = [], 0
    for at, match in enumerate(words.matches):
        token = text = match[0]
        value, is_number = values.get(at), words.is_number(at, values)
        other = words.compared_with(at)
        operand = set() if other is None else words.operand_names(other, 1 if other > at else -1)
        is_other_decimal = other is not None and kinds.get(words.name(other)) == DECIMAL
        if other is not None and (isinstance(value, Decimal) or (is_number and (decimals or is_other_decimal))):
            needs_cast = isinstance(value, Decimal) or operand & decimals or not operand & others
            # A decimal's column compares exactly by itself, and the name of an actor is text.
            is_typed = (is_other_decimal and words[other][:1] != "'") or words[other] in ("name", ".name")
            if needs_cast and not is_typed:
                text = f"CAST({token} AS crdtmesh_number)"
        elif kinds.get(names[at]) == NUMBER and is_other_decimal and words[at + 1][:1] not in ("(", "."):
            text = f"{token} * 1/*crdtmesh*/"  # SQLite converts an expression to the type of a column, but no column
        elif kinds.get(names[at]) == DECIMAL and (token[0] == "'" or _is_passed_on(words, at)):
            text = f"{token} {DECIMAL_COLLATION}"
        elif at in times:
            text = f"{token} {TIME_COLLATION}"
        if text != token and query[match.end() : match.end() + 1].isalpha():
            text += " "  # as in `max(at)from`
        parts += [query[end : match.start()], formatted.before.get(at, ""), text, formatted.after.get(at, "")]
        end = match.end()
    return "".join([*parts, query[end:]])


def without_annotations(column: str) -> str:
    """Returns the name that a result column would have had in the original query."""
    if element := _ELEMENT.fullmatch(column):
        return element[1].lower()
    return _ANNOTATIONS.sub(lambda match: match[1] or "", column)


def field_kinds(tables: Collection[SqlTable]) -> dict[str, str]:
    """Returns the `Shape.kind` of each field by its name in lower case; empty if fields of that name differ."""
    kinds: dict[str, str] = {}
    for name, kind in (pair for table in tables for each in table.formats for pair in each.field_kinds()):
        kinds[name.lower()] = kind if kinds.get(name.lower(), kind) == kind else ""
    return kinds


def _is_passed_on(words: Words, at: int) -> bool:
    """Whether the name at `at` is the first argument of a function that returns it."""
    start = words.start(at)
    return words[start - 1] == "(" and words[start - 2] in _PASSING_FUNCTIONS and words[at + 1] in (")", ",")
