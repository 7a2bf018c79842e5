"""Lets the result of `strftime` be compared with numbers, although it is text, which SQLite finds greater than them.

A call whose format yields a number gets text affinity, so SQLite converts any number that it meets to text, and a
collation under which `02` equals `2`. Both follow the value through aliases and subqueries, and into `IN` and `CASE`.
The value itself is unchanged.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.common.sqlite_collations import compare
from crdtmesh.sdk.entries.query_words import BOUNDARIES, Words

_OPENING: Final = "(CAST(/*crdtmesh*/"

ANNOTATIONS: Final = rf"{re.escape(_OPENING)}| AS crdtmesh_text\)(?: COLLATE crdtmesh_width_\d+)?\)"
"""A regular expression for what `insertions` adds."""

_NUMERIC_FORMAT: Final = re.compile(r"(?:%[deGgHIjklMmSsUuVWwY]|\d)+(?:\.(?:%[dHjMmSY]|\d)+)?|%[fJ]")

# The digits of the formats whose text differs from that of the same number, or varies in length.
_WIDTHS: Final = {**{f"%{letter}": 2 for letter in "dgHIMmSUVW"}, "%j": 3, "%s": 12}


class Call(NamedTuple):
    """A call of `strftime` with a known format: the positions of its first and last token, and that format."""

    first: int
    last: int
    format: str


def add_width_collations(database: sqlite3.Connection) -> None:
    """Defines the collations of `insertions` for a connection."""
    for width in set(_WIDTHS.values()):
        database.create_collation(f"crdtmesh_width_{width}", partial(_compare_padded, width))


def _compare_padded(width: int, a: str, b: str) -> int:
    """Pads short numbers with zeros. Other text keeps its order, because outer expressions inherit a collation."""
    return compare(a.zfill(width) if a.isdigit() else a, b.zfill(width) if b.isdigit() else b)


def calls_in(words: Words, values: Mapping[int, Any]) -> list[Call]:
    """Returns the calls whose format is a literal or a parameter. `values` is from `Words.parameters`."""
    calls = []
    for at, word in enumerate(words.all):
        if (word, words[at + 1]) == ("strftime", "(") and words[at + 3] in (",", ")"):
            token = words.matches[at + 2][0]
            text = token[1:-1] if token.startswith("'") else values.get(at + 2)
            if isinstance(text, str) and "%" in text:
                calls.append(Call(at, words.closing(at + 1), text))
    return calls


def insertions(calls: list[Call]) -> tuple[dict[int, str], dict[int, str]]:
    """Returns the text to insert before tokens, and the text to insert after tokens, by their position."""
    before, after = {}, {}
    for call in calls:
        if _NUMERIC_FORMAT.fullmatch(call.format):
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
