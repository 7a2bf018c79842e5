"""Makes a query compare decimals and times by value where the types of the columns cannot.

A column's type does not reach the result of `max` or `coalesce`, or a field inside JSON. There, SQLite would compare
text with text, or find any text greater than any number. The rewriting works on tokens and only adds annotations.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from crdtmesh.common.sqlite_collations import DECIMAL_COLLATION, TIME_COLLATION
from crdtmesh.common.sqlite_values import TOKEN
from crdtmesh.common.state_formats import DECIMAL, NUMBER, TIME, StateFormat

Parameters = Sequence[Any] | Mapping[str, Any]

_COLLATIONS: Final = {DECIMAL: DECIMAL_COLLATION, TIME: TIME_COLLATION}
_COMPARISONS: Final = frozenset({"=", "==", "!=", "<>", "<", "<=", ">", ">=", "between"})
_PASSING_FUNCTIONS: Final = frozenset({"min", "max", "coalesce", "ifnull"})

# The tokens of views, and also a whole number with its sign and fraction, and a numbered parameter.
_TOKEN: Final = re.compile(
    rf"(?:(?<=[<>=\s])-)?\d+(?:\.\d*)?(?:[eE][-+]?\d+)?(?![\w.])|\?\d*|{TOKEN.pattern}", re.DOTALL
)

# A cast to this type has numeric affinity, so a comparison converts the other operand to a number.
_ANNOTATIONS: Final = re.compile(
    rf"CAST\((\S+) AS crdtmesh_number\)| {DECIMAL_COLLATION}| {TIME_COLLATION}| \* 1/\*crdtmesh\*/"
)


def by_value(query: str, formats: Iterable[StateFormat], parameters: Parameters = ()) -> str:
    """Returns a query with the annotations that the fields of these formats and the parameters need."""
    kinds: dict[str, str] = {}
    for name, kind in (pair for each in formats for pair in each.field_kinds()):
        kinds[name.lower()] = kind if kinds.get(name.lower(), kind) == kind else ""
    matches = [each for each in _TOKEN.finditer(query) if not each[0].startswith(("--", "/*"))]
    words = ["", "", *(each[0].lower() for each in matches), "", "", ""]
    names = [_name(word, is_path=before == "->>") for before, word in zip(["", *words], words, strict=False)]
    has_decimals = any(kinds.get(name) == DECIMAL for name in names)
    parts, end, position = [], 0, 0
    for at, match in enumerate(matches, 2):
        token = text = match[0]
        value: Any = None
        if token[0] == "?" and not isinstance(parameters, Mapping):
            number = int(token[1:] or position + 1)
            position = max(position, number)
            value = parameters[number - 1] if 0 < number <= len(parameters) else None
        elif token[0] in ":@$" and isinstance(parameters, Mapping):
            value = parameters.get(token[1:])
        is_number = token.lstrip("-")[:1].isdigit() or isinstance(value, int | float)
        other = _compared_with(words, at)
        if isinstance(value, Decimal) or (is_number and has_decimals):
            # A decimal's column compares exactly by itself, and the name of an actor is text.
            is_typed = other is None or (words[other][:1] != "'" and kinds.get(names[other]) == DECIMAL)
            if not (is_typed or (other is not None and words[other] in ("name", ".name"))):
                text = f"CAST({token} AS crdtmesh_number)"
        elif kinds.get(names[at]) == NUMBER and other is not None and kinds.get(names[other]) == DECIMAL:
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


def _name(word: str, *, is_path: bool) -> str:
    """Returns the field that a column's name or a JSON path ends with."""
    if word.startswith("'") and not (is_path or word.startswith("'$.")):
        return ""
    return word.rpartition(".")[2].strip("'\"`[]")


def _compared_with(words: Sequence[str], at: int) -> int | None:
    """Returns the position of the nearest token of the other operand, if the token at `at` is in a comparison."""
    start = at - 1 if words[at].startswith(".") else at
    if words[start - 1] == "and" and words[start - 3] == "between":
        start -= 2
    if words[start - 1] in _COMPARISONS:
        return start - 3 if words[start - 2] == "not" else start - 2
    if words[at + 1] not in _COMPARISONS or words[start - 1] == "->>":
        return None
    return at + 3 if words[at + 3].startswith(".") else at + 2


def _is_passed_on(words: Sequence[str], at: int) -> bool:
    """Whether the name at `at` is the first argument of a function that returns it."""
    start = at - 1 if words[at].startswith(".") else at
    return words[start - 1] == "(" and words[start - 2] in _PASSING_FUNCTIONS and words[at + 1] in (")", ",")
