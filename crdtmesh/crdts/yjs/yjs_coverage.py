"""The clock ranges that a Yjs document's updates insert and delete. Used to determine what a new update adds."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Final

from crdtmesh.crdts.yjs.yjs_updates import Block, Span, Update, root_of

_FIRST: Final = itemgetter(0)
_LAST: Final = itemgetter(1)


class Coverage:
    """The clock ranges that a set of updates inserts and deletes, including updates with missing dependencies.

    Attributes:
        deleted: each client's deleted ranges, sorted and disjoint.
        roots: the encoded names of the root types.
    """

    __slots__ = ("_written", "deleted", "roots")

    def __init__(self, updates: Iterable[Update] = ()) -> None:
        self._written: dict[int, list[Span]] = {}
        self.deleted: dict[int, list[Span]] = {}
        self.roots: set[bytes] = set()
        for update in updates:
            self.add(update)

    def add(self, update: Update) -> None:
        """Adds an update's ranges and roots. Complexity: O(update · log of the spans)."""
        for client, blocks in update.runs.items():
            spans = self._written.setdefault(client, [])
            for start, end in rows(blocks):
                put(spans, start, end)
            for block in blocks:
                if block.parent and block.item is None:
                    self.roots.add(root_of(block.parent))
        for client, deleted in update.deleted.items():
            spans = self.deleted.setdefault(client, [])
            for start, end in deleted:
                put(spans, start, end)

    def meets(self, update: Update) -> bool:
        """Returns whether any item of an update is already covered."""
        for client, blocks in update.runs.items():
            known = self._written.get(client)
            # Most updates start after all known items of their client, so check that first.
            if known and blocks[0].start < known[-1][1] and meet({client: rows(blocks)}, self._written):
                return True
        return False

    def goes_on(self, update: Update) -> bool:
        """Whether an update has items, all of them after their clients' existing items, and adds no root."""
        for client, blocks in update.runs.items():
            known = self._written.get(client)
            if known and blocks[0].start < known[-1][1]:
                return False
            for block in blocks:
                if block.parent and block.item is None and root_of(block.parent) not in self.roots:
                    return False
        return bool(update.runs)

    def touches(self, written: Mapping[int, Iterable[Span]]) -> bool:
        """Returns whether any of the given clock ranges, by client, overlaps a covered item."""
        return meet(written, self._written)

    def clashes(self, update: Update, but: Coverage) -> bool:
        """Returns whether any item of an update is covered here but not by `but`."""
        return any(
            outside(self._written.get(client, ()), *span) != [span]
            for client, blocks in update.runs.items()
            for start, end in rows(blocks)
            for span in outside(but._written.get(client, ()), start, end)
        )

    def has(self, update: Update) -> bool:
        """Returns whether all items and deletions of an update are already covered."""
        return all(
            not outside(mine.get(client, ()), start, end)
            for mine, theirs in (
                (self._written, {client: rows(blocks) for client, blocks in update.runs.items()}),
                (self.deleted, update.deleted),
            )
            for client, spans in theirs.items()
            for start, end in spans
        )


def rows(blocks: Iterable[Block]) -> list[Span]:
    """Returns the clock ranges of one client's blocks, with adjacent ranges merged."""
    found: list[Span] = []
    for block in blocks:
        if found and found[-1][1] == block.start:
            found[-1] = found[-1][0], block.end
        else:
            found.append((block.start, block.end))
    return found


def meet(written: Mapping[int, Iterable[Span]], others: Mapping[int, Sequence[Span]]) -> bool:
    """Returns whether any range in `written` overlaps `others`, whose ranges must be sorted and disjoint."""
    return any(
        outside(others[client], start, end) != [(start, end)]
        for client, spans in written.items()
        if client in others
        for start, end in spans
    )


def put(spans: list[Span], start: int, end: int) -> None:
    """Adds the range [start, end) to sorted, disjoint spans, in place."""
    if not spans or start > spans[-1][1]:
        spans.append((start, end))
        return
    if start == spans[-1][1]:
        spans[-1] = spans[-1][0], end
        return
    first = last = bisect_left(spans, start, key=_LAST)
    while last < len(spans) and spans[last][0] <= end:
        start, end = min(start, spans[last][0]), max(end, spans[last][1])
        last += 1
    spans[first:last] = [(start, end)]


def outside(spans: Sequence[Span], start: int, end: int) -> list[Span]:
    """Returns the parts of [start, end) that no span covers. The spans must be sorted and disjoint."""
    found = []
    for first, last in spans[max(bisect_right(spans, start, key=_FIRST) - 1, 0) :]:
        if first >= end:
            break
        if first > start:
            found.append((start, first))
        start = max(start, last)
    if start < end:
        found.append((start, end))
    return found
