"""Refuses a query that would order or add a table's text as if it were numbers or times.

SQLite puts any text after every number, and adds `12.5O` as 12.5, so no such query has a right result. Names are
matched without their scopes, so a numeric column with the same name is refused too. A `CAST` says what is meant.
"""

import sqlite3
from collections.abc import Iterator, Mapping
from typing import Any, Final

from crdtmesh.common.sqlite_operands import Comparison, Operands, Span
from crdtmesh.common.sqlite_words import BOUNDARIES, Words
from crdtmesh.sdk.sql.row_table import RowTable
from crdtmesh.sdk.sql.sql_table import SqlTable

_RANGES: Final = frozenset({"<", "<=", ">", ">=", "between"})
_EQUALITIES: Final = frozenset({"=", "==", "!=", "<>", "is", "in", "like", "glob", "isnull", "notnull"})
_ARITHMETIC: Final = frozenset("+-*/%")
_ORDERING_FUNCTIONS: Final = frozenset({"min", "max", "sum", "total", "avg", "round", "abs"})
# The result of these does not depend on whether their argument fits its format.
_SAFE_FUNCTIONS: Final = frozenset({"cast", "count", "length", "typeof"})
_BEFORE_OPERAND: Final = BOUNDARIES | {"(", "case", "all"}
_BEFORE_STAR: Final = frozenset({"select", "distinct", "all", ",", "."})


def refuse_ordered_text(words: Words, read: Mapping[SqlTable, set[str]], values: Mapping[int, Any]) -> None:
    """Raises `sqlite3.OperationalError` for such a query. `read` has its columns, and `values` its parameters."""
    columns = [(table, column) for table in read if isinstance(table, RowTable) for column in sorted(read[table])]
    if not columns:
        return
    query = _Query(words)
    beside_numbers = sorted(set(query.beside_numbers(values)))
    for table, column in columns:
        if (misfit := table.misfit(column)) and query.orders(column.lower()):
            raise sqlite3.OperationalError(
                f"{misfit}, so the column can't be ordered or added; correct the row, use CAST, or declare the "
                "field as text with crdtmesh table formats"
            )
        for path in (path for name, path in beside_numbers if name == column.lower()):
            if table.has_undeclared_text(column, path):
                field = f"{column} ->> {path}" if path else column
                remedy = f"declare {'its path' if path else 'the field'} as decimal with crdtmesh table formats"
                raise sqlite3.OperationalError(
                    f"{table.name}.{field} has text, but is compared with a number; use CAST, or {remedy}"
                )


class _Query:
    """Where one query orders or adds."""

    def __init__(self, words: Words) -> None:
        self._words = words
        self._operands = Operands(words)
        has_ranges = not _RANGES.isdisjoint(words.all)
        self._ranges = list(filter(self._is_range, self._operands.comparisons())) if has_ranges else []

    def beside_numbers(self, values: Mapping[int, Any]) -> Iterator[tuple[str, str]]:
        """Yields each column that a range compares directly with a numeric constant or parameter.

        It comes with the literal of a JSON path if the operand is a part of the column, and otherwise with "".
        """
        words, bare = self._words, self._operands.bare
        for operand, others, _ in self._ranges:
            for one, other in (pair for each in others for pair in ((operand, each), (each, operand))):
                first, last = bare(one)
                if words[first] == "json_extract" and words[last - 2] == ",":
                    first, last = first + 2, last - 1
                has_path = last > first and words[last - 1] in ("->>", ",") and words[last].startswith("'")
                column = last - 2 * has_path
                if words.start(column) == first and self._is_number(bare(other), values):
                    yield words.name(column), words.matches[last][0] if has_path else ""

    def orders(self, name: str) -> bool:
        """Whether the query orders or adds a column, also under an alias or by its position."""
        words = self._words
        names = {each for span in self._ordered_spans() for each in self._names_in(span)}
        definitions, count = list(self._operands.definitions()), -1
        while count != len(names):
            count = len(names)
            names |= {each for alias, span in definitions if alias in names for each in self._names_in(span)}
        has_star = any(self._is_star(at) for at in range(len(words.all)))
        return name in names or "*" in names or (has_star and not names.isdisjoint(words.own_columns()))

    def _is_range(self, comparison: Comparison) -> bool:
        after = comparison.operand.last + 1
        return self._words[after + (self._words[after] == "not")] in _RANGES

    def _is_number(self, span: Span, values: Mapping[int, Any]) -> bool:
        words = self._words
        tokens = [at for at in range(span.first, span.last + 1) if words[at] not in _ARITHMETIC]
        return all(words[at].lstrip("-.")[:1].isdigit() or words.is_number(at, values) for at in tokens)

    def _is_star(self, at: int) -> bool:
        return self._words[at] == "*" and self._words[at - 1] in _BEFORE_STAR

    def _ordered_spans(self) -> Iterator[Span]:
        words, operands = self._words, self._operands
        for operand, others, _ in self._ranges:
            yield from (operand, *others)
        yield from (group for group in operands.groups() if words[group.first - 1] in _ORDERING_FUNCTIONS)
        for at, word in enumerate(words.all):
            if (word, words[at + 1]) == ("order", "by"):
                yield from self._order_terms(at + 2)
            elif (
                word in _BEFORE_OPERAND
                and (term := operands.operand_at(at + 1))
                and operands.operators(term) & _ARITHMETIC
            ):
                yield term

    def _order_terms(self, first: int) -> Iterator[Span]:
        """Yields the whole clause, and for `ORDER BY 2` the second result column of each `SELECT`."""
        words, last = self._words, first
        while words[last] not in ("", ")", "limit"):
            if words[last].isdigit() and words[last - 1] in ("by", ","):
                selects = self._operands.selects(0, len(words.all))
                selects += [columns for group in self._operands.groups() for columns in self._operands.results(group)]
                for columns in selects:
                    position = int(words[last])
                    yield from (each for each in columns[:position] if "*" in self._names_in(each))
                    yield from columns[position - 1 : position]
            last = 1 + (words.closing(last) if words[last] == "(" else last)
        yield Span(first, last - 1)

    def _names_in(self, span: Span) -> Iterator[str]:
        """Yields the names whose values an expression passes on, and `*` for all columns."""
        words, at = self._words, span.first
        if words[at + 1] == "." and self._is_star(at + 2):
            yield "*"
        while at <= span.last:
            if words[at] in _SAFE_FUNCTIONS and words[at + 1] == "(":
                at = words.closing(at + 1)
            elif words[at] == "*":
                yield from ["*"] if self._is_star(at) else []
            elif words[at + 1] not in _EQUALITIES and words[words.start(at) - 1] not in _EQUALITIES:
                yield words.name(at)
            at += 1
