"""A nondeterministic finite automaton over characters, which tracks all reachable states at once.

For each character, a search takes at most as many steps as the automaton has states, so no expression takes exponential
time. RE2 and Go search in the same way.

Source: Thompson, "Regular Expression Search Algorithm" (CACM 1968).
"""

import enum
import unicodedata
from dataclasses import dataclass

from gossip.errors import DecodeError, RejectReason

STATES_MAX = 4_000
"""Four repetitions of the greatest count."""

STEPS_MAX = 30_000
"""For one search: some 50 ms on a slow machine. An everyday expression has 50 states and a tag 50 characters, which
makes 2,500 at most."""

_DOTLESS_I = "\u0131"
_FURTHER_FORMS = {"k": "\u212a", "s": "\u017f", "\u00e5": "\u212b"}
"""Kelvin, the long s and Angstrom are further forms of letters that have two already."""


class Condition(enum.Enum):
    """A condition that a place in a text must meet."""

    TEXT_START = enum.auto()
    TEXT_END = enum.auto()
    LINE_START = enum.auto()
    LINE_END = enum.auto()
    WORD_EDGE = enum.auto()
    NO_WORD_EDGE = enum.auto()

    def holds(self, before: str, after: str) -> bool:
        """Whether the place between two characters is one; at the ends of a text one of them is empty."""
        match self:
            case Condition.TEXT_START:
                return not before
            case Condition.TEXT_END:
                return not after
            case Condition.LINE_START:
                return before in ("", "\n")
            case Condition.LINE_END:
                return after in ("", "\n")
        return (_is_word(before) != _is_word(after)) == (self is Condition.WORD_EDGE)


@dataclass(frozen=True, slots=True)
class Part:
    """Ranges of characters, or those of a Unicode category; or all others."""

    ranges: tuple[tuple[int, int], ...] = ()
    category: str = ""
    is_negated: bool = False

    def names(self, character: str) -> bool:
        """Whether it is in a range, or of the category."""
        if self.category:
            found = unicodedata.category(character)
            return found.startswith(self.category) and found != "Cn"
        code = ord(character)
        return any(low <= code <= high for low, high in self.ranges)


@dataclass(frozen=True, slots=True)
class Characters:
    """A set of characters: the union of its parts, or all others; in upper and lower case if it is folded."""

    parts: tuple[Part, ...]
    is_negated: bool = False
    is_folded: bool = False

    def __contains__(self, character: str) -> bool:
        """Whether a character belongs to the set."""
        forms = _forms(character) if self.is_folded else {character}
        found = any(any(part.names(form) for form in forms) != part.is_negated for part in self.parts)
        return found != self.is_negated


@dataclass(slots=True)
class _State:
    """A state of the automaton. It leads to other states, either immediately or after a character."""

    following: tuple[int, ...]
    characters: Characters | None = None
    condition: Condition | None = None


class Automaton:
    """States, made from the end to the beginning; `start` is set when all are there."""

    FOUND = 0

    def __init__(self) -> None:
        self._states = [_State(())]
        self.start = self.FOUND

    def add(self, *following: int, characters: Characters | None = None, condition: Condition | None = None) -> int:
        """Adds a state.

        Args:
            following: states that come next.
            characters: go on after one of these only.
            condition: go on only at such a place.

        Raises:
            DecodeError: there are too many.
        """
        if len(self._states) >= STATES_MAX:
            raise DecodeError(RejectReason.NOT_SUPPORTED, f"an expression with more than {STATES_MAX} states")
        self._states.append(_State(following, characters, condition))
        return len(self._states) - 1

    def lead(self, state: int, *following: int) -> None:
        """Sets the following states, for a state that is part of a circle."""
        self._states[state].following = following

    def finds(self, text: str) -> bool:
        """Whether some part of a text fits.

        Raises:
            DecodeError: it takes too many steps.

        Complexity: O(states x length), and O(length) where the text repeats itself.
        """
        reached: frozenset[int] = frozenset()
        known: dict[tuple[frozenset[int], str, str], frozenset[int]] = {}
        steps = 0
        before = ""
        for after in (*text, ""):
            place = (reached, before, after)
            if place not in known:
                known[place], seen = self._advance(*place)
                steps += seen
                if steps > STEPS_MAX:
                    raise DecodeError(RejectReason.NOT_SUPPORTED, f"a search of more than {STEPS_MAX} steps")
            reached, before = known[place], after
            if self.FOUND in reached:
                return True
        return False

    def _advance(self, reached: frozenset[int], before: str, after: str) -> tuple[frozenset[int], int]:
        """Returns the states after the next character, or only the final state, and the number of states visited."""
        waiting = [*reached, self.start]
        seen: set[int] = set()
        following: set[int] = set()
        fits: dict[int, bool] = {}  # copies of one part share their characters
        while waiting:
            number = waiting.pop()
            if number == self.FOUND:
                return frozenset((self.FOUND,)), len(seen)
            if number in seen:
                continue
            seen.add(number)
            state = self._states[number]
            characters = state.characters
            if characters is None:
                if state.condition is None or state.condition.holds(before, after):
                    waiting.extend(state.following)
            elif after:
                if id(characters) not in fits:
                    fits[id(characters)] = after in characters
                if fits[id(characters)]:
                    following.add(state.following[0])
        return frozenset(following), len(seen)


def _is_word(character: str) -> bool:
    return character == "_" or (character.isascii() and character.isalnum())


def _forms(character: str) -> set[str]:
    """A character in upper and lower case, as far as those are one character each."""
    if character == _DOTLESS_I:
        return {character}
    lower = character.upper().lower() if len(character.upper()) == 1 else character.lower()
    found = {character, lower, lower.upper(), character.upper(), _FURTHER_FORMS.get(lower, lower)}
    return {form for form in found if len(form) == 1}
