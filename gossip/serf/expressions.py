r"""Compiles regular expressions in RE2 syntax, which Serf agents use, to an automaton.

Python's `re` differs in meaning (`$` matches before a final line break, `\d` matches any Unicode digit) and in syntax
(it lacks `[[:alpha:]]`, `\z`, `\pL` and `\Q...\E`), and takes exponential time on some expressions. Filters only test
whether a text matches, so groups do not capture and greediness is irrelevant.

Not supported: script names after `\p`.

Source: RE2's syntax, as implemented by Go's package `regexp`.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache, partial

from gossip.errors import DecodeError, RejectReason
from gossip.serf import character_classes
from gossip.serf.automaton import Automaton, Characters, Condition, Part

COUNT_MAX = 1_000
"""Maximum count of a repetition, and maximum product of the counts of nested repetitions."""

DEPTH_MAX = 50
"""Maximum nesting depth of groups."""

_REPETITION = re.compile(r"([*+?]|\{(0|[1-9]\d*)(,(0|[1-9]\d*)?)?\})(\??)", re.ASCII)
_GROUP = re.compile(r"\((?:\?(?:P?<\w+>|([imsU]*)(?:-([imsU]+))?([:)])))?", re.ASCII)
_CODE = re.compile(r"\\(?:x([0-9A-Fa-f]{2})|x\{([0-9A-Fa-f]{1,8})\}|(0[0-7]{0,2}|[1-7][0-7]{1,2}))")
_CATEGORY = re.compile(r"\\([pP])(?:\{(\^?\w+)\}|(\w))", re.ASCII)
_CONTROLS = {"a": "\a", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_PLACES = {
    "A": Condition.TEXT_START,
    "z": Condition.TEXT_END,
    "b": Condition.WORD_EDGE,
    "B": Condition.NO_WORD_EDGE,
}


@dataclass(frozen=True, slots=True)
class _Piece:
    """A parsed subexpression. `build(automaton, next_state)` adds its states and returns its entry state."""

    build: Callable[[Automaton, int], int]
    copies: int = 1
    """The greatest product of nested repetition counts within this piece."""


@lru_cache(maxsize=16)
def automaton_for(expression: str) -> Automaton:
    """Compiles a regular expression.

    Raises:
        DecodeError: the expression is invalid or too large.
    """
    made = Automaton()
    made.start = _Reader(expression).read().build(made, Automaton.FOUND)
    return made


class _Reader:
    """Reads one expression from left to right."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._index = 0
        self._depth = 0
        self._flags: frozenset[str] = frozenset()

    def read(self) -> _Piece:
        """Parses the whole expression."""
        piece = self._alternatives()
        if self._index < len(self._text):
            raise _malformed("a closing parenthesis without an opening one")
        return piece

    def _alternatives(self) -> _Piece:
        """Parses alternatives up to the end of the current group or expression."""
        branches: list[list[_Piece]] = [[]]
        while self._index < len(self._text) and self._text[self._index] != ")":
            if self._take("|"):
                branches.append([])
            elif repetition := _REPETITION.match(self._text, self._index):
                self._repeat(branches[-1], repetition)
            else:
                branches[-1] += self._pieces()
        pieces = [piece for branch in branches for piece in branch]
        return _Piece(partial(_build_branches, branches), max((piece.copies for piece in pieces), default=1))

    def _repeat(self, before: list[_Piece], found: re.Match[str]) -> None:
        """Repeats the last piece."""
        self._index = found.end()
        if not before or _REPETITION.match(self._text, self._index):
            raise _malformed(f"nothing to repeat before {found[0]:.16}")
        least, most = {"*": (0, None), "+": (1, None), "?": (0, 1)}.get(found[1], (0, 0))
        if found[2] is not None:
            least = int(found[2])
            most = least if found[3] is None else int(found[4]) if found[4] else None
        if most is not None and most < least:
            raise _malformed(f"a repetition that ends before it begins: {found[0]:.16}")
        piece = before.pop()
        copies = max(least, most or 0, 1) * piece.copies
        if copies > COUNT_MAX:
            raise _malformed(f"more than {COUNT_MAX} repetitions")
        before.append(_Piece(partial(_build_repetition, piece, least, most), copies))

    def _pieces(self) -> list[_Piece]:
        """Parses the next atom. Returns one piece, one per character of a quoted literal, or none for a flag change."""
        character = self._text[self._index]
        if character == "(":
            return self._group()
        if character == "[":
            return [self._characters(*self._set())]
        if character == "\\":
            return self._escaped()
        self._index += 1
        if character == ".":
            return [self._characters((() if "s" in self._flags else _literal("\n").parts), True)]
        if character == "^":
            return [_place(Condition.LINE_START if "m" in self._flags else Condition.TEXT_START)]
        if character == "$":
            return [_place(Condition.LINE_END if "m" in self._flags else Condition.TEXT_END)]
        return [self._characters(_literal(character).parts)]

    def _group(self) -> list[_Piece]:
        found = _GROUP.match(self._text, self._index)
        if found is None or (found[0] == "(" and self._text.startswith("?", found.end())):
            raise _malformed(f"a group of an unknown kind: {self._text[self._index :]:.16}")
        self._index = found.end()
        outside = self._flags
        if found[3] is not None:
            self._flags = (self._flags | set(found[1])) - set(found[2] or "")
            if found[3] == ")":
                return []  # the flags apply until the enclosing group ends
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise DecodeError(RejectReason.NOT_SUPPORTED, f"more than {DEPTH_MAX} groups inside each other")
        piece = self._alternatives()
        if not self._take(")"):
            raise _malformed("a group without an end")
        self._depth -= 1
        self._flags = outside
        return [piece]

    def _escaped(self) -> list[_Piece]:
        letter = self._text[self._index + 1 : self._index + 2]
        if letter == "Q":
            quoted, _, _ = self._text[self._index + 2 :].partition("\\E")
            self._index = min(self._index + 2 + len(quoted) + 2, len(self._text))
            return [self._characters(_literal(character).parts) for character in quoted]
        if letter in _PLACES:
            self._index += 2
            return [_place(_PLACES[letter])]
        part = self._named_part()
        return [self._characters((part,) if part else _literal(self._escaped_character()).parts)]

    def _named_part(self) -> Part | None:
        r"""Parses a class such as `\d` or `\pL` at the current position, or returns None if there is none."""
        if found := _CATEGORY.match(self._text, self._index):
            self._index = found.end()
            return character_classes.category(found[2] or found[3], is_negated=found[1] == "P")
        part = None
        if self._text.startswith("\\", self._index):
            part = character_classes.short(self._text[self._index + 1 : self._index + 2])
        self._index += 2 if part else 0
        return part

    def _escaped_character(self) -> str:
        if found := _CODE.match(self._text, self._index):
            self._index = found.end()
            code = int(found[3], 8) if found[3] else int(found[1] or found[2], 16)
            if code > 0x10FFFF:
                raise _malformed(f"no character: {found[0]:.16}")
            return chr(code)
        letter = self._text[self._index + 1 : self._index + 2]
        self._index += 2
        if letter in _CONTROLS:
            return _CONTROLS[letter]
        if not letter or letter.isalnum() or not letter.isascii():
            raise _malformed(f"an unknown escape: \\{letter}")
        return letter

    # --- sets in brackets

    def _set(self) -> tuple[tuple[Part, ...], bool]:
        """Parses `[...]`, and returns its parts and whether it is negated."""
        self._index += 1
        is_negated = self._take("^")
        parts = [self._part()]  # a leading "]" is a literal
        while not self._take("]"):
            parts.append(self._part())
        return tuple(parts), is_negated

    def _part(self) -> Part:
        end = self._text.find(":]", self._index + 2)
        if self._text.startswith("[:", self._index) and end >= 0:
            name = self._text[self._index + 2 : end]
            self._index = end + 2
            return character_classes.posix(name)
        if named := self._named_part():
            return named
        low = high = self._set_character()
        if self._text.startswith("-", self._index) and not self._text.startswith("-]", self._index):
            self._index += 1
            high = self._set_character()
        if high < low:
            raise _malformed(f"a range that ends before it begins: {low}-{high}")
        return Part(((ord(low), ord(high)),))

    def _set_character(self) -> str:
        if self._index >= len(self._text):
            raise _malformed("a set without a closing bracket")
        if self._text[self._index] == "\\":
            return self._escaped_character()
        self._index += 1
        return self._text[self._index - 1]

    # --- helpers

    def _characters(self, parts: tuple[Part, ...], is_negated: bool = False) -> _Piece:
        characters = Characters(parts, is_negated, is_folded="i" in self._flags)
        return _Piece(lambda made, after: made.add(after, characters=characters))

    def _take(self, text: str) -> bool:
        """Consumes `text` if it comes next, and returns whether it did."""
        found = self._text.startswith(text, self._index)
        self._index += len(text) if found else 0
        return found


def _place(condition: Condition) -> _Piece:
    return _Piece(lambda made, after: made.add(after, condition=condition))


def _literal(character: str) -> Characters:
    return Characters((Part(((ord(character), ord(character)),)),))


def _build_branches(branches: list[list[_Piece]], made: Automaton, after: int) -> int:
    starts = []
    for branch in branches:
        start = after
        for piece in reversed(branch):
            start = piece.build(made, start)
        starts.append(start)
    return starts[0] if len(starts) == 1 else made.add(*starts)


def _build_repetition(piece: _Piece, least: int, most: int | None, made: Automaton, after: int) -> int:
    start = after
    if most is None:
        start = made.add(after)
        made.lead(start, piece.build(made, start), after)
    else:
        for _ in range(most - least):
            start = made.add(piece.build(made, start), after)
    for _ in range(least):
        start = piece.build(made, start)
    return start


def _malformed(what: str) -> DecodeError:
    return DecodeError(RejectReason.MALFORMED, f"no regular expression: {what}")
