"""Decides whether a query may compare a decimal as text.

A column's collation makes its decimals compare by value, but most expressions lose it. So a few uses are known to be
right, and a query with any other use runs on numbers.
"""

import sqlite3
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

from crdtmesh.common.formatted_text import decimal_key, is_decimal
from crdtmesh.common.sqlite_words import BOUNDARIES, COMPARISONS, Words
from crdtmesh.common.state_formats import DECIMAL, Shape

_ARITHMETIC: Final = frozenset("+-*/")
_NUMERIC_FUNCTIONS: Final = frozenset({"sum", "total", "avg", "count", "round", "abs"})
_NUMERIC_TYPES: Final = frozenset({"real", "float", "double", "numeric", "decimal", "integer", "int"})
_BEFORE_TERM: Final = frozenset({"select", "distinct", ",", "by", "as"})
_AFTER_TERM: Final = frozenset({"", ";", ",", "from", "as", "asc", "desc", "nulls", "having", "order", "limit"})


def may_compare_as_text(words: Words, column: str, shape: Shape, texts: Iterable[str] = ()) -> bool:
    """Whether a query that reads a column may get a wrong result from its decimals. `texts` are its parameters."""
    if not shape.has_decimals or _leaves_decimals_alone(shape, " ".join([*words.all, *texts]).lower()):
        return False
    name = column.lower()
    mentions = [at for at in range(len(words.all)) if words.name(at) == name and words[at + 1] != "("]
    if not mentions:  # read by `*`, and a common table expression can rename such columns
        return "with" in words.all
    return not all(_is_term(words, at) or (shape.kind == DECIMAL and _is_by_value(words, at)) for at in mentions)


def has_inexact_float(database: sqlite3.Connection, words: Words, parameters: Iterable[Any]) -> bool:
    """Whether SQLite would change a float of the query in converting it to the text of a decimal column.

    It writes 450088895128.39 as `450088895128.39002`, which the column's equal decimal is below.
    """
    literals = [float(word) for word in words.all if is_decimal(word) and not word.lstrip("-").isdigit()]
    for number in {*literals, *(each for each in parameters if isinstance(each, float))}:
        (text,) = database.execute("SELECT CAST(? AS TEXT)", (number,)).fetchone()
        if text is not None and decimal_key(text) != (False, Decimal(repr(number))):
            return True
    return False


def _leaves_decimals_alone(shape: Shape, text: str) -> bool:
    """Whether all decimals of a column are fields within JSON that the query does not name."""
    within = shape.reachable()
    unnamed = [shape, *(part for each in within for part in (each.items, *each.positions, *each.alternatives) if part)]
    if any(each.kind == DECIMAL for each in unnamed) or any(each.positions for each in within):
        return False
    names = [name for each in within for name, part in each.fields.items() if part.kind == DECIMAL]
    visits_all = "json_tree" in text or ("json_each" in text and bool(shape.fields))
    return not visits_all and not any(name.lower() in text for name in names)


def _is_term(words: Words, at: int) -> bool:
    """Whether a column, or its `min` or `max`, is only returned, sorted or grouped."""
    before, after = words.start(at) - 1, at + 1
    if words[before - 1] in ("min", "max") and (words[before], words[after]) == ("(", ")"):
        before, after = before - 2, after + 1
    if words[before] not in _BEFORE_TERM or words[after] not in _AFTER_TERM:
        return False
    if words.is_nested(after) or {"union", "except", "intersect"}.intersection(words.all):
        return False
    if words[after] != "as":
        return True
    uses = [use for use in range(after + 2, len(words.all)) if words.name(use) == words.name(after + 1)]
    return all(words[use - 1] == "by" and words[use + 1] in _AFTER_TERM for use in uses)


def _is_by_value(words: Words, at: int) -> bool:
    """Whether a decimal column is converted to a number, or is compared directly with a constant."""
    start = words.start(at)
    before, after = words[start - 1], words[at + 1]
    if before in _ARITHMETIC or after in _ARITHMETIC:
        return "/" not in words.all  # the text 10 becomes an integer, whose division truncates
    if before == "(" and words[start - 2] in _NUMERIC_FUNCTIONS and after in (")", ","):
        return True
    if (words[start - 2], before, after) == ("cast", "(", "as"):
        return words[at + 2] in _NUMERIC_TYPES
    if before != "(" and before not in BOUNDARIES:
        return False
    if after == "is":
        return "null" in (words[at + 2], words[at + 3])
    if after == "in":
        return words.is_constant(at + 3)
    return after in COMPARISONS and words.is_constant(at + 2)
