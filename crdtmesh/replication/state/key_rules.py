"""Rules that assign values to keys by pattern. The first matching rule wins."""

import re
from collections.abc import Sequence
from typing import Final, Generic, TypeVar

from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR

V = TypeVar("V")

# Size of the cache of rules by key (about 2 MB). Matching takes 1 µs per pattern, and a cache lookup 0.1 µs.
_REMEMBERED: Final = 16_384

PATTERN_CHARS_MAX: Final = 256


class KeyRules(Generic[V]):
    """Maps keys to values by glob pattern: `*` matches any characters and `?` matches one character.

    A hidden entry, such as an expiry time, uses the rule of the entry that it belongs to. No rule applies in the
    internal system `_mesh`.

    Attributes:
        is_empty: True if there are no rules.

    Args:
        rules: pairs of pattern and value. The first match wins.

    Raises:
        ValueError: a pattern is empty or too long.
    """

    __slots__ = ("_found", "_rules", "is_empty")

    def __init__(self, rules: Sequence[tuple[str, V]]) -> None:
        self._rules = [(_compiled(pattern), value) for pattern, value in rules]
        self._found: dict[str, V | None] = {}
        self.is_empty: Final = not rules

    def of(self, key: EntryKey) -> V | None:
        """Returns the value of the first rule that matches a key, or None."""
        if self.is_empty or key.system == MESH_SYSTEM:
            return None
        name = key.key
        if name in self._found:
            return self._found[name]
        if len(self._found) >= _REMEMBERED:
            self._found.clear()
        bare = name.partition(SEPARATOR)[0]
        value = next((value for pattern, value in self._rules if pattern.fullmatch(bare)), None)
        self._found[name] = value
        return value


def _compiled(pattern: str) -> re.Pattern[str]:
    if not 0 < len(pattern) <= PATTERN_CHARS_MAX:
        raise ValueError(f"pattern {pattern!r:.64}: 1 to {PATTERN_CHARS_MAX} characters expected")
    return re.compile(re.escape(pattern).replace(r"\*", ".*").replace(r"\?", "."), re.DOTALL)
