"""Adapts a view's SQL where SQLite would accept it and silently return the wrong rows.

SQLite compares values of any two types without an error, reads an unknown quoted name as a string, and has neither
timestamps nor lists. `adapted` rewrites what has one clear meaning, and `mismatch` finds comparisons that have none.
Both work on tokens, so `mismatch` judges only plain operands, and leaves other expressions alone.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from google.protobuf.descriptor import FieldDescriptor

from crdtmesh.common.sqlite_collations import TIME_COLLATION
from crdtmesh.common.sqlite_names import with_backticks
from crdtmesh.common.sqlite_values import TOKEN
from crdtmesh.edge.views.cells import TIME_COLUMN, column_type

_QUALIFIED: Final = re.compile(r"\.(?!\d)")

_EQUALITIES: Final = frozenset({"=", "==", "!=", "<>"})
_COMPARISONS: Final = _EQUALITIES | {"<", "<=", ">", ">=", "between"}

_AGGREGATES: Final = frozenset({"avg", "count", "max", "min", "sum", "total"})

# Operators that bind more tightly than a comparison, so that the token beside them is not a whole operand.
_TIGHTER: Final = frozenset({*"+-*/%|&~", "->", "->>", "<<", ">>"})


class Kind(NamedTuple):
    """The type of an operand. `name` is for messages, and `choices` are the values of an enum."""

    name: str
    choices: tuple[str, ...] = ()


TIME: Final = Kind("a timestamp")
LIST: Final = Kind("a list")
NUMBER: Final = Kind("a number")
TEXT: Final = Kind("text")
UNKNOWN: Final = Kind("")


def kind_of(field: FieldDescriptor) -> Kind:
    """Returns the type of a field's column or parameter."""
    if field.is_repeated:
        return LIST
    if field.enum_type is not None:
        return Kind("an enum", tuple(field.enum_type.values_by_name))
    return {TIME_COLUMN: TIME, "INTEGER": NUMBER, "REAL": NUMBER, "TEXT": TEXT}.get(column_type(field), UNKNOWN)


def adapted(sql: str, kinds: Mapping[str, Kind]) -> str:
    """Rewrites a query without comments. `kinds` has the types of columns and `:parameters`, by lower-case name."""
    tokens: list[str] = TOKEN.findall(sql)
    words = [*map(_word, tokens), ""]
    for at, token in enumerate(list(tokens)):
        word = words[at]
        parameter = kinds.get(word) if word.startswith(":") else None
        if parameter == TIME or word == "current_timestamp":
            tokens[at] += f" {TIME_COLLATION}"
        elif words[at : at + 2] == ["datetime", "("] and (end := _closing(words, at + 1)) < len(tokens):
            tokens[end] += f" {TIME_COLLATION} "
        elif parameter == LIST and words[at - 2 : at + 2] == ["in", "(", word, ")"]:
            tokens[at] = f"SELECT value FROM json_each({token})"  # noqa: S608 - the name of a parameter
        elif parameter == LIST and words[at + 1] == "is":  # an empty list is NULL here, as an empty string is
            tokens[at] = f" nullif({token}, '[]')"
    replacements = iter(tokens)
    return with_backticks(TOKEN.sub(lambda _: next(replacements), sql))


def quoted_as_text(sql: str, name: str, kinds: Mapping[str, Kind]) -> str | None:
    """Returns an `adapted` query in which the unknown quoted `name` is text, as SQLite reads `status = "open"`.

    Returns None if it is probably a misspelt column: it is a whole result column or sort key, or is compared with a
    number's column, a literal or a parameter, which would give the same result for every row.
    """
    tokens: list[str] = TOKEN.findall(sql)
    words = ["", *map(_word, tokens), "", ""]
    places = {at for at, token in enumerate(tokens, 1) if token == "`" + name.replace("`", "``") + "`"}
    compared = {one: other for left, right, _ in _comparisons(words) for one, other in ((left, right), (right, left))}
    for at in places:
        before, after = words[at - 1], words[at + 1]
        other = words[compared[at]] if at in compared else words[at + 2] if after in ("like", "glob") else ""
        is_constant = other[:1] == "'" or other[:1].isdigit() or (other[:1] == ":" and compared.get(at, at) >= at)
        is_number = kinds.get(other) == NUMBER and not name.lstrip("-")[:1].isdigit()
        is_alone = before in ("select", "distinct", "by", ",") and after != "as" and _is_outer(words, at)
        is_argument = after in ("is", "in", "not") or (after == ")" and words[at - 2] in _AGGREGATES)
        if (is_constant or is_number or is_alone or is_argument) and "|" not in (before, after):
            return None
        tokens[at - 1] = "'" + name.replace("'", "''") + "'"
    replacements = iter(tokens)
    return TOKEN.sub(lambda _: next(replacements), sql) if places else None


