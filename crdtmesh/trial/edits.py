"""A three-way merge of plain text, which keeps the edits of both writers. No I/O."""

from difflib import SequenceMatcher
from typing import NamedTuple


class Edit(NamedTuple):
    """Replaces `removed` characters at index `start` with `inserted`."""

    start: int
    removed: int
    inserted: str


def edits_between(before: str, after: str) -> list[Edit]:
    """Returns the changes from one text to another, the last first, so that applying one does not shift the next."""
    # The comparison is quadratic, so it gets only the part between the first change and the last.
    start = _common_length(before, after)
    end = _common_length(before[start:][::-1], after[start:][::-1])
    old, new = before[start : len(before) - end], after[start : len(after) - end]
    steps = SequenceMatcher(None, old, new, autojunk=False).get_opcodes()
    return [Edit(start + i, j - i, new[k:m]) for kind, i, j, k, m in reversed(steps) if kind != "equal"]


def _common_length(one: str, other: str) -> int:
    shorter = min(len(one), len(other))
    return next((index for index in range(shorter) if one[index] != other[index]), shorter)


def merged(base: str, mine: str, theirs: str) -> str:
    """Returns `base` with the edits of both writers.

    An insertion is kept even inside a range that the other removes. At the same position, theirs comes first.
    """
    pieces, inserted = [*base, ""], [""] * (len(base) + 1)
    for edit in [*edits_between(base, theirs), *edits_between(base, mine)]:
        inserted[edit.start] += edit.inserted
        pieces[edit.start : edit.start + edit.removed] = [""] * edit.removed
    return "".join(map(str.__add__, inserted, pieces))
