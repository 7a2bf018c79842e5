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
"""Maximum number of states: enough for four repetitions with the maximum count of 1,000."""

STEPS_MAX = 30_000
"""Maximum number of steps in one search, about 50 ms on a slow machine.

A typical search, with 50 states and a tag of 50 characters, takes at most 2,500.
"""

_DOTLESS_I = "\u0131"
_FURTHER_FORMS = {"k": "\u212a", "s": "\u017f", "\u00e5": "\u212b"}
"""Letters with a third case variant: the Kelvin sign, the long s and the Angstrom sign."""


class Condition(enum.Enum):
    """A zero-width assertion about a position in a text."""

    TEXT_START = enum.auto()
    TEXT_END = enum.auto()
    LINE_START = enum.auto()
    LINE_END = enum.auto()
    WORD_EDGE = enum.auto()
    NO_WORD_EDGE = enum.auto()

    def holds(self, before: str, after: str) -> bool:
        """Whether the assertion holds between two characters. An empty string means the start or end of the text."""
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
    """One part of a character set: code point ranges or a Unicode category, optionally negated."""

    ranges: tuple[tuple[int, int], ...] = ()
    category: str = ""
    is_negated: bool = False

    def names(self, character: str) -> bool:
        """Whether a character is in the ranges or the category. Negation is not applied."""
        if self.category:
            found = unicodedata.category(character)
            return found.startswith(self.category) and found != "Cn"
        code = ord(character)
        return any(low <= code <= high for low, high in self.ranges)


@dataclass(frozen=True, slots=True)
class Characters:
    """A character set: the union of its parts, optionally negated. `is_folded` makes it case-insensitive."""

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
    """An NFA that is built backwards from its accepting state, `FOUND`. The builder sets `start` last."""

    FOUND = 0

    def __init__(self) -> None:
        self._states = [_State(())]
        self.start = self.FOUND

    def add(self, *following: int, characters: Characters | None = None, condition: Condition | None = None) -> int:
        """Adds a state and returns its number.

        Args:
            following: the successor states.
            characters: if given, the state consumes one character from this set.
            condition: if given, the state can be passed only where this assertion holds.

        Raises:
            DecodeError: the automaton would exceed `STATES_MAX`.
        """
        if len(self._states) >= STATES_MAX:
            raise DecodeError(RejectReason.NOT_SUPPORTED, f"an expression with more than {STATES_MAX} states")
        self._states.append(_State(following, characters, condition))
        return len(self._states) - 1

    def lead(self, state: int, *following: int) -> None:
        """Sets the successors of an existing state, in order to close a loop."""
        self._states[state].following = following

    def finds(self, text: str) -> bool:
        """Returns whether the expression matches anywhere in a text.

        Raises:
            DecodeError: the search exceeds `STEPS_MAX`.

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
        """Returns the states after the next character (only `FOUND` on a match), and the number of states visited."""
        waiting = [*reached, self.start]
        seen: set[int] = set()
        following: set[int] = set()
        fits: dict[int, bool] = {}  # cached, because the copies of a repeated piece share one character set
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
    """Returns a character's single-character case variants, including itself."""
    if character == _DOTLESS_I:
        return {character}
    lower = character.upper().lower() if len(character.upper()) == 1 else character.lower()
    found = {character, lower, lower.upper(), character.upper(), _FURTHER_FORMS.get(lower, lower)}
    return {form for form in found if len(form) == 1}
