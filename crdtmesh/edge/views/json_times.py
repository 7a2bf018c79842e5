"""Makes a view compare the timestamps and durations inside JSON by value, as it does those of columns.

As text, `10s` is below `9s`, and `05.5Z` below `05Z`. This module follows each constant JSON path through the messages
of the tables. If the path ends at a timestamp or a duration, it gets that type's collation. SQLite passes a collation
from an operand on to the whole expression, and to the columns of subqueries.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from google.protobuf.descriptor import FieldDescriptor

from crdtmesh.common.sqlite_collations import TIME_COLLATION
from crdtmesh.common.sqlite_values import TOKEN
from crdtmesh.edge.views.cells import DURATION_COLLATION

_COLLATIONS: Final = {"google.protobuf.Timestamp": TIME_COLLATION, "google.protobuf.Duration": DURATION_COLLATION}

_KEY: Final = re.compile(r'\[[^\]]*\]|"([^"]*)"|([^."\[]+)')
_ARROWS: Final = frozenset({"->", "->>"})
_ORDERING: Final = frozenset({"<", "<=", ">", ">=", "between", "by", "asc", "desc", "min", "max"})
# These functions return other text than they get, which must not inherit the collation.
_TEXT_FUNCTIONS: Final = frozenset(
    {"strftime", "time", "substr", "substring", "replace", "trim", "ltrim", "rtrim", "printf", "format", "concat"}
)

type Fields = list[FieldDescriptor]


def with_collations(sql: str, columns: Mapping[str, Fields]) -> str:
    """Rewrites a query without comments. `columns` has the fields of all tables, by the name of their column.

    Raises:
        ValueError: the query orders a value that may be a timestamp or a duration, but also something else.
    """
    tokens: list[str] = TOKEN.findall(sql)
    query = _Query(tokens, columns)
    for at, fields in query.extracted():
        collations = {_COLLATIONS.get(each.message_type.full_name, "") if each.message_type else "" for each in fields}
        if not any(collations) or query.function_around(at) in _TEXT_FUNCTIONS:
            continue
        if len(collations) == 1:
            tokens[at] += f" {collations.pop()} "
        elif query.is_ordered(at):
            raise ValueError(
                f"{tokens[at]} is a timestamp or a duration in one message, and has another type in another; "
                "give each json_each an alias, and write ALIAS.value"
            )
    replacements = iter(tokens)
    return TOKEN.sub(lambda _: next(replacements), sql)


class _Query:
    """Finds the fields that the JSON expressions of a query may yield. Positions are those of its tokens."""

    def __init__(self, tokens: Sequence[str], columns: Mapping[str, Fields]) -> None:
        # The padding gives each token neighbours, also at negative positions.
        self._words = [*(each if each[0] == "'" else each.strip('"`[].').lower() for each in tokens), *[""] * 6]
        self._is_qualified = [each[0] == "." for each in tokens]
        self._columns = columns
        self._found: dict[int, Fields] = {}
        # The elements of each `json_each`, by its alias.
        self._elements: dict[str, Fields] = {}
        for _ in range(self._words.count("json_each") + 1):  # one may iterate over the elements of a later one
            self._scan()

    def extracted(self) -> Iterable[tuple[int, Fields]]:
        """Yields each path or `value` that takes a scalar out of JSON, with the fields that it may come from."""
        words = self._words
        for at, fields in self._found.items():
            if words[at + 1] in _ARROWS or words[at - 1] == "->" or not fields:
                continue
            before = words[at - 1 - self._is_qualified[at]]
            # A collation would rename a result column.
            is_name = before == "as" or (before in ("select", "distinct", ",") and words[at + 1] in (",", "from"))
            if words[at] != "value" or not (is_name or self.function_around(at).startswith("json_e")):
                yield at, fields

    def function_around(self, at: int) -> str:
        """Returns the word before the innermost parenthesis around an extracted value."""
        depth = -1 if self._is_argument_path(at) else 0
        for before in range(at - 1, -1, -1):
            depth += (self._words[before] == "(") - (self._words[before] == ")")
            if depth > 0:
                return self._words[before - 1]
        return ""

    def is_ordered(self, at: int) -> bool:
        """Whether an extracted value stands beside a range comparison, a sort, `min` or `max`, and is not converted."""
        function = self.function_around(at)
        if function in ("cast", "unixepoch", "julianday"):
            return False
        first = at - (4 if self._is_argument_path(at) else 0 if self._words[at] == "value" else 2)
        return not _ORDERING.isdisjoint([function, *self._words[max(first - 2, 0) : at + 3]])

    def _is_argument_path(self, at: int) -> bool:
        return self._words[at].startswith("'") and self._words[at - 1] == ","

    def _scan(self) -> None:
        words = self._words
        for at, word in enumerate(words):
            if word == "value" and word not in self._columns:
                owner = words[at - 1] if self._is_qualified[at] else ""
                self._found[at] = self._elements.get(owner) or [f for each in self._elements.values() for f in each]
            elif word.startswith("'") and words[at - 1] in _ARROWS:
                self._found[at] = _followed(self._fields_at(at - 2), word)
            elif word.isdecimal() and words[at - 1] in _ARROWS:
                self._found[at] = self._fields_at(at - 2)
            elif word.startswith("'$") and words[at - 1] == ",":
                self._found[at] = _followed(self._fields_at(at - 2), word)
            elif word == ")" and self.function_around(at) == "json_each":
                alias = words[at + 1 + (words[at + 1] == "as")]
                self._elements[f"{at}"] = self._elements[alias] = [*map(_element_of, self._fields_at(at - 1))]

    def _fields_at(self, at: int) -> Fields:
        """Returns the fields that the expression which ends at this position may come from."""
        if at in self._found:
            return self._found[at]
        if self._words[at] == ")":
            return self._fields_at(at - 1)
        if self._words[at - 1] == "as" or self._words[at] in self._columns:
            return self._columns.get(self._words[at], [])
        aliases = (before for before in range(at) if self._words[before : before + 2] == ["as", self._words[at]])
        return [field for before in aliases for field in self._fields_at(before - 1)]


def _followed(fields: Fields, path: str) -> Fields:
    """Returns the fields at which a quoted JSON path ends. An index stays at its repeated field."""
    for match in _KEY.finditer(path[1:-1].removeprefix("$")):
        if key := match[1] or match[2]:
            fields = [inner for field in fields if (inner := _member(field, key)) is not None]
    return fields


def _member(field: FieldDescriptor, key: str) -> FieldDescriptor | None:
    if (element := _element_of(field)) is not field:
        return element
    return None if field.message_type is None else field.message_type.fields_by_name.get(key)


def _element_of(field: FieldDescriptor) -> FieldDescriptor:
    """Returns the field of a map's values, or else the field itself."""
    kind = field.message_type
    return kind.fields_by_name["value"] if kind is not None and kind.GetOptions().map_entry else field
