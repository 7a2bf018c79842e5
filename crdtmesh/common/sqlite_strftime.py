"""Lets the result of `strftime` be compared with numbers, although it is text, which SQLite finds greater than them.

One rule applies: an operand that comes from `strftime` is converted where it is compared with a number, and nowhere
else. The operand is wrapped in a function, which has no affinity and no collation that could reach other expressions.
If the query does not show whether the other operand is a number, the function gets a copy of it, and decides by row.

Two results of `strftime('%s')` are numbers to each other, also in an order, because Unix seconds vary in length.
"""

import enum
import re
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from crdtmesh.common.sqlite_collations import SECONDS_COLLATION
from crdtmesh.common.sqlite_operands import ARITHMETIC, Comparison, Operands, Span
from crdtmesh.common.sqlite_words import Parameters, Words
from crdtmesh.common.state_formats import NUMBER

TEXT_AND_NUMBER: Final = "this format of strftime returns text, which SQLite finds greater than any number; use text"
UNSUPPORTED: Final = (
    "strftime returns text, which does not compare with numbers in this form; if it meets any, use CAST(... AS INTEGER)"
)

_FUNCTION: Final = "crdtmesh_comparable"
_OPENING: Final = f"({_FUNCTION}("
_CLOSING: Final = "/*crdtmesh with*/, {others} /*crdtmesh end*/))"

ANNOTATIONS: Final = rf" {SECONDS_COLLATION} ?|{re.escape(_OPENING)}|/\*crdtmesh with\*/(?s:.*?)/\*crdtmesh end\*/\)\)"
"""A regular expression for what a `Rewriting` adds."""

_NUMERIC_FORMAT: Final = re.compile(r"(?:%[deGgHIjklMmSsUuVWwY]|\d)+(?:\.(?:%[dHjMmSY]|\d)+)?|(?:%[HM])*%f|%J")
_NUMERIC_TEXT: Final = re.compile(r" ?-?\d{1,18}(\.\d*)?", re.ASCII)
_NUMERIC_FUNCTIONS: Final = frozenset(
    {"abs", "avg", "count", "instr", "julianday", "length", "round", "sum", "total", "unixepoch"}
)
_TEXT_FUNCTIONS: Final = frozenset({"date", "datetime", "lower", "substr", "substring", "time", "trim", "upper"})
# The functions that return one of their arguments.
_CHOOSING_FUNCTIONS: Final = frozenset(
    {"coalesce", "first_value", "ifnull", "lag", "last_value", "lead", "max", "min", "nth_value"}
)
_TEXT_TYPE: Final = re.compile("char|clob|text|blob")

# SQLite passes at most 127 arguments to a function.
_COPIES_MAX: Final = 100
# Deeper subqueries are not examined, so that a query cannot exhaust the stack.
_DEPTH_MAX: Final = 16


class _Kind(enum.Enum):
    """What the query shows about the values of an expression."""

    NUMBER = enum.auto()
    TEXT = enum.auto()
    """Anything that is no number and does not come from `strftime`."""
    UNKNOWN = enum.auto()
    DIGITS = enum.auto()
    """The result of `strftime` with a format that yields a number."""
    DATE = enum.auto()
    """The result of `strftime` with any other format."""
    DERIVED = enum.auto()
    """Computed from `strftime`, so it may be digits or a number."""


_CONVERTED: Final = (_Kind.DIGITS, _Kind.DERIVED)
_MAYBE_NUMBERS: Final = (_Kind.UNKNOWN, _Kind.DERIVED)


def add_comparable_function(database: sqlite3.Connection) -> None:
    """Defines the function of a `Rewriting` for a connection."""
    database.create_function(_FUNCTION, -1, _comparable, deterministic=True)


def rewritten(query: str, parameters: Parameters, columns: Mapping[str, str]) -> str:
    """Returns a query on typed tables with the annotations of a `Rewriting`, for a caller that adds none of its own.

    Raises:
        sqlite3.OperationalError: as for `Rewriting`.
    """
    if "strftime" not in query.lower():
        return query
    words = Words(query)
    columns = {**columns, **dict.fromkeys(words.own_columns(), "")}
    added = Rewriting(words, words.parameters(parameters), columns, is_typed=True)
    for at, match in reversed([*enumerate(words.matches)]):
        token = f"{added.before.get(at, '')}{match[0]}{added.after.get(at, '')}"
        query = query[: match.start()] + token + query[match.end() :]
    return query


