"""Rules that assign values to keys by pattern."""

import re
from collections.abc import Sequence
from typing import Final, Generic, NamedTuple, TypeVar

from crdtmesh.common.entry_keys import KeyPattern, SystemPattern
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey

V = TypeVar("V")

# Size of the cache of rules by key (about 2 MB). Matching takes 1 µs per pattern, and a cache lookup 0.1 µs.
_REMEMBERED: Final = 16_384

PATTERN_CHARS_MAX: Final = 256


class _Rule(NamedTuple):
    """A pattern as it was written and compiled. `system` is empty if it applies in every system."""

    system: str
    text: str
    pattern: re.Pattern[str]


class KeyRules(Generic[V]):
    """Maps keys to values by glob pattern: `*` matches any characters and `?` matches one character.

    A hidden entry, such as an expiry time, uses the rule of the entry that it belongs to. No rule applies in the
    internal system `_mesh`.

    Attributes:
        is_empty: True if there are no rules.
        misses: the patterns that would have matched a key only with its system in front, as commands show keys.
            Each has the first such key.

    Args:
        rules: pairs of pattern and value. Rules that name a system come before the others, and otherwise the first
            match wins.

    Raises:
        ValueError: a pattern is empty or too long.
    """

    __slots__ = ("_found", "_rules", "is_empty", "misses")

    def __init__(self, rules: Sequence[tuple[KeyPattern, V]]) -> None:
        self._rules = [(_compiled(pattern), value) for pattern, value in rules]
        self._rules.sort(key=lambda pair: not pair[0].system)
        self._found: dict[EntryKey, V | None] = {}
        self.misses: Final[dict[str, EntryKey]] = {}
        self.is_empty: Final = not rules

    def of(self, key: EntryKey) -> V | None:
        """Returns the value of the first rule that matches a key, or None."""
        if self.is_empty or key.system == MESH_SYSTEM:
            return None
        if key in self._found:
            return self._found[key]
        if len(self._found) >= _REMEMBERED:
            self._found.clear()
        self._found[key] = value = self._match(key._replace(key=key.key.partition(SEPARATOR)[0]))
        return value

    def _match(self, key: EntryKey) -> V | None:
        found: V | None = None
        shown = f"{key.system}/{key.key}"
        for rule, value in self._rules:
            if rule.system and rule.system != key.system:
                continue
            if rule.pattern.fullmatch(key.key):
                found = value if found is None else found
            elif rule.text not in self.misses and rule.pattern.fullmatch(shown):
                self.misses[rule.text] = key
        return found


def _compiled(written: KeyPattern) -> _Rule:
    system, pattern = written if isinstance(written, SystemPattern) else SystemPattern("", written)
    if not 0 < len(pattern) <= PATTERN_CHARS_MAX:
        raise ValueError(f"pattern {pattern!r:.64}: 1 to {PATTERN_CHARS_MAX} characters expected")
    expression = re.escape(pattern).replace(r"\*", ".*").replace(r"\?", ".")
    return _Rule(system, pattern, re.compile(expression, re.DOTALL))
