"""Merges the updates of a Yjs document into one update, identically on every node and without a library.

Items are immutable and identified by client and clock, so a document is the union of its updates minus the deleted
content. Three rules make the result independent of arrival order:

- If two items have the same id, the item in the earlier update wins. The caller passes updates in an order that is the
  same on all nodes.
- An item is included once all its dependencies are: its client's earlier items, its neighbours and its parent.
- A deleted item keeps its position and loses its content. An item whose parent is deleted, or whose neighbour is
  garbage-collected, is garbage-collected too, because nothing can depend on it any more.

Consecutive items become one block, as in Yjs libraries, so the result is as small as a document written by a library.

Source: the integration of items in Yjs (YATA, Nicolaescu et al., GROUP 2016). Its ordering of items is not needed here.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from itertools import chain
from operator import attrgetter
from typing import Final

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.text_updates import CLIENT_MAX, CLOCK_MAX, pack_number
from crdtmesh.crdts.yjs.yjs_reader import ANY, DELETED, STRING, TYPE, ContentReader
from crdtmesh.crdts.yjs.yjs_updates import GC, ROOTS_MAX, SLICED, Block, Place, Span, Update, cut, pack, parse

EMPTY: Final = b"\x00\x00"
"""The empty update."""

_BLOCK_BYTES: Final = 10
"""Approximate size of a block, excluding its content."""

_START: Final = attrgetter("start")


def merged(updates: Iterable[Update]) -> Update:
    """Merges updates into a document, omitting items with missing dependencies. Earlier updates win conflicts."""
    both = gathered(updates)
    document = _Document(both.deleted)
    document.take_in(both.runs)
    return document.finish()


def gathered(updates: Iterable[Update]) -> Update:
    """Returns the union of updates, which may have gaps. If two items have the same id, the earlier update wins."""
    runs: dict[int, list[Block]] = {}
    deleted: dict[int, list[Span]] = {}
    for update in updates:
        for client, blocks in update.runs.items():
            known = runs.get(client)
            if known is None:
                runs[client] = list(blocks)
            elif blocks[0].start >= known[-1].end:
                known += blocks
            else:
                runs[client] = _filled(client, known, blocks)
            gone = [(block.start, block.end) for block in blocks if block.kind & 0x1F in {GC, DELETED}]
            if gone:
                deleted.setdefault(client, []).extend(gone)
        for client, spans in update.deleted.items():
            deleted.setdefault(client, []).extend(spans)
    joined = {client: joined_blocks(client, blocks) for client, blocks in runs.items()}
    return Update(joined, {client: union(spans) for client, spans in deleted.items()})


def split(update: bytes, size_bytes: int = 1024 * 1024) -> list[bytes]:
    """Splits an update into updates of about `size_bytes`, because the mesh accepts at most 8 MiB at once.

    A single value that is larger than `size_bytes` is not split.

    Raises:
        CodecError: the update is malformed, or has too many named roots.
    """
    if len(update) <= size_bytes:
        return [update]
    whole = parse(update, roots_max=ROOTS_MAX)
    parts: list[Update] = []
    size = size_bytes
    for client, blocks in whole.runs.items():
        for block in chain.from_iterable(pieces_of(client, each, size_bytes) for each in blocks):
            if size >= size_bytes:
                parts.append(Update({}, {}))
                size = 0
            parts[-1].runs.setdefault(client, []).append(block)
            size += len(block.content) + _BLOCK_BYTES
    return [*map(pack, parts), pack(Update({}, whole.deleted))]


def pieces_of(client: int, block: Block, size_bytes: int) -> Iterator[Block]:
    """Yields a block, or its consecutive parts if it is a large text or list."""
    if len(block.content) <= size_bytes or block.kind not in {STRING, ANY}:
        yield block
        return
    start = block.start
    for length, content in ContentReader(block.content).pieces(block.kind, size_bytes):
        end = start + length
        if start == block.start:
            yield block._replace(end=end, content=content)
        else:
            yield Block(start, end, block.kind, (client, start - 1), block.right, b"", None, content)
        start = end


def condensed(update: Update, deleted: Mapping[int, Sequence[Span]]) -> Update:
    """Returns an update without the content of items that it or `deleted` marks as deleted."""
    runs = {}
    for client, blocks in update.runs.items():
        spans = union((*update.deleted.get(client, ()), *deleted.get(client, ())))
        needed_updates = [
            _emptied(part) if is_deleted and part.kind != GC else part
            for block in blocks
            for part, is_deleted in _parts(client, block, spans)
        ]
        runs[client] = joined_blocks(client, needed_updates)
    return Update(runs, update.deleted)


def contradiction(document: Update, update: Update) -> int | None:
    """Returns a client whose items in an update detectably differ from those in a document, or None.

    Libraries encode values differently, so only texts and neighbours are compared. Deleted content matches anything.
    """
    for client, blocks in update.runs.items():
        known = document.runs.get(client, [])
        for block in blocks:
            at = bisect_right(known, block.start, key=_START) - 1
            for other in known[max(at, 0) :]:
                start, end = max(block.start, other.start), min(block.end, other.end)
                if other.start >= block.end:
                    break
                if start >= end:
                    continue
                ours, theirs = _outline(cut(client, other, start, end)), _outline(cut(client, block, start, end))
                if ours is not None and theirs is not None and ours != theirs:
                    return client
    return None


def _outline(block: Block) -> object:
    """Returns the fields of a block that all libraries encode identically, or None if its content is deleted."""
    kind = block.kind & 0x1F
    if kind in {GC, DELETED}:
        return None
    return block.content if kind == STRING else b"", block.left, block.right


def union(spans: Iterable[Span]) -> list[Span]:
    """Returns the spans sorted, with overlapping and adjacent spans merged."""
    joined: list[Span] = []
    for start, end in sorted(spans):
        if joined and start <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((start, end))
    return joined


def state_vector(update: bytes) -> bytes:
    """Returns the Yjs state vector of a document, as sent in sync step 1: each client's next clock.

    Raises:
        CodecError: the update is malformed.
    """
    return pack_clocks({client: blocks[-1].end for client, blocks in parse(update).runs.items()})


def pack_clocks(ends: Mapping[int, int]) -> bytes:
    """Encodes each client's next clock as a state vector. This is the inverse of `clocks`."""
    numbers = [len(ends), *(number for client in sorted(ends, reverse=True) for number in (client, ends[client]))]
    return b"".join(map(pack_number, numbers))


