"""Operational transformation for plain text: rebases a writer's edit onto a concurrent edit. No I/O."""

from __future__ import annotations

from typing import NamedTuple


class Edit(NamedTuple):
    """Replaces `removed` characters at index `start` with `inserted`."""

    start: int
    removed: int
    inserted: str

    def apply(self, text: str) -> str:
        """Returns the text with this edit applied."""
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
    """Transforms `edit` so that it can be applied after `other`, a concurrent edit of the same text.

    Text that `other` inserted is kept, even inside the range that `edit` removes. If both insert at the same position,
    the text of `other` comes first.

    Returns:
        Up to two edits, the later position first, so that applying one does not shift the next.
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