def _comparable(value: Any, *others: Any) -> Any:
    """Returns digits as a number if any of the other values is a number, and otherwise the value unchanged."""
    if not isinstance(value, str) or not any(isinstance(other, int | float) for other in others):
        return value
    number = _NUMERIC_TEXT.fullmatch(value)
    if number is None:
        return value
    return float(value) if number[1] else int(value)


class Rewriting:
    """The annotations that the comparisons of one query need.

    Args:
        values: from `Words.parameters`.
        columns: the `Shape.kind` of the tables' fields, by name in lower case.
        is_typed: each column that has a kind also has an affinity, and holds text unless its kind is `NUMBER`.

    Attributes:
        before, after: the text to insert before and after tokens, by their position.

    Raises:
        sqlite3.OperationalError: a comparison can't be converted, and might find the wrong rows.
    """

    def __init__(
        self, words: Words, values: Mapping[int, Any], columns: Mapping[str, str], *, is_typed: bool = False
    ) -> None:
        self.before: dict[int, str] = {}
        self.after: dict[int, str] = {}
        self._words = words
        self._values = values
        self._typed = {name for name, kind in columns.items() if is_typed and kind}
        self._names = {name: _kind_of_field(kind, is_typed=name in self._typed) for name, kind in columns.items()}
        self._wrapped: set[Span] = set()
        self._aliases_of_seconds: set[str] = set()
        if "strftime" not in words.all:
            return
        self._operands = Operands(words)
        self._define_aliases()
        self._find_aliases_of_seconds()
        for comparison in self._operands.comparisons():
            if comparison.is_in_query:
                self._annotate_in_query(comparison)
            else:
                self._annotate(comparison)
        self._check_implicit_comparisons()
        for last in {span.last for span in self._ordered_seconds()}:
            self.after[last] = f"{self.after.get(last, '')} {SECONDS_COLLATION} "

    def _annotate(self, comparison: Comparison) -> None:
        operand, others = comparison.operand, comparison.others
        kind, kinds = self._kind(operand), [self._kind(other) for other in others]
        if len(self._operands.items(operand)) > 1:  # a row, beside a subquery
            _refuse_if(kind is _Kind.DERIVED or _Kind.DERIVED in kinds, UNSUPPORTED)
            return
        _refuse_if(any({kind, other} == {_Kind.DATE, _Kind.NUMBER} for other in kinds), TEXT_AND_NUMBER)
        if all(self._is_seconds(span) for span in (operand, *others)):
            for span in (operand, *others):
                self._wrap(span, ["0"])
            return
        operand_copies = self._copies([operand])
        if kind in _CONVERTED and (copies := self._copies(others)):
            self._wrap(operand, copies)
            # Once the operand is a number, the text beside the numbers must be converted too, as in `IN (2, '03')`.
            for other, other_kind in zip(others, kinds, strict=True):
                if len(others) > 1 and other_kind is not _Kind.NUMBER:
                    self._wrap(other, operand_copies + copies if len(others) <= _COPIES_MAX else copies[:1])
        for other, other_kind in zip(others, kinds, strict=True):
            if other_kind in _CONVERTED and operand_copies:
                self._wrap(other, operand_copies)

    def _annotate_in_query(self, comparison: Comparison) -> None:
        operand, (query,) = comparison.operand, comparison.others
        kind = self._kind(operand)
        results = self._operands.results(query)
        converted = [column for columns in results for column in columns if self._kind(column) in _CONVERTED]
        if len(self._operands.items(operand)) > 1:
            _refuse_if(kind is _Kind.DERIVED or bool(converted), UNSUPPORTED)
        elif kind is _Kind.NUMBER:
            for column in converted:
                self._wrap(column, ["0"])
        elif kind in _CONVERTED and self._kind(query) in (_Kind.NUMBER, *_MAYBE_NUMBERS):
            source = self._copy(query) if self._words[query.first] == "(" else f"(SELECT * FROM {self._copy(query)})"  # noqa: S608
            # Numbers sort before text, so the least value is a number if any value is.
            self._wrap(operand, [f"(WITH crdtmesh_in (v) AS {source} SELECT min(v) FROM crdtmesh_in)"])  # noqa: S608
        else:  # with a copy of the operand, the subquery would run again for each row
            _refuse_if(kind is _Kind.UNKNOWN and bool(converted), UNSUPPORTED)

    def _check_implicit_comparisons(self) -> None:
        """Refuses functions that compare their arguments, and joins by the name of an alias."""
        words = self._words
        for at, word in enumerate(words.all):
            if word in ("nullif", "min", "max") and words[at + 1] == "(":
                kinds = {self._kind(each) for each in self._operands.items(Span(at + 1, words.closing(at + 1)))}
                _refuse_if({_Kind.DIGITS, _Kind.NUMBER} <= kinds, UNSUPPORTED)
        if "using" in words.all or "natural" in words.all:
            aliases = {name for name, span in self._operands.definitions() if self._kind(span) is _Kind.DIGITS}
            # SQLite itself converts what is joined with a column that has an affinity.
            _refuse_if(any(self._names[name] is _Kind.DERIVED for name in aliases - self._typed), UNSUPPORTED)

    def _ordered_seconds(self) -> Iterator[Span]:
        """Yields the expressions whose collation decides how `ORDER BY`, `min` or `max` orders Unix seconds."""
        words, operands = self._words, self._operands
        for at, word in enumerate(words.all):
            if word in ("min", "max") and self._is_seconds(Span(at, closing := words.closing(at + 1))):
                yield from operands.items(Span(at + 1, closing))[:1]
        for term, selects in operands.order_terms():
            if term.first < term.last or not words[term.first].isdecimal():
                yield from filter(self._is_seconds, [term])
            elif any(words[each.last] == "*" for columns in selects for each in columns[: int(words[term.first])]):
                # The query does not show which column has this position.
                columns = [*(each for columns in selects for each in columns), *dict(operands.definitions()).values()]
                yield from filter(self._is_seconds, columns)
            elif self._are_seconds([each for columns in selects for each in columns[int(words[term.first]) - 1 :][:1]]):
                yield term

    def _wrap(self, span: Span, copies: list[str]) -> None:
        if span not in self._wrapped:
            self._wrapped.add(span)
            # An outer comparison comes first, so its annotations stay outside.
            self.before[span.first] = self.before.get(span.first, "") + _OPENING
            self.after[span.last] = _CLOSING.format(others=", ".join(copies)) + self.after.get(span.last, "")

    def _copies(self, spans: list[Span]) -> list[str]:
        """Returns expressions of which one is a number if one of these operands is. Empty if none can be a number."""
        kinds = [self._kind(span) for span in spans]
        if _Kind.NUMBER in kinds:
            return ["0"]
        unknown = [span for span, kind in zip(spans, kinds, strict=True) if kind in _MAYBE_NUMBERS]
        return [self._copy(span) for span in unknown[:_COPIES_MAX]]

    def _copy(self, span: Span) -> str:
        """Returns the text of an expression with literals for its parameters, because a copy would renumber those."""
        matches, parts = self._words.matches, []
        for at in range(span.first, span.last + 1):
            is_apart = at > span.first and matches[at - 1].end() < matches[at].start()
            parts += [" " * is_apart, _literal(self._values[at]) if at in self._values else matches[at][0]]
        return "".join(parts)

    # --- kinds

    def _define_aliases(self) -> None:
        """Adds the aliases to the names. Scopes are ignored, so a name has all of its meanings in the query."""
        definitions = list(self._operands.definitions())
        is_changed = True
        while is_changed:  # an alias may use another one that is defined after it
            is_changed = False
            for name, span in definitions:
                kind = self._kind(span)
                kind = _either([kind, self._names.get(name, kind)])
                is_changed |= kind is not self._names.get(name)
                self._names[name] = kind

    def _find_aliases_of_seconds(self) -> None:
        """Finds the aliases that are Unix seconds in all of their definitions."""
        definitions = list(self._operands.definitions())
        aliases = self._aliases_of_seconds
        # An alias may use one that is defined after it, or its own name, as in `max(s) AS s`.
        while found := {name for name, span in definitions if name not in aliases and self._is_seconds(span)}:
            aliases |= found
        while others := {name for name, span in definitions if name in aliases and not self._is_seconds(span)}:
            aliases -= others

    def _is_seconds(self, span: Span, depth: int = 0) -> bool:
        """Whether all text that an expression yields is an unchanged result of `strftime('%s')`."""
        words, operands = self._words, self._operands
        first, last = span = operands.bare(Span(span.first + (words[span.first] == "distinct"), span.last))
        is_call = words[first + 1] == "(" and operands.end_of_call(words.closing(first + 1)) == last
        if results := operands.results(span):
            choices = [column for columns in results for column in columns]
        elif words[first] == "case" and operands.end_of_term(first) == last and words[last] == "end":
            choices = operands.branches(span)
        elif is_call and words[first] in (*_CHOOSING_FUNCTIONS, "iif", "nullif"):
            choices = operands.items(Span(first + 1, words.closing(first + 1)))
            choices = choices[1:] if words[first] == "iif" else choices[:1] if words[first] == "nullif" else choices
        elif is_call:
            return self._format_at(first) == "%s"
        else:
            return words.start(last) == first and words.name(last) in self._aliases_of_seconds
        return depth < _DEPTH_MAX and self._are_seconds(choices, depth + 1)

    def _are_seconds(self, choices: list[Span], depth: int = 0) -> bool:
        """Whether some of these expressions yield Unix seconds, and the others are numbers or NULL."""
        texts = [each for each in choices if self._kind(each) is not _Kind.NUMBER and self._words[each.first] != "null"]
        return bool(texts) and all(self._is_seconds(each, depth) for each in texts)

    def _format_at(self, at: int) -> str | None:
        """Returns the format of the function call at this position, if it is `strftime` with a known one."""
        words = self._words
        if words[at] != "strftime" or words[at + 3] not in (",", ")"):
            return None
        token = words.matches[at + 2][0]
        text = token[1:-1] if token.startswith("'") else self._values.get(at + 2)
        return text if isinstance(text, str) else None

    def _kind(self, span: Span, depth: int = 0) -> _Kind:
        words, operands = self._words, self._operands
        span = operands.bare(span)
        first = span.first
        if (results := operands.results(span)) and depth < _DEPTH_MAX and len(results[0]) == 1:
            return _either(self._kind(columns[0], depth + 1) for columns in results)
        if operands.operand_at(first) == span:
            operators = operands.operators(span)
            if operators & ARITHMETIC - {"+"} or ("+" in operators and words[first] != "+"):
                return _Kind.NUMBER
            if not operators and (kind := self._kind_of_term(span)) is not None:
                return kind
        return _Kind.DERIVED if self._is_derived(span) else _Kind.UNKNOWN

    def _is_derived(self, span: Span) -> bool:
        return any(
            self._words[at] == "strftime" or self._kind_of_name(at) in (*_CONVERTED, _Kind.DATE)
            for at in range(span.first, span.last + 1)
        )

    def _kind_of_term(self, span: Span) -> _Kind | None:
        words, (first, last) = self._words, span
        if first == last and (words.is_constant(first) or words[first] == "null"):
            is_number = isinstance(self._values.get(first), int | float) or words[first].lstrip("-")[:1].isdigit()
            return _Kind.NUMBER if is_number else _Kind.TEXT
        if words.start(last) == first:
            return self._kind_of_name(last)
        if words[first + 1] != "(":
            return None
        if (text := self._format_at(first)) is not None:
            return _Kind.DIGITS if _NUMERIC_FORMAT.fullmatch(text) else _Kind.DATE
        if words[first] in _TEXT_FUNCTIONS and not self._is_derived(span):
            return _Kind.TEXT
        is_numeric_cast = words[first] == "cast" and words[last - 2] == "as" and not _TEXT_TYPE.search(words[last - 1])
        return _Kind.NUMBER if is_numeric_cast or words[first] in _NUMERIC_FUNCTIONS else None

    def _kind_of_name(self, at: int) -> _Kind:
        if self._words[at].startswith(('"strftime(', "`strftime(", "[strftime(")):  # a column without an alias
            return _Kind.DERIVED
        return self._names.get(self._words.name(at), _Kind.UNKNOWN)


def _kind_of_field(kind: str, *, is_typed: bool) -> _Kind:
    if kind == NUMBER:
        return _Kind.NUMBER
    return _Kind.TEXT if is_typed else _Kind.UNKNOWN


def _either(kinds: Iterable[_Kind]) -> _Kind:
    """Returns the kind of a value that may have any of these kinds."""
    distinct = set(kinds)
    if len(distinct) == 1:
        return distinct.pop()
    return _Kind.DERIVED if distinct.intersection(_CONVERTED) else _Kind.UNKNOWN


def _literal(value: Any) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, int | float):
        return f"({value + 0!r})".replace("inf", "9e999").replace("nan", "NULL")
    return f"(CAST(x'{str(value).encode(errors='replace').hex()}' AS TEXT))"


def _refuse_if(condition: bool, message: str) -> None:
    if condition:
        raise sqlite3.OperationalError(message)
