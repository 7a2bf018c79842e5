"""Edits of a text that others change at the same time: a writer's change, put where it belongs by now. No I/O."""

from __future__ import annotations

from typing import NamedTuple


class Edit(NamedTuple):
    """One change of a text: so many characters from a place on are replaced."""

    start: int
    removed: int
    inserted: str

    def apply(self, text: str) -> str:
        """The text after it."""
        return text[: self.start] + self.inserted + text[self.start + self.removed :]


def edit_between(before: str, after: str) -> Edit:
    """The smallest single change from one text to another. Complexity: O(length)."""
    start = 0
    while start < min(len(before), len(after)) and before[start] == after[start]:
        start += 1
    end = 0
    while end < min(len(before), len(after)) - start and before[-1 - end] == after[-1 - end]:
        end += 1
    return Edit(start, len(before) - start - end, after[start : len(after) - end])


def rebased(edit: Edit, other: Edit) -> list[Edit]:
    """A change as it is to be made behind another one of the same text.

    The text that the other change inserted stays, also in the midst of the text that is removed here. Of two insertions
    at one place the other's stands first.

    Returns:
        One or two changes, the one farther behind first, so that the next one's place is still right.
    """
    end, other_end = edit.start + edit.removed, other.start + other.removed
    shift = len(other.inserted) - other.removed
    behind = max(0, end - max(edit.start, other_end))
    changes = [Edit(end - behind + shift, behind, "")] if behind else []
    if edit.start < other.start:
        return [*changes, Edit(edit.start, min(end, other.start) - edit.start, edit.inserted)]
    if edit.inserted:
        changes.append(Edit(max(edit.start + shift, other.start + len(other.inserted)), 0, edit.inserted))
    return changes
