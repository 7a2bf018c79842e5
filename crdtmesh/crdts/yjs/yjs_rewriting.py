"""Compaction of a Yjs document: selects small updates, and updates with deleted content, to be merged into one.

A document is the union of its updates, so any subset can be replaced by one update with the same items. Updates that
cover the same items are rewritten together, because the content in the earlier update wins and must still win
afterwards.

One rewrite handles a bounded part of the document, whatever the document's size. It either saves at least a sixth of
that part, or combines small updates that would otherwise be written at every checkpoint. A document therefore stays
close to the size that a library would write, and an edit costs a few times its own size.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.yjs.yjs_coverage import meet, outside, put, rows
from crdtmesh.crdts.yjs.yjs_reader import DELETED
from crdtmesh.crdts.yjs.yjs_updates import GC, Span, Update

FULL_BYTES: Final = 16 * 1024
"""An update of at least this size is rewritten only if enough of its content is deleted or duplicated."""

_LOOSE_BYTES_MAX: Final = 4 * FULL_BYTES
"""Smaller updates are combined once their total exceeds this, because every checkpoint writes all of them."""

STEP_BYTES_MAX: Final = 2 * FULL_BYTES
_BLOCKS_MAX: Final = 4 * 1024
"""Limits of one rewrite, which takes 0.2 s at worst (a text typed letter by letter).

A single update may exceed the byte limit.
"""

_PIECE_WASTE: Final = 128
"""Estimated overhead in bytes of storing an update separately: its dot, repeated ids, and processing cost."""

_LARGE_BYTES: Final = 256
"""Content of at least this size gets its own range in an outline. Smaller contents are grouped with neighbours."""

_ATTEMPTS_MAX: Final = 8


class Outline(NamedTuple):
    """Summary of an update, used to choose which updates to rewrite.

    Attributes:
        size_bytes: its size.
        blocks: number of blocks.
        written: client to the clock ranges that the update covers.
        contents: (client, start clock, end clock, bytes) of each range of deletable content.
    """

    size_bytes: int
    blocks: int
    written: dict[int, list[Span]]
    contents: list[tuple[int, int, int, int]]


def outline(update: Update, size_bytes: int) -> Outline:
    """The outline of an update."""
    contents: list[tuple[int, int, int, int]] = []
    for client, blocks in update.runs.items():
        is_open = False
        for block in blocks:
            size = len(block.content)
            if block.kind & 0x1F in {GC, DELETED}:
                is_open = False
            elif is_open and size < _LARGE_BYTES and contents[-1][2] == block.start:
                _, first, _, before = contents[-1]
                contents[-1] = client, first, block.end, before + size
            else:
                contents.append((client, block.start, block.end, size))
                is_open = size < _LARGE_BYTES
    written = {client: rows(blocks) for client, blocks in update.runs.items()}
    return Outline(size_bytes, sum(map(len, update.runs.values())), written, contents)


def wasteful(outlines: Sequence[Outline], deleted: Mapping[int, Sequence[Span]]) -> list[int]:
    """Returns the indices of the updates to rewrite together now, or [] if that would save too little.

    Args:
        outlines: the outlines of all updates of a document.
        deleted: each client's deleted ranges, sorted and disjoint.

    Complexity: O(updates · log of the deleted ranges).
    """
    waste = []
    seen: dict[int, list[Span]] = {}
    for each in outlines:
        gone = _bytes_within(each.contents, deleted) + _bytes_within(each.contents, seen)
        waste.append(_PIECE_WASTE + min(gone, each.size_bytes))
        _add(seen, each.written)
    ranked = [at for at, each in enumerate(outlines) if each.blocks <= _BLOCKS_MAX]
    ranked.sort(key=lambda at: waste[at] / outlines[at].size_bytes, reverse=True)
    for _ in range(_ATTEMPTS_MAX):
        chosen = _worthwhile(ranked, outlines, waste) or _loose(ranked, outlines)
        if not chosen:
            return []
        together = _with_overlapping(chosen, outlines)
        if sum(outlines[at].blocks for at in together) <= _BLOCKS_MAX:
            return sorted(together)
        ranked = [at for at in ranked if at not in together]
    return []


def _worthwhile(ranked: Sequence[int], outlines: Sequence[Outline], waste: Sequence[int]) -> list[int]:
    """Selects updates whose rewrite saves at least a sixth of their size.

    The result is one large update, or else the longest qualifying prefix of the ranked small updates.
    """
    small = [at for at in ranked if outlines[at].size_bytes <= STEP_BYTES_MAX]
    if len(small) < len(ranked):
        for at in ranked:
            size = outlines[at].size_bytes
            if size > STEP_BYTES_MAX and 6 * (waste[at] - _PIECE_WASTE) >= size:
                return [at]
    size = blocks = count = 0
    saved = -_PIECE_WASTE
    for number, at in enumerate(small, 1):
        size += outlines[at].size_bytes
        blocks += outlines[at].blocks
        saved += waste[at]
        if size > STEP_BYTES_MAX or blocks > _BLOCKS_MAX:
            break
        if 6 * saved >= size:
            count = number
    return small[:count]


def _loose(ranked: Iterable[int], outlines: Sequence[Outline]) -> list[int]:
    """Selects the smallest updates, up to the limits of one rewrite, if small updates exceed `_LOOSE_BYTES_MAX`."""
    loose = sorted((outlines[at].size_bytes, at) for at in ranked if outlines[at].size_bytes < FULL_BYTES)
    if sum(size for size, _ in loose) <= _LOOSE_BYTES_MAX:
        return []
    chosen: list[int] = []
    total = blocks = 0
    for size, at in loose:
        total += size
        blocks += outlines[at].blocks
        if total > STEP_BYTES_MAX or blocks > _BLOCKS_MAX:
            break
        chosen.append(at)
    return chosen if len(chosen) > 1 else []


def _bytes_within(contents: Iterable[tuple[int, int, int, int]], spans: Mapping[int, Sequence[Span]]) -> int:
    """Estimates how many bytes of the contents fall within the given clock ranges."""
    size_bytes = 0
    for client, start, end, size in contents:
        if client in spans:
            others = sum(last - first for first, last in outside(spans[client], start, end))
            size_bytes += size * (end - start - others) // (end - start)
    return size_bytes


def _add(spans: dict[int, list[Span]], written: Mapping[int, Iterable[Span]]) -> None:
    for client, own in written.items():
        for start, end in own:
            put(spans.setdefault(client, []), start, end)


def _with_overlapping(chosen: Iterable[int], outlines: Sequence[Outline]) -> set[int]:
    """Extends the chosen updates with all updates that overlap them, transitively."""
    together: set[int] = set()
    spans: dict[int, list[Span]] = {}
    new = set(chosen)
    while new:
        for at in new:
            _add(spans, outlines[at].written)
        together |= new
        new = {at for at, each in enumerate(outlines) if at not in together and meet(each.written, spans)}
    return together