def _is_outer(words: Sequence[str], at: int) -> bool:
    return words[:at].count("(") == words[:at].count(")")


def mismatch(sql: str, kinds: Mapping[str, Kind]) -> str:
    """Describes the first comparison in an `adapted` query whose operands cannot be compared, or returns ""."""
    tokens = TOKEN.findall(sql.replace(TIME_COLLATION, ""))
    # A table's name before a column is dropped. The padding lets each operand have a neighbour.
    words = [_word(each) for each, after in zip(tokens, [*tokens[1:], ""], strict=False) if not _QUALIFIED.match(after)]
    words = ["", *(word for word in words if word not in (".", "not")), "", ""]
    aliases = {words[at + 1] for at, word in enumerate(words) if word == "as"}
    known = {name: kind for name, kind in kinds.items() if name not in aliases}
    for left, right, is_equality in _comparisons(words):
        if words[left - 1] in _TIGHTER:
            continue
        for one, other in ((left, right), (right, left)):
            kind, other_kind = _kind_at(words, one, known), _kind_at(words, other, known)
            if advice := _advice(kind, other_kind, words[other], is_equality=is_equality):
                return f"it compares {words[one]}, which is {kind.name}, with {words[other]}; {advice}"
    return ""


def _word(token: str) -> str:
    """Returns a token in the form in which it is looked up. Only a string literal keeps its quotes and its case."""
    if token.startswith("'") or not token.strip("."):
        return token
    return re.sub(r"^[@$]", ":", token.strip('"`[].').lower())


def _closing(words: Sequence[str], opening: int) -> int:
    """Returns the position of the matching closing parenthesis, or the last position."""
    depth = 0
    for at in range(opening, len(words)):
        depth += (words[at] == "(") - (words[at] == ")")
        if not depth:
            return at
    return len(words) - 1


def _comparisons(words: Sequence[str]) -> Iterator[tuple[int, int, bool]]:
    """Yields the positions of the two operands of each comparison, and whether it tests for equality."""
    for at, word in enumerate(words):
        if word in _COMPARISONS:
            yield at - 1, at + 1, word in _EQUALITIES
        elif word == "in" and words[at + 1] == "(":
            for item in range(at + 2, _closing(words, at + 1), 2):
                if words[item + 1] not in (",", ")"):
                    break
                yield at - 1, item, True


def _kind_at(words: Sequence[str], at: int, known: Mapping[str, Kind]) -> Kind:
    word, after = words[at : at + 2]
    if after == "(":
        return (
            NUMBER if word in ("unixepoch", "julianday") or (word, words[at + 2]) == ("strftime", "'%s'") else UNKNOWN
        )
    if after in _TIGHTER:
        return UNKNOWN
    if word.startswith("'"):
        return TEXT
    return NUMBER if word.isdecimal() else known.get(word, UNKNOWN)


def _advice(kind: Kind, other: Kind, other_word: str, *, is_equality: bool) -> str:
    """Returns how to correct a comparison of an operand of `kind` with another operand, or "" if it is sound."""
    literal = other_word[1:-1] if other_word.startswith("'") else None
    if kind == LIST and other not in (LIST, UNKNOWN) and not (literal or "").startswith(("[", "{")):
        return "use IN (:list) for a parameter, and json_each for a column"
    if kind == TIME and (other == NUMBER or (literal and not literal[:4].isdecimal())):
        return "use datetime(...), or text such as '2026-01-31T12:00:00Z'"
    if kind == NUMBER and literal is not None and literal.lower() in ("true", "false", "t", "f"):
        return "write TRUE or FALSE without quotes"
    if kind.choices and (other == NUMBER or (is_equality and literal and literal not in kind.choices)):
        return f"its values are {', '.join(map(repr, kind.choices))}"
    return ""
