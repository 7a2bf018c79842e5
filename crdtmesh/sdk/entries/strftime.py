"""Lets the result of `strftime` be compared with numbers, although it is text, which SQLite finds greater than them.

A call whose format yields a number gets text affinity, so SQLite converts any number that it meets to text, and a
collation under which `02` equals `2`. Both follow the value through aliases and subqueries, and into `IN` and `CASE`.
The value itself is unchanged. Outer expressions inherit a collation, so a call that is compared with text gets none.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.common.sqlite_collations import compare
from crdtmesh.sdk.entries.query_words import BOUNDARIES, COMPARISONS, Words

_OPENING: Final = "(CAST(/*crdtmesh*/"

ANNOTATIONS: Final = rf"{re.escape(_OPENING)}| AS crdtmesh_text\)(?: COLLATE crdtmesh_width_\d+)?\)"
"""A regular expression for what `insertions` adds."""

_NUMERIC_FORMAT: Final = re.compile(r"(?:%[deGgHIjklMmSsUuVWwY]|\d)+(?:\.(?:%[dHjMmSY]|\d)+)?|%[fJ]")

# The digits of the formats whose text differs from that of the same number, or varies in length.
_WIDTHS: Final = {**{f"%{letter}": 2 for letter in "dgHIMmSUVW"}, "%j": 3, "%s": 12}

_NUMBER: Final = re.compile(r"(\d+)(?:\.0*|(\.\d*[1-9])0*)?")


class Call(NamedTuple):
    """A call of `strftime` with a known format.

    Attributes:
        first, last: the positions of its first and last token.
        meets_text: it is compared directly with a literal or a parameter that is text.
    """

    first: int
    last: int
    format: str
    meets_text: bool


def add_width_collations(database: sqlite3.Connection) -> None:
    """Defines the collations of `insertions` for a connection."""
    for width in set(_WIDTHS.values()):
        database.create_collation(f"crdtmesh_width_{width}", partial(_compare_padded, width))


def _compare_padded(width: int, a: str, b: str) -> int:
    return compare(_padded(a, width), _padded(b, width))


def _padded(text: str, width: int) -> str:
    """Writes a number so that it sorts by value, as `02.5` for `2.50`. Other text keeps its order."""
    if text.isdigit():
        return text.zfill(width)
    number = _NUMBER.fullmatch(text)
    return text if number is None else number[1].zfill(width) + (number[2] or "")


def calls_in(words: Words, values: Mapping[int, Any]) -> list[Call]:
    """Returns the calls whose format is a literal or a parameter. `values` is from `Words.parameters`."""
    calls = []
    for at, word in enumerate(words.all):
        if (word, words[at + 1]) == ("strftime", "(") and words[at + 3] in (",", ")"):
            token = words.matches[at + 2][0]
            text = token[1:-1] if token.startswith("'") else values.get(at + 2)
            if isinstance(text, str) and "%" in text:
                last = words.closing(at + 1)
                calls.append(Call(at, last, text, _meets_text(words, values, at, last)))
    return calls


def _meets_text(words: Words, values: Mapping[int, Any], first: int, last: int) -> bool:
    operator = last + 1 + (words[last + 1] == "not")
    if words[operator] in COMPARISONS or words[operator] == "in":
        other = operator + 1 + (words[operator + 1] == "(")
    elif words[first - 1] in COMPARISONS:
        other = first - 2
    else:
        return False
    is_text = words[other].startswith("'") or isinstance(values.get(other), str)
    return is_text and "->>" not in (words[other - 1], words[other + 1])


def insertions(calls: list[Call]) -> tuple[dict[int, str], dict[int, str]]:
    """Returns the text to insert before tokens, and the text to insert after tokens, by their position."""
    before, after = {}, {}
    for call in calls:
        if _NUMERIC_FORMAT.fullmatch(call.format) and not call.meets_text:
            collation = f" COLLATE crdtmesh_width_{_WIDTHS[call.format]}" if call.format in _WIDTHS else ""
            before[call.first] = _OPENING
            after[call.last] = f" AS crdtmesh_text){collation})"
    return before, after


def compares_text_with_number(words: Words, values: Mapping[int, Any]) -> bool:
    """Whether a query has a filter such as `strftime('%Y-%m', at) = 2030`, whose format yields no number."""
    edges: set[int] = set()
    aliases: set[str] = set()
    for call in calls_in(words, values):
        if _NUMERIC_FORMAT.fullmatch(call.format) or words[call.first - 1] not in {*BOUNDARIES, "("}:
            continue
        following = call.last + 1
        if words[following] in {*BOUNDARIES, ")"}:
            edges |= {call.first, call.last}
        if words[following] == "as" or words.is_bare_alias(following):
            aliases.add(words.name(following + (words[following] == "as")))
    for at in range(len(words.all)):
        other = words.compared_with(at) if words.is_number(at, values) else None
        if other is not None and (other in edges or words.name(other) in aliases):
            return True
    return False
