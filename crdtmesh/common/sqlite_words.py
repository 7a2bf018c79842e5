"""The tokens of a user's query, and the little structure that can be read from them without a parser."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.sqlite_values import TOKEN

Parameters = Sequence[Any] | Mapping[str, Any]

COMPARISONS: Final = frozenset({"=", "==", "!=", "<>", "<", "<=", ">", ">=", "between"})

BOUNDARIES: Final = COMPARISONS | {
    *("", ",", ";", "and", "or", "not", "is", "in", "like", "when", "then", "else", "as", "asc", "desc", "nulls"),
    *("select", "distinct", "from", "join", "on", "where", "group", "having", "order", "by", "limit"),
    *("union", "except", "intersect"),
}
"""The words that end an operand."""

_NESTING: Final = {"(": 1, ")": -1, "case": 1, "end": -1}

_NAME_START: Final = re.compile(r'[\w"`\[]')
_OPERAND_END: Final = re.compile(r"""[\w"`\]')]""")

# The tokens of views, and also a whole number with its sign and fraction, and a numbered parameter.
_TOKEN: Final = re.compile(
    rf"(?:(?<=[<>=\s])-)?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?(?![\w.])|\?\d*|{TOKEN.pattern}", re.DOTALL
)


class Words:
    """A query's tokens without comments. Indexing returns one in lower case, or "" beyond either end."""

    def __init__(self, query: str) -> None:
        self.matches = [each for each in _TOKEN.finditer(query) if not each[0].startswith(("--", "/*"))]
        self.all = [each[0].lower() for each in self.matches]

    def __getitem__(self, at: int) -> str:
        return self.all[at] if 0 <= at < len(self.all) else ""

    def name(self, at: int) -> str:
        """Returns the field that a column's name or a JSON path ends with."""
        word = self[at]
        if word.startswith("'") and not (self[at - 1] == "->>" or word.startswith("'$.")):
            return ""
        return word.rpartition(".")[2].strip("'\"`[]")

    def start(self, at: int) -> int:
        """Returns where a column's name begins, which is earlier if it has a table's name, or also a schema's."""
        for _ in range(2):
            at -= 2 if self[at - 1] == "." else self[at].startswith(".")
        return at

    def is_constant(self, at: int) -> bool:
        """Whether a token is a literal or a parameter."""
        return self[at].lstrip("-")[:1].isdigit() or self[at].startswith(("'", "?", ":", "@", "$"))

    def is_number(self, at: int, values: Mapping[int, Any]) -> bool:
        """Whether a token is a numeric literal, or a parameter whose value in `values` is an int or a float."""
        is_subtracted = self[at][0] == "-" and self[at - 1] != "(" and self[at - 1] not in BOUNDARIES
        return (self[at].lstrip("-")[:1].isdigit() and not is_subtracted) or isinstance(values.get(at), int | float)

    def parameters(self, given: Parameters) -> dict[int, Any]:
        """Returns the values of the query's parameters, by the position of their tokens."""
        values: dict[int, Any] = {}
        highest = 0
        for at, match in enumerate(self.matches):
            token = match[0]
            if token[0] == "?" and not isinstance(given, Mapping):
                number = int(token[1:] or highest + 1)
                highest = max(highest, number)
                values[at] = given[number - 1] if 0 < number <= len(given) else None
            elif token[0] in ":@$" and isinstance(given, Mapping):
                values[at] = given.get(token[1:])
        return values

    def compared_with(self, at: int) -> int | None:
        """Returns the position of the nearest token of the other operand, if the token at `at` is in a comparison."""
        start = self.start(at)
        if self[start - 1] == "and" and self[start - 3] == "between":
            start -= 2
        if self[start - 1] in COMPARISONS:
            return start - 3 if self[start - 2] == "not" else start - 2
        if self[at + 1] not in COMPARISONS or self[start - 1] == "->>":
            return None
        return at + 3 if self[at + 3].startswith(".") else at + 2

    def is_nested(self, at: int) -> bool:
        """Whether a token is in parentheses."""
        return self.all[:at].count("(") > self.all[:at].count(")")

    def operand_names(self, at: int, step: int) -> set[str]:
        """Returns the names in the operand that begins at `at` if `step` is 1, or ends there if it is -1."""
        names, depth = set(), 0
        while self[at] and (depth or self[at] not in BOUNDARIES):
            depth += step * _NESTING.get(self[at], 0)
            if depth < 0:
                break
            if self[at + 1][:1] not in ("(", "."):  # those are functions and tables
                names.add(self.name(at))
            at += step
        return names

    def aliases(self, names: set[str]) -> set[str]:
        """Returns the names that are given, with or without `AS`, to expressions which use any of these names."""
        found: set[str] = set()
        for at, word in enumerate(self.all):
            if word == "as" or self.is_bare_alias(at + 1):
                last = at - 1 if word == "as" else at
                if self.operand_names(last, -1) & (names | found):
                    found.add(self.name(at + 1))
        return found

    def own_columns(self) -> set[str]:
        """Returns the columns of `WITH t(a, b)` and of `json_each`, which may have the names of a table's columns."""
        found = {"value", "atom"} if {"json_each", "json_tree"}.intersection(self.all) else set()
        for at, word in enumerate(self.all):
            if (word, self[at + 1]) == (")", "as") and self[at + 2] in ("(", "not", "materialized"):
                found |= self.operand_names(at, -1)
        return found

    def closing(self, at: int) -> int:
        """Returns the position of the parenthesis that closes the one at `at`, or the end of the query."""
        depth = 1
        while depth and self[at]:
            at += 1
            depth += (self[at] == "(") - (self[at] == ")")
        return at

    def is_bare_alias(self, at: int) -> bool:
        """Whether a name ends a result column, and directly follows an operand."""
        is_last = self[at + 1] in (",", "from") and self[at] not in BOUNDARIES and self[at] != "end"
        return is_last and bool(_NAME_START.match(self[at]) and _OPERAND_END.match(self[at - 1][-1:]))
