"""Finds the expressions of a query that can return a time, and so need the collation of times.

SQLite gives a column's collation to the column itself, also in parentheses, in a cast, and as a column of a subquery in
`FROM`. It is lost in `CASE`, in a function, in a subquery that is an operand, and within JSON.

Names are matched without their scopes. That is safe, because the collation compares any other text as text.
"""

import datetime as dt
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from crdtmesh.common.sqlite_operands import Operands, Span
from crdtmesh.common.sqlite_words import BOUNDARIES, Words
from crdtmesh.common.state_formats import TIME, Shape
from crdtmesh.sdk.sql.sql_table import SqlTable

# The functions that can return one of their arguments, or its value in another row.
_CHOOSING_FUNCTIONS: Final = frozenset(
    {
        *("min", "max", "coalesce", "ifnull", "iif", "if", "nullif", "likely", "unlikely", "likelihood"),
        *("lag", "lead", "first_value", "last_value", "nth_value"),
    }
)
_EXTRACTING_FUNCTIONS: Final = frozenset({"json_extract", "jsonb_extract"})
_ITERATING_FUNCTIONS: Final = frozenset({"json_each", "json_tree", "jsonb_each", "jsonb_tree"})
# The columns of those functions that can be times. Unlike a table's columns, they have no collation.
_ELEMENTS: Final = frozenset({"value", "atom"})
_CLAUSES: Final = frozenset({"select", "from", "where", "group", "having", "window", "order", "limit", "values"})
_BEFORE_COLUMN: Final = (BOUNDARIES - {"as", "join"}) | {"(", "case", "all"}
_BEFORE_STAR: Final = frozenset({"select", "distinct", "all", ",", "."})
_PATH_STEP: Final = re.compile(r'"[^"]*"|[^\'$.\[\]]+')


def time_ends(words: Words, tables: Collection[SqlTable], values: Mapping[int, Any]) -> set[int]:
    """Returns the positions of the tokens that the collation must follow. `values` are from `Words.parameters`."""
    return _Times(words, tables, values).ends()


class _Times:
    """What one query shows about times."""

    def __init__(self, words: Words, tables: Collection[SqlTable], values: Mapping[int, Any]) -> None:
        self._words = words
        self._operands = Operands(words)
        self._parameters = {at for at, value in values.items() if isinstance(value, dt.datetime | dt.time)}
        # The columns, fields and aliases that are times, and those that are lists or maps of times.
        self._names = {column.lower() for table in tables for column in table.time_columns}
        self._containers: set[str] = set()
        self._ancestors: set[str] = set()  # those that have a time at any depth
        for name, shape in _named_shapes(tables):
            if _is_time(shape):
                self._names.add(name.lower())
            if any(_is_time(part) for each in shape.members for part in (each.items, *each.positions) if part):
                self._containers.add(name.lower())
            if any(each.kind == TIME for each in shape.reachable(enters_tuples=True)):
                self._ancestors.add(name.lower())
        self._has_timed_elements = False
        # The `CASE`s, calls and expressions in parentheses that can return a time.
        self._terms: set[Span] = set()
        self._ends = set(self._parameters)

    def ends(self) -> set[int]:
        if not (self._names or self._containers or self._parameters):
            return set()
        words, operands = self._words, self._operands
        groups, tables = operands.groups(), _table_openings(words)
        definitions = list(operands.definitions())
        if any(word == "*" and words[at - 1] in _BEFORE_STAR for at, word in enumerate(words.all)):
            self._names |= words.own_columns() - _ELEMENTS  # `WITH t(a, b) AS (SELECT * ...)` may rename any column
        count = -1
        while count != len(self._names):  # an alias may use another one that is defined after it
            count = len(self._names)
            for group in groups:
                self._visit(group, is_table=group.first in tables)
            self._names.update(name for name, span in definitions if self._returns_time(span))
        for at in range(len(words.all)):
            if words[at - 1] == "->>" and (last := operands.end_of_term(at)) and self._selects_time(last, at - 2):
                self._ends.add(last)
        if self._has_timed_elements:
            elements = {at for at in range(len(words.all)) if _is_element(words, at)}
            self._ends.update(elements.difference(_left_of_own_collation(words, operands)))
        self._visit_compound(operands.selects(0, len(words.all)))
        for operand, others, is_in_query in operands.comparisons():
            # `IN` with a list uses only the collation of its left operand.
            if not is_in_query and words.is_constant(operand.last) and any(map(self._returns_time, others)):
                self._ends.add(operand.last)
        return self._ends

    def _visit(self, group: Span, *, is_table: bool) -> None:
        """Records whether a `CASE`, or the term that has these parentheses, can return a time. Inner ones are known."""
        words, operands, (first, last) = self._words, self._operands, group
        function, items = words[first - 1], operands.items(group)
        if words[first] == "case":
            if any(map(self._returns_time, operands.branches(group))):
                self._add(group)
        elif results := operands.results(group):
            self._visit_compound(results)
            if not is_table and any(len(columns) == 1 and self._returns_time(columns[0]) for columns in results):
                self._add(group)
        elif function in _ITERATING_FUNCTIONS:
            if self._has_times(items):
                self._has_timed_elements = True
                self._names.update(_ELEMENTS)
        elif function in _EXTRACTING_FUNCTIONS:
            if len(items) == 2 and self._selects_time(items[1].last, items[0].last):
                self._add(Span(first - 1, last))
        elif function in _CHOOSING_FUNCTIONS:
            if any(map(self._returns_time, items)):
                self._add(Span(first - 1, operands.end_of_call(last)))
        elif function == "cast":
            if words[last - 1] == "text" and self._returns_time(Span(first + 1, last - 3)):
                self._terms.add(Span(first - 1, last))
        elif len(items) == 1 and self._returns_time(items[0]):
            self._terms.add(group)

    def _visit_compound(self, results: list[list[Span]]) -> None:
        """A column of `UNION` and the like has the collation of its first `SELECT`, which may have a constant there."""
        words = self._words
        for first, *others in zip(*results, strict=False):
            is_constant = first.first == first.last and (words.is_constant(first.last) or words[first.last] == "null")
            if is_constant and any(map(self._returns_time, others)):
                self._add(first)

    def _add(self, term: Span) -> None:
        self._terms.add(term)
        self._ends.add(term.last)

    def _returns_time(self, span: Span) -> bool:
        words, (first, last) = self._words, span
        if words[first] in ("distinct", "all", "+"):
            first += 1
        if Span(first, last) in self._terms or (first == last and last in self._parameters):
            return True
        if (path := self._operands.last_term(Span(first, last)).first) > first and words[path - 1] == "->>":
            return self._selects_time(last, path - 2)
        return words.start(last) == first and words.name(last) in self._names

    def _selects_time(self, path: int, document: int) -> bool:
        """Whether a JSON path leads to a time. `path` and `document` are the last tokens of both operands."""
        path -= self._words[path] == ")"
        *_, container, name = ["", *self._steps(document), *self._steps(path)]
        # The container is the last step if the rest of the path is computed.
        return name in self._names or container in self._containers or name in self._containers

    def _has_times(self, arguments: list[Span]) -> bool:
        """Whether the arguments of `json_each` name JSON that has times."""
        steps = [step for each in arguments for step in self._steps(each.last - (self._words[each.last] == ")"))]
        return next((step for step in reversed(steps) if not step.isdigit()), "") in self._ancestors

    def _steps(self, at: int) -> list[str]:
        """Returns the keys and indexes of a JSON path, or the name of a column."""
        word = self._words[at]
        return [step.strip('"') for step in _PATH_STEP.findall(word)] if word[:1] == "'" else [self._words.name(at)]


