"""Makes a query compare decimals and times by value where the types of the columns cannot.

A column's type does not reach the result of `max` or `coalesce`, or a field inside JSON. There, SQLite would compare
text with text, or find any text greater than any number. The rewriting works on tokens and only adds annotations.

Patterns cannot cover every use of a decimal, so add none: `text_decimals` warns, and `numeric_decimals` needs none.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Collection, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from crdtmesh.common.sqlite_collations import DECIMAL_COLLATION, TIME_COLLATION
from crdtmesh.common.state_formats import DECIMAL, NUMBER, TIME
from crdtmesh.sdk.entries.query_words import BOUNDARIES, COMPARISONS, Words
from crdtmesh.sdk.entries.table import Table

Parameters = Sequence[Any] | Mapping[str, Any]

_COLLATIONS: Final = {DECIMAL: DECIMAL_COLLATION, TIME: TIME_COLLATION}
_PASSING_FUNCTIONS: Final = frozenset({"min", "max", "coalesce", "ifnull"})

# A cast to this type has numeric affinity, so a comparison converts the other operand to a number.
_ANNOTATIONS: Final = re.compile(
    rf"CAST\((\S+) AS crdtmesh_number\)| {DECIMAL_COLLATION}| {TIME_COLLATION}| \* 1/\*crdtmesh\*/"
)


def by_value(
    query: str, words: Words, tables: Collection[Table], parameters: Parameters, *, has_numeric_decimals: bool
) -> str:
    """Returns a query with the annotations that the fields of its tables and its parameters need."""
    kinds = _kinds(tables)
    if has_numeric_decimals:
        kinds = {name: kind for name, kind in kinds.items() if kind == TIME}
    names = [words.name(at) for at in range(len(words.all))]
    decimals = {name for name in names if kinds.get(name) == DECIMAL}
    decimals |= words.aliases(decimals)
    others = {*kinds, *(column.lower() for table in tables for column in (*table.keys, *table.columns.values()))}
    others -= words.own_columns()
    others |= words.aliases(others)
    parts, end, position = [], 0, 0
    for at, match in enumerate(words.matches):
        token = text = match[0]
        value: Any = None
        if token[0] == "?" and not isinstance(parameters, Mapping):
            number = int(token[1:] or position + 1)
            position = max(position, number)
            value = parameters[number - 1] if 0 < number <= len(parameters) else None
        elif token[0] in ":@$" and isinstance(parameters, Mapping):
            value = parameters.get(token[1:])
        is_subtracted = token[0] == "-" and words[at - 1] != "(" and words[at - 1] not in BOUNDARIES
        is_number = (token.lstrip("-")[:1].isdigit() and not is_subtracted) or isinstance(value, int | float)
        other = _compared_with(words, at)
        is_other_decimal = other is not None and kinds.get(words.name(other)) == DECIMAL
        if other is not None and (isinstance(value, Decimal) or (is_number and decimals)):
            operand = words.operand_names(other, 1 if other > at else -1)
            needs_cast = isinstance(value, Decimal) or operand & decimals or not operand & others
            # A decimal's column compares exactly by itself, and the name of an actor is text.
            is_typed = (is_other_decimal and words[other][:1] != "'") or words[other] in ("name", ".name")
            if needs_cast and not is_typed:
                text = f"CAST({token} AS crdtmesh_number)"
        elif kinds.get(names[at]) == NUMBER and is_other_decimal and words[at + 1][:1] not in ("(", "."):
            text = f"{token} * 1/*crdtmesh*/"  # SQLite converts an expression to the type of a column, but no column
        elif isinstance(value, dt.datetime) and other is not None:
            text = f"{token} {TIME_COLLATION}"
        elif kinds.get(names[at]) in _COLLATIONS and (token[0] == "'" or _is_passed_on(words, at)):
            text = f"{token} {_COLLATIONS[kinds[names[at]]]}"
        parts += [query[end : match.start()], text]
        end = match.end()
    return "".join([*parts, query[end:]])


def without_annotations(column: str) -> str:
    """Returns the name that a result column would have had in the original query."""
    return _ANNOTATIONS.sub(lambda match: match[1] or "", column)


def _kinds(tables: Collection[Table]) -> dict[str, str]:
    """Returns the `Shape.kind` of each field by its name in lower case; empty if fields of that name differ."""
    kinds: dict[str, str] = {}
    for name, kind in (pair for table in tables for each in table.formats for pair in each.field_kinds()):
        kinds[name.lower()] = kind if kinds.get(name.lower(), kind) == kind else ""
    return kinds


def _compared_with(words: Words, at: int) -> int | None:
    """Returns the position of the nearest token of the other operand, if the token at `at` is in a comparison."""
    start = words.start(at)
    if words[start - 1] == "and" and words[start - 3] == "between":
        start -= 2
    if words[start - 1] in COMPARISONS:
        return start - 3 if words[start - 2] == "not" else start - 2
    if words[at + 1] not in COMPARISONS or words[start - 1] == "->>":
        return None
    return at + 3 if words[at + 3].startswith(".") else at + 2


def _is_passed_on(words: Words, at: int) -> bool:
    """Whether the name at `at` is the first argument of a function that returns it."""
    start = words.start(at)
    return words[start - 1] == "(" and words[start - 2] in _PASSING_FUNCTIONS and words[at + 1] in (")", ",")
