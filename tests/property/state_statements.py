"""Generates Python statements on a collection `s`. A statement with a result assigns it to `r`."""

from __future__ import annotations

import itertools
import random
import re
from typing import Any

SET_READS = (
    *(f"r = s {operator} SET" for operator in ("|", "&", "-", "^", "<", "<=", ">", ">=", "==")),
    *(f"r = SET {operator} s" for operator in ("|", "&", "-", "^", "<", ">=")),
    *(f"r = s.{name}(SET, [KEY])" for name in ("union", "intersection", "difference")),
    *(f"r = s.{name}([KEY, KEY])" for name in ("symmetric_difference", "issubset", "issuperset", "isdisjoint")),
    "r = s.copy(); r.add(KEY)",
    "r = KEY in s, len(s)",
)
SET_ADDS = ("s.add(KEY)", "s |= SET", "s.update(SET, [KEY])", "s |= s")
SET_REMOVALS = (
    *("s.discard(KEY)", "s -= SET", "s &= SET", "s -= s", "s.clear()"),
    *("s.difference_update(SET, [KEY])", "s.intersection_update(SET, SET)"),
)
SET_TOGGLES = ("s ^= SET", "s.symmetric_difference_update([KEY, KEY])", "s.add(s.pop())")

MAP_READS = (
    *("r = s.get(KEY), KEY in s, len(s)", "r = s | {KEY: [NEW]}", "r = {KEY: [NEW]} | s", "r = s.keys() & SET"),
    *("r = list(s.items())", "r = list(reversed(s))", "r = s.copy(); r[KEY] = NEW"),
)
MAP_WRITES = (
    *("s[KEY] = [NEW]", "s |= {KEY: [NEW]}", "s.update([(KEY, [NEW])])", "s.update(c=[NEW])"),
    "r = s.setdefault(KEY, [NEW])",
)
MAP_REMOVALS = ("del s[KEY]", "r = s.pop(KEY)", "r = s.pop(KEY, 0)", "r = s.popitem()", "s.clear()")

LIST_READS = (
    *("r = s[INDEX]", "r = s[SLICE]", "r = s + [NEW]", "r = [NEW] + s", "r = 2 * s", "r = list(reversed(s))"),
    *("r = s.count(SMALL), SMALL in s", "r = s.index(SMALL, INDEX, INDEX)", "r = s < [SMALL], s >= [SMALL]"),
    *("r = s.copy(); r.append(NEW)", "r = alias = []; alias += s"),
)
LIST_EDITS = (
    *("s.append(NEW)", "s.insert(INDEX, NEW)", "s.extend([NEW, NEW])", "s += [NEW]", "s = s", "s.reverse()"),
    *("s.sort()", "s.sort(key=lambda x: x % 3, reverse=True)", "s[:] = sorted([*s, NEW], key=lambda x: x % 4)"),
    *("at = slice(INDEX, None, STEP); s[at] = s[at][::-1]", "items = s; items.append(NEW); s = items"),
    *("r = s.pop(INDEX)", "del s[INDEX]", "del s[SLICE]", "s[SLICE] = [NEW, NEW]", "s[:] = [x for x in s if x % 5]"),
    "s.clear()",
)
"""Edits that keep all elements distinct, and overwrite none."""
LIST_REPEATS = ("s[INDEX] = SMALL", "s *= SMALL", "s += s", "s[SLICE] = [SMALL, SMALL, SMALL]", "s.remove(SMALL)")


class Statements:
    """Fills in the words in capitals. Each NEW is a number that was not used before, or its text."""

    def __init__(self, rng: random.Random, *, has_texts: bool = False) -> None:
        self._rng = rng
        numbers = itertools.count(100)
        self._words = {
            "KEY": lambda: repr(rng.choice("abcdef")),
            "SET": lambda: f"set({rng.sample('abcdef', rng.randrange(5))})",
            "NEW": lambda: repr(str(next(numbers))) if has_texts else next(numbers),
            "SMALL": lambda: rng.randrange(3),
            "INDEX": lambda: rng.randint(-6, 6),
            "STEP": lambda: rng.choice([1, 1, 2, -1, -2]),
            "SLICE": lambda: self._fill(rng.choice(["INDEX:INDEX", "INDEX::STEP", ":INDEX:STEP"])),
        }

    def draw(self, templates: tuple[str, ...], place: str = "s") -> str:
        """Returns a statement on `place`, which is `s` or a part of it."""
        return re.sub(r"\bs\b", place, self._fill(self._rng.choice(templates)))

    def _fill(self, template: str) -> str:
        return re.sub("|".join(self._words), lambda word: str(self._words[word[0]]()), template)


def run(statement: str, collection: Any) -> Any:
    """Returns the result of a statement, or the class of the error that a plain collection may raise too."""
    names = {"s": collection, "r": None}
    try:
        exec(statement, names)
    except (LookupError, ValueError) as error:
        return type(error)
    assert collection is names["s"], statement
    return names["r"]