def _named_shapes(tables: Collection[SqlTable]) -> Iterator[tuple[str, Shape]]:
    """Yields the columns, and the fields at any depth, with their shapes."""
    for table in tables:
        yield from ((column, shape) for column in table.columns.values() for shape in table.shapes_of(column))
        for each in table.formats:
            yield from (field for shape in each.shape.reachable(enters_tuples=True) for field in shape.fields.items())


def _is_time(shape: Shape) -> bool:
    return any(each.kind == TIME for each in shape.members)


def _left_of_own_collation(words: Words, operands: Operands) -> Iterator[int]:
    """Yields the positions of the left operand of each `value = 'a' COLLATE NOCASE`, where a collation would win."""
    for operand, others, _ in operands.comparisons():
        for other in others:
            tokens = words.all[other.first : other.last + 1]
            if words[other.last - 1] == "collate" or ("collate" in tokens and "select" not in tokens):
                yield from range(operand.first, operand.last + 1)


def _is_element(words: Words, at: int) -> bool:
    """Whether a token reads one of `_ELEMENTS` as a scalar. It may also name an alias, a table or a declared column."""
    start = words.start(at)
    if words.name(at) not in _ELEMENTS or words[at][0] == "'" or words[start - 1] not in _BEFORE_COLUMN:
        return False
    if words[at + 1].startswith(("(", ".", "->")) or words[start - 2] in _EXTRACTING_FUNCTIONS | _ITERATING_FUNCTIONS:
        return False
    first, last = start, at
    while words[first - 1] == ",":
        first -= 2
    while words[last + 1] == ",":
        last += 2
    is_listed = words[first - 1] == "(" and words[last + 1] == ")"
    is_declared = words[last + 2] == "as" and words[last + 3] in ("(", "not", "materialized")
    return not (is_listed and (is_declared or words[first - 2] == "using"))


def _table_openings(words: Words) -> set[int]:
    """Returns the positions of the parentheses in which a subquery is a table, after which no collation can stand."""
    found, clauses = set[int](), [""]
    for at, word in enumerate(words.all):
        before = words[at - 1]
        if word == "(":
            is_source = clauses[-1] == "from" and before in ("from", "join", ",", "(") and words[at - 2] != "distinct"
            if is_source or before in ("in", "exists", "as", "materialized"):
                found.add(at)
            clauses.append("from" if is_source else "")
        elif word == ")" and len(clauses) > 1:
            clauses.pop()
        elif word in _CLAUSES and (word, before) != ("from", "distinct"):
            clauses[-1] = word
    return found
