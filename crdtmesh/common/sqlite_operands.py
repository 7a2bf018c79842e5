"""Finds the comparisons of a query, with the extent of each operand, and the expressions behind its aliases.

It reads only as much of SQLite's grammar as that needs. A query that SQLite would refuse may yield anything.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from crdtmesh.common.sqlite_words import BOUNDARIES, COMPARISONS, Words

ARITHMETIC: Final = frozenset({"+", "-", "*", "/", "%", "&", "|", "<<", ">>"})

# The operators that bind more tightly than a comparison. `||` is two tokens.
_OPERATORS: Final = ARITHMETIC | {"->", "->>"}
_SIGNS: Final = frozenset({"+", "-", "~"})
_BEFORE_OPERAND: Final = (BOUNDARIES - COMPARISONS - {"is", "in", "like", "as"}) | {"(", "case", "all"}
_AFTER_ORDER_TERM: Final = frozenset({"", ";", ",", ")", "asc", "desc", "nulls", "limit", "rows", "range", "groups"})
_QUERIES: Final = frozenset({"select", "with", "values"})
_TERM: Final = re.compile(r"""[\w'"`\[?:@$.]|-[\d.]""")


class Span(NamedTuple):
    """The positions of the first and the last token of an expression."""

    first: int
    last: int


class Comparison(NamedTuple):
    """An operand, and those that it is compared with: one, the bounds of `BETWEEN`, a list, or the `WHEN`s of a `CASE`.

    Attributes:
        is_in_query: `others` has only the subquery of `IN`, with its parentheses.
    """

    operand: Span
    others: list[Span]
    is_in_query: bool = False


class Operands:
    """The expressions of one query."""

    def __init__(self, words: Words) -> None:
        self._words = words
        self._closing = _closing_positions(words)

    def comparisons(self) -> Iterator[Comparison]:
        """Yields each comparison. Rows of equal length are compared by column."""
        words = self._words
        for at in range(len(words.all)):
            operand = self.operand_at(at) if words[at - 1] in _BEFORE_OPERAND else None
            comparison = None if operand is None else self._comparison_after(operand)
            if comparison is None:
                continue
            rows = [self.items(each) for each in (comparison.operand, *comparison.others)]
            if len(rows[0]) > 1 and all(len(row) == len(rows[0]) for row in rows):
                yield from (Comparison(first, others) for first, *others in zip(*rows, strict=True))
            else:
                yield comparison

    def definitions(self) -> Iterator[tuple[str, Span]]:
        """Yields each alias of a result column, and each column of `WITH t(a, b)`, with its expression."""
        words = self._words
        for at, word in enumerate(words.all):
            if word == "select":
                for column in self._columns_after(at):
                    alias = column.last + 1 + (words[column.last + 1] == "as")
                    if words[alias] not in BOUNDARIES and _TERM.match(words[alias]):
                        yield words[alias].strip("'\"`[]"), column
            elif word == "(" and words[(closing := self._closing.get(at, at)) + 1] == "as":
                names = self.items(Span(at, closing))
                opening = closing + 2
                while words[opening] in ("not", "materialized"):
                    opening += 1
                for columns in self.results(Span(opening, self._closing.get(opening, opening))):
                    yield from zip((words.name(name.last) for name in names), columns, strict=False)

    def order_terms(self) -> Iterator[tuple[Span, list[list[Span]]]]:
        """Yields each term of an `ORDER BY` that is one operand, with the result columns of its query's `SELECT`s."""
        words = self._words
        for at in range(len(words.all)):
            if (words[at], words[at + 1]) != ("order", "by"):
                continue
            around = (group for group in self.groups() if group.first < at < group.last)
            opening, end = next(around, Span(-1, len(words.all)))
            selects = self.selects(opening + 1, at)
            for before in self._positions(at + 1, end):
                if words[before] == "limit":
                    break
                term = self.operand_at(before + 1) if words[before] in ("by", ",") else None
                if term is not None and words[term.last + 1] in _AFTER_ORDER_TERM:
                    yield term, selects

    def operand_at(self, first: int) -> Span | None:
        """Returns the operand that begins at a position, up to the first operator that binds less tightly."""
        terms = list(self._terms_from(first))
        return Span(first, terms[-1].last) if terms else None

    def last_term(self, operand: Span) -> Span:
        """Returns the part of an operand after its last operator, or the whole span if that is no single operand."""
        return next((term for term in self._terms_from(operand.first) if term.last == operand.last), operand)

    def operators(self, operand: Span) -> set[str]:
        """Returns the operators of an operand that are outside all parentheses, including its signs."""
        found, at = set[str](), operand.first
        for term in self._terms_from(operand.first):
            between = "".join(self._words.all[at : term.first])
            if at > operand.first and not between:
                between = "-"  # the sign belongs to the token of a number
            found.add("||" if between.startswith("||") else between if between.startswith("->") else between[:1])
            at = term.last + 1
        return found - {""}

    def bare(self, span: Span) -> Span:
        """Returns an expression without the parentheses around it, except those of a subquery or a row."""
        while self._is_group(span) and self.items(span) == [inner := Span(span.first + 1, span.last - 1)]:
            span = inner
        return span

    def items(self, span: Span) -> list[Span]:
        """Returns the expressions of a list in parentheses; nothing for any other expression, such as a subquery."""
        if not self._is_group(span) or self._words[span.first + 1] in _QUERIES:
            return []
        ends = [at for at in self._positions(span.first + 1, span.last) if self._words[at] == ","]
        starts = [span.first, *ends]
        return [
            Span(start + 1, end - 1) for start, end in zip(starts, [*ends, span.last], strict=True) if end > start + 1
        ]

    def results(self, span: Span) -> list[list[Span]]:
        """Returns the result columns of each `SELECT` of a subquery in parentheses."""
        return self.selects(span.first + 1, span.last) if self._is_group(span) else []

    def selects(self, first: int, end: int) -> list[list[Span]]:
        """Returns the result columns of each `SELECT` between two positions, without those in parentheses."""
        return [list(self._columns_after(at)) for at in self._positions(first, end) if self._words[at] == "select"]

    def groups(self) -> list[Span]:
        """Returns each pair of parentheses and each `CASE`, inner ones first."""
        return [Span(*pair) for pair in self._closing.items()]

    def branches(self, case: Span) -> list[Span]:
        """Returns the operands after each `THEN` and the `ELSE` of a `CASE`."""
        starts = (at + 1 for at in self._positions(case.first + 1, case.last) if self._words[at] in ("then", "else"))
        return [operand for at in starts if (operand := self.operand_at(at)) is not None]

    def end_of_call(self, closing: int) -> int:
        """Returns the last position of a function call, after its `FILTER` and `OVER`."""
        for clause in ("filter", "over"):
            if self._words[closing + 1] == clause:
                closing = self._closing.get(closing + 2, closing + 2)
        return closing

    def _is_group(self, span: Span) -> bool:
        return self._words[span.first] == "(" and self._closing.get(span.first) == span.last

    def _positions(self, first: int, end: int) -> Iterator[int]:
        """Yields the positions before `end`, without those inside parentheses or a `CASE`."""
        while first < end:
            yield first
            first = self._closing.get(first, first) + 1

    def _columns_after(self, select: int) -> Iterator[Span]:
        """Yields the first operand of each result column. A column such as `*` stands for itself."""
        words = self._words
        start = select + 1 + (words[select + 1] in ("distinct", "all"))
        for at in self._positions(start, len(words.all) + 1):
            if words[at] in (",", "from", ")", "", "union", "except", "intersect"):
                yield self.operand_at(start) or Span(start, start)
                if words[at] != ",":
                    return
                start = at + 1

    def _comparison_after(self, operand: Span) -> Comparison | None:
        words, at = self._words, operand.last + 1
        if words[operand.first - 1] == "case":
            branches = self._positions(at, self._closing.get(operand.first - 1, at))
            return self._compared(operand, [each + 1 for each in branches if words[each] == "when"])
        at += words[at] == "not"
        if words[at] == "in":
            group = Span(at + 1, self._closing.get(at + 1, at + 1))
            items = self.items(group)
            return Comparison(operand, items) if items else Comparison(operand, [group], is_in_query=True)
        if words[at] == "between":
            low = self.operand_at(at + 1)
            return None if low is None else self._compared(operand, [low.first, low.last + 2])
        if words[at] == "is":
            at += words[at + 1] == "not"
            at += 2 * (words[at + 1] == "distinct")
        elif words[at] not in COMPARISONS:
            return None
        return self._compared(operand, [at + 1])

    def _compared(self, operand: Span, starts: list[int]) -> Comparison:
        return Comparison(operand, [other for at in starts if (other := self.operand_at(at)) is not None])

    def _terms_from(self, at: int) -> Iterator[Span]:
        words = self._words
        while True:
            while words[at] in _SIGNS:
                at += 1
            last = self.end_of_term(at)
            if last is None:
                return
            yield Span(at, last)
            at = last + 1
            if words[at] in _OPERATORS:
                at += 1 + (words[at] == words[at + 1] == "|")
            elif not (words[at].startswith("-") and _TERM.match(words[at])):
                return

    def end_of_term(self, at: int) -> int | None:
        """Returns the last position of a literal, a name, a call, a `CASE` or an expression in parentheses."""
        words = self._words
        if at not in self._closing and (words[at] in BOUNDARIES or not _TERM.match(words[at])):
            return None
        last = self._closing.get(at, at)
        if words[at] == "x" and words[at + 1].startswith("'"):  # a blob
            last += 1
        while True:
            following = words[last + 1]
            if following == "(" and last + 1 in self._closing:
                last = self._closing[last + 1]
            elif following in (".", "collate") or (following in ("filter", "over") and words[last] == ")"):
                last = self._closing.get(last + 2, last + 2)
            elif following.startswith("."):
                last += 1
            else:
                return min(last, len(words.all) - 1)


def _closing_positions(words: Words) -> dict[int, int]:
    """Returns the position of each `)` and `END` by that of its `(` or `CASE`."""
    closing, opened = {}, list[int]()
    for at, word in enumerate(words.all):
        # A column may be named `end`. It then stands where an operand is expected.
        is_end = word == "end" and words[at - 1] not in BOUNDARIES and words[at - 1] not in _OPERATORS
        if word in ("(", "case"):
            opened.append(at)
        elif opened and (word == ")" if words[opened[-1]] == "(" else is_end):
            closing[opened.pop()] = at
    return closing
