"""Rewrites a writer's large updates of a text once most of their characters have been deleted.

A writer's updates cover consecutive ranges of its clocks. Any such range can be encoded again from the library's
document, in which deleted characters are only placeholders, and adjacent placeholders are one block. Neighbouring
updates that have shrunk are rewritten together, so their number does not grow either.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.yjs.text_updates import Block, Update, pack, parse, part_of

FULL_BYTES: Final = 16 * 1024
"""An update of this size is merged again only when it has shrunk to half, which bounds the data that merges resend."""

MERGED_BYTES_MAX: Final = 128 * 1024
"""Maximum size of a merged update. Such a large update consists mostly of the deletions of all writers."""

# A writer's updates are reviewed at least this often while their size doubles.
_REVIEWS_PER_SIZE: Final = 8


class Compaction(NamedTuple):
    """The updates that replace those with the dots in `superseded`."""

    superseded: list[Dot]
    updates: list[bytes]


class _Range(NamedTuple):
    """The clocks of one stored update, with the size that its blocks would have now."""

    start: int
    end: int
    dot: Dot
    needed_bytes: int


class Progress(NamedTuple):
    """Decides whether a writer reviews its updates after an edit. A review takes time in proportion to their size.

    The decision uses no counter of its own, because an edit is often computed on a copy of the store.

    Attributes:
        before, after: the number of characters that the writer has inserted, or for a deletion, that all writers have
            deleted. A review is due when it passes a multiple of a step.
        has_filled: the edit's merge has made a full update. It may be full of deletions that earlier ones have too.
    """

    before: int
    after: int
    has_filled: bool

    @property
    def may_need_review(self) -> bool:
        """False if `is_due` is False for any updates. Most edits end here."""
        return self.has_filled or self.before // FULL_BYTES != self.after // FULL_BYTES

    def is_due(self, own: Mapping[Dot, bytes]) -> bool:
        """Returns True if a review of the writer's stored updates is due."""
        full = [len(update) for update in own.values() if len(update) >= FULL_BYTES]
        if not full:
            return False
        if self.has_filled and len(full) % _REVIEWS_PER_SIZE == 0:
            return True
        step = FULL_BYTES
        while 2 * step * _REVIEWS_PER_SIZE <= sum(full):
            step *= 2
        return self.before // step != self.after // step


def compacted(own: Mapping[Dot, bytes], client: int, now: Update) -> Compaction | None:
    """Returns how to store a writer's updates in less space, or None if no large one has shrunk to half.

    Args:
        own: the stored updates, which have only blocks of `client`, or only deletions.
        now: all blocks of `client` and all deletions, as the library's document has them now.
    """
    blocks = now.runs.get(client, [])
    ranges: list[_Range] = []
    superseded: list[Dot] = []
    for dot, update in own.items():
        stored = parse(update).runs.get(client)
        if stored is None:
            superseded.append(dot)
            continue
        start, end = stored[0].start, stored[-1].end
        if not blocks or end > blocks[-1].end:
            return None  # the update waits for another writer's characters, so the document lacks it
        needed_bytes = sum([len(block.data) for block in _between(blocks, client, start, end)])
        ranges.append(_Range(start, end, dot, needed_bytes))
    # The superseded updates may hold the only copy of a deletion, so all deletions are written again.
    updates = [pack({}, now.deleted)] if now.deleted else []
    if sum(map(len, updates)) > MERGED_BYTES_MAX:
        return None
    for group in _groups(sorted(ranges), own):
        superseded += [each.dot for each in group]
        end = max([each.end for each in group])
        updates.append(pack({client: _between(blocks, client, group[0].start, end)}, []))
    saved_bytes = sum([len(own[dot]) for dot in superseded]) - sum(map(len, updates))
    return Compaction(superseded, updates) if saved_bytes >= FULL_BYTES // 2 else None


def _groups(ranges: list[_Range], own: Mapping[Dot, bytes]) -> list[list[_Range]]:
    """Returns the large updates that have shrunk to half, grouped with each other and with the small ones between."""
    groups: list[list[_Range]] = [[]]
    group_bytes = 0
    for each in ranges:
        stored_bytes = len(own[each.dot])
        stays = stored_bytes >= FULL_BYTES and 2 * each.needed_bytes > stored_bytes
        if stays or group_bytes + each.needed_bytes > MERGED_BYTES_MAX:
            groups.append([])
            group_bytes = 0
        if not stays:
            groups[-1].append(each)
            group_bytes += each.needed_bytes
    return [group for group in groups if any(len(own[each.dot]) >= FULL_BYTES for each in group)]


def _between(blocks: list[Block], client: int, start: int, end: int) -> list[Block]:
    """Returns the blocks for a range of clocks. The first and the last are cut to fit."""
    first = bisect_right(blocks, start, key=_end_of)
    last = bisect_left(blocks, end, key=_end_of)
    return [part_of(block, client, start, end) for block in blocks[first : last + 1]]


def _end_of(block: Block) -> int:
    return block.end