def difference(update: bytes, state: bytes) -> bytes:
    """Returns a document's items beyond a state vector, with all its deletions, as sent in sync step 2.

    Raises:
        CodecError: the update or the state vector is malformed.
    """
    known, whole = clocks(state), parse(update)
    runs = {
        client: [
            cut(client, block, max(block.start, known.get(client, 0)), block.end)
            for block in blocks
            if block.end > known.get(client, 0)
        ]
        for client, blocks in whole.runs.items()
    }
    return pack(Update({client: blocks for client, blocks in runs.items() if blocks}, whole.deleted))


def clocks(state: bytes) -> dict[int, int]:
    """Parses a state vector into a map from client to clock.

    Raises:
        CodecError: the state vector is malformed.
    """
    reader = ContentReader(state)
    known = {reader.number(CLIENT_MAX): reader.number(CLOCK_MAX) for _ in range(reader.number(len(state)))}
    if reader.at != len(state):
        raise CodecError(f"expected the end of a state vector, got {len(state) - reader.at} more bytes")
    return known


def _filled(client: int, known: list[Block], blocks: list[Block]) -> list[Block]:
    """Returns the `known` blocks of a client, with their gaps filled from `blocks`."""
    filled: list[Block] = []
    at = 0
    for block in blocks:
        start = block.start
        while start < block.end:
            while at < len(known) and known[at].end <= start:
                filled.append(known[at])
                at += 1
            end = min(block.end, known[at].start) if at < len(known) else block.end
            if start < end:
                filled.append(cut(client, block, start, end))
            start = end if end == block.end else known[at].end
    return filled + known[at:]


def joined_blocks(client: int, blocks: Iterable[Block]) -> list[Block]:
    """Returns a client's blocks, merging each block that continues the previous block into it."""
    runs: list[_Run] = []
    for block in blocks:
        if not runs or not runs[-1].joins(client, block):
            runs.append(_Run(block))
    return [run.block() for run in runs]


def _parts(client: int, block: Block, deleted: Sequence[Span]) -> Iterator[tuple[Block, bool]]:
    """Splits a block at the bounds of the deleted ranges, and yields each part with whether it is deleted."""
    start = block.start
    while start < block.end:
        at = bisect_right(deleted, (start, CLOCK_MAX + 1)) - 1
        is_deleted = at >= 0 and start < deleted[at][1]
        if is_deleted:
            end = min(block.end, deleted[at][1])
        else:
            end = min(block.end, deleted[at + 1][0]) if at + 1 < len(deleted) else block.end
        yield cut(client, block, start, end), is_deleted
        start = end


