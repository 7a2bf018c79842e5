"""One client's items of an open Yjs document, as short encoded segments.

A response to an editor is a concatenation of segments, and a change encodes only the segments that it touches.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.yjs_merging import condensed, joined_blocks, pieces_of, union
from crdtmesh.crdts.yjs.yjs_reader import DELETED
from crdtmesh.crdts.yjs.yjs_surrogates import cut_at
from crdtmesh.crdts.yjs.yjs_updates import GC, Block, Span, Update, cut, pack_block, parse

_BLOCKS_MAX: Final = 32
_CONTENT_BYTES: Final = 8 * 1024
"""A segment ends at this many blocks or bytes, so that encoding it again takes less than a millisecond."""

_END: Final = attrgetter("end")


class Segment(NamedTuple):
    """The items with the clocks [start, end).

    Attributes:
        block_count, blocks: the number of blocks, and their encoding in an update.
        span_count, spans: the number of deleted ranges among these clocks, and their encoding in an update.
    """

    start: int
    end: int
    block_count: int
    blocks: bytes
    span_count: int
    spans: bytes


class ClientItems:
    """The items of one client, from clock 0 and without gaps.

    Attributes:
        segments: in the order of their clocks. They lack the changes since the last `settle`.
    """

    __slots__ = ("_added", "_broken", "_client", "_cuts", "_deleted", "_keeps_deleted", "segments")

    def __init__(self, client: int, *, keeps_deleted: bool) -> None:
        self._client = client
        self._keeps_deleted = keeps_deleted
        self.segments: list[Segment] = []
        self._added: list[Block] = []
        self._deleted: list[Span] = []
        # The second halves of all broken surrogate pairs, sorted, and of those since the last `settle`.
        self._broken: list[int] = []
        self._cuts: list[int] = []

    def add(self, blocks: Sequence[Block]) -> None:
        """Appends the client's next blocks."""
        self._added += blocks

    def delete(self, spans: Sequence[Span]) -> None:
        """Marks known items as deleted."""
        self._deleted += spans

    def break_pair(self, clock: int) -> None:
        """Turns both halves of the surrogate pair whose second half has this clock into U+FFFD, as Yjs does."""
        insort(self._broken, clock)
        self._cuts.append(clock)

    def settle(self) -> None:
        """Brings `segments` up to date. Complexity: O(changes and the segments that they touch)."""
        added, deleted, cuts = self._added, union(self._deleted), self._cuts
        self._added, self._deleted, self._cuts = [], [], []
        segments = self.segments
        touched = {bisect_right(segments, clock, key=_END) for clock in cuts}
        for start, end in deleted:
            touched.update(range(bisect_right(segments, start, key=_END), bisect_left(segments, end, key=_END) + 1))
        if added:
            # Typed letters join the last block, unless it is large.
            is_continued = bool(segments) and len(segments[-1].blocks) < _CONTENT_BYTES
            last = self._unpacked(segments.pop()) if is_continued else Update({}, {})
            blocks = last.runs.get(self._client, []) + added
            touched = {at for at in touched if at < len(segments)}
            segments += self._packed(blocks, last.deleted.get(self._client, []), deleted)
        for at in sorted(touched, reverse=True):
            old = self._unpacked(segments[at])
            segments[at : at + 1] = self._packed(old.runs[self._client], old.deleted[self._client], deleted)

    def after(self, clock: int) -> list[Segment]:
        """Returns the settled items from a clock on."""
        found = self.segments[bisect_right(self.segments, clock, key=_END) :]
        if found and found[0].start < clock:
            blocks = [each for each in self._unpacked(found[0]).runs[self._client] if each.end > clock]
            blocks[0] = cut(self._client, blocks[0], clock, blocks[0].end)
            found[0] = _segment(blocks, [])
        return found

    def _unpacked(self, segment: Segment) -> Update:
        return parse(pack_segments({self._client: [segment]}) + b"\x01" + _pack_deleted(self._client, [segment]))

    def _packed(self, blocks: list[Block], known: list[Span], deleted: list[Span]) -> list[Segment]:
        """Encodes consecutive blocks, with their `known` deletions and those of the sorted changes that affect them."""
        client = self._client
        emptied = union([(block.start, block.end) for block in blocks if block.kind & 0x1F in {GC, DELETED}])
        spans = union([*known, *emptied, *_within(deleted, blocks[0].start, blocks[-1].end)])
        if self._keeps_deleted or spans == emptied:
            blocks = joined_blocks(client, blocks)
        else:
            blocks = condensed(Update({client: blocks}, {client: spans}), {}).runs[client]
        if self._broken:
            blocks = [part for block in blocks for part in cut_at(client, block, _inside(self._broken, block))]
        groups: list[list[Block]] = []
        size_bytes = _CONTENT_BYTES
        for block in blocks:
            for piece in pieces_of(client, block, _CONTENT_BYTES) if len(block.content) > _CONTENT_BYTES else [block]:
                if size_bytes >= _CONTENT_BYTES or len(groups[-1]) == _BLOCKS_MAX:
                    groups.append([])
                    size_bytes = 0
                groups[-1].append(piece)
                size_bytes += len(piece.content)
        return [_segment(group, _within(spans, group[0].start, group[-1].end)) for group in groups]


def pack_segments(runs: dict[int, list[Segment]]) -> bytes:
    """Encodes the first half of an update, its items. Each client's segments are consecutive, and not empty."""
    encoded = [pack_number(len(runs))]
    for client in sorted(runs, reverse=True):
        segments = runs[client]
        count = sum([segment.block_count for segment in segments])
        encoded += [pack_number(count), pack_number(client), pack_number(segments[0].start)]
        encoded += [segment.blocks for segment in segments]
    return b"".join(encoded)


def pack_deletions(clients: dict[int, ClientItems]) -> bytes:
    """Encodes the second half of an update: all deleted ranges of these clients."""
    encoded = []
    for client in sorted(clients, reverse=True):
        segments = [segment for segment in clients[client].segments if segment.span_count]
        if segments:
            encoded.append(_pack_deleted(client, segments))
    return pack_number(len(encoded)) + b"".join(encoded)


def _pack_deleted(client: int, segments: list[Segment]) -> bytes:
    count = sum([segment.span_count for segment in segments])
    return b"".join([pack_number(client), pack_number(count), *[segment.spans for segment in segments]])


def _segment(blocks: list[Block], spans: list[Span]) -> Segment:
    packed_blocks = b"".join([pack_block(block) for block in blocks])
    packed_spans = b"".join([pack_number(start) + pack_number(end - start) for start, end in spans])
    return Segment(blocks[0].start, blocks[-1].end, len(blocks), packed_blocks, len(spans), packed_spans)


def _inside(clocks: list[int], block: Block) -> list[int]:
    """Returns those of the sorted clocks that are within a block, except for its first."""
    return clocks[bisect_right(clocks, block.start) : bisect_left(clocks, block.end)]


def _within(spans: list[Span], start: int, end: int) -> list[Span]:
    """Returns the parts of sorted, disjoint spans that are within [start, end)."""
    near = spans[max(bisect_left(spans, (start, 0)) - 1, 0) : bisect_left(spans, (end, 0))]
    return [(max(first, start), min(last, end)) for first, last in near if last > start]