def _emptied(part: Block) -> Block:
    """Returns a block with its content removed and its kind set to `DELETED`."""
    return part._replace(kind=part.kind & ~0x1F | DELETED, content=b"")


class _Run:
    """Accumulates consecutive blocks into one block."""

    __slots__ = ("contents", "end", "first")

    def __init__(self, block: Block) -> None:
        self.first = block
        self.end = block.end
        self.contents = [block.content]

    def joins(self, client: int, block: Block) -> bool:
        """Appends a block if it directly continues this run, and returns whether it did."""
        kind = block.kind
        if kind != self.first.kind & 0x1F or kind not in SLICED or block.start != self.end:
            return False
        if kind != GC and (block.left != (client, self.end - 1) or block.right != self.first.right):
            return False
        self.end = block.end
        self.contents.append(block.content)
        return True

    def block(self) -> Block:
        """Returns the run as one block."""
        if len(self.contents) == 1:
            return self.first
        return self.first._replace(end=self.end, content=b"".join(self.contents))


class _Document:
    """Assembles a document by adding each item after its dependencies."""

    def __init__(self, deleted: dict[int, list[Span]]) -> None:
        self._deleted = deleted
        self._clocks: dict[int, int] = {}
        self._runs: dict[int, list[Block]] = {}
        # `_types` has the items that can be parents. `_gone` has the garbage-collected ranges of each client.
        self._types: set[Place] = set()
        self._gone: dict[int, list[Span]] = {}

    def take_in(self, chosen: dict[int, list[Block]]) -> None:
        """Adds each client's blocks, up to the first block with a dependency that is missing from all of them."""
        places = dict.fromkeys(chosen, 0)
        waiting: dict[int, list[tuple[int, int]]] = {}
        going = sorted(chosen)
        while going:
            client = going.pop()
            blocks, at = chosen[client], places[client]
            while at < len(blocks) and blocks[at].start == self._clocks.get(client, 0):
                missing = self._missing(blocks[at])
                if missing is not None:
                    heappush(waiting.setdefault(missing[0], []), (missing[1], client))
                    break
                self._add(client, blocks[at])
                at += 1
            places[client] = at
            others = waiting.get(client, [])
            while others and others[0][0] < self._clocks.get(client, 0):
                going.append(heappop(others)[1])

    def finish(self) -> Update:
        """Returns the assembled document as one update."""
        runs = {client: joined_blocks(client, blocks) for client, blocks in self._runs.items()}
        deleted = {}
        for client, end in self._clocks.items():
            spans = union((*self._deleted.get(client, ()), *self._gone.get(client, ())))
            known = [(first, min(last, end)) for first, last in spans if first < end]
            if known:
                deleted[client] = known
        return Update(runs, deleted)

    def _missing(self, block: Block) -> Place | None:
        for place in (block.left, block.right, block.item):
            if place is not None and self._clocks.get(place[0], 0) <= place[1]:
                return place
        return None

    def _add(self, client: int, block: Block) -> None:
        """Add a block, whose parts may be deleted or not."""
        for part, is_deleted in _parts(client, block, self._deleted.get(client, ())):
            self._add_part(client, part, is_deleted=is_deleted)
        self._clocks[client] = block.end

    def _add_part(self, client: int, part: Block, *, is_deleted: bool) -> None:
        if part.kind == GC or self._is_gone(part):
            self._gone.setdefault(client, []).append((part.start, part.end))
            part = Block(part.start, part.end, GC, None, None, b"", None, b"")
        elif is_deleted:
            part = _emptied(part)
        elif part.kind & 0x1F == TYPE:
            self._types.add((client, part.start))
        self._runs.setdefault(client, []).append(part)

    def _is_gone(self, part: Block) -> bool:
        """Returns whether a part's parent is not a live type, or one of its neighbours is garbage-collected."""
        if part.item is not None:
            return part.item not in self._types
        for place in (part.left, part.right):
            spans = self._gone.get(place[0]) if place is not None else None
            if spans and place is not None:
                at = bisect_right(spans, (place[1], CLOCK_MAX + 1)) - 1
                if at >= 0 and place[1] < spans[at][1]:
                    return True
        return False
