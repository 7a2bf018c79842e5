"""Buffers the items of a Yjs document until their dependencies arrive, and only then releases them.

A Yjs library's own buffer gives a result that depends on arrival order, and each update takes time proportional to all
pending updates. Updates that can never be applied would stall every editor. This module indexes pending items by their
missing dependency, so an update costs O(its blocks · log of the pending items).
"""

from collections.abc import Iterable, Mapping
from heapq import heappop, heappush

from crdtmesh.crdts.yjs.yjs_coverage import outside, put
from crdtmesh.crdts.yjs.yjs_reader import DELETED, TYPE
from crdtmesh.crdts.yjs.yjs_updates import GC, Block, Place, Span, Update, cut, parse

_Waiting = tuple[int, int, int, list[Block], int]
"""A heap entry: (required clock, tie-breaker, the blocks' client, the blocks, index of the first pending one)."""


class Waiting:
    """A buffer in front of an open document, which receives only what `take` returns."""

    __slots__ = ("_blocks", "_clocks", "_count", "_deleted", "_emptied", "_gone", "_types")

    def __init__(self) -> None:
        # `_clocks` has the clock up to which each client's items were released. `_blocks` has the pending blocks, by
        # the client that they depend on.
        self._clocks: dict[int, int] = {}
        self._blocks: dict[int, list[_Waiting]] = {}
        # `_deleted` has the pending deletions, whose items are missing. `_gone` has the released deletions.
        self._deleted: dict[int, list[Span]] = {}
        self._gone: dict[int, list[Span]] = {}
        self._count = 0
        # Possible parents: `_types` has the type items, and `_emptied` the deleted items, which may have been types.
        self._types: set[Place] = set()
        self._emptied: dict[int, list[Span]] = {}

    def take(self, update: Update) -> Update | None:
        """Adds an update, and returns the new changes that can now be applied, or None if there are none.

        The result includes the pending changes that this update unblocks.
        """
        ready: dict[int, list[Block]] = {}
        work = [(client, blocks, 0) for client, blocks in update.runs.items()]
        while work:
            client, blocks, at = work.pop()
            self._release(client, blocks, at, ready)
            waiting = self._blocks.get(client, [])
            while waiting and waiting[0][0] <= self._clocks.get(client, 0):
                _, _, other, pending, first = heappop(waiting)
                work.append((other, pending, first))
        deleted = self._known(update.deleted, ready) if update.deleted or self._deleted else {}
        return Update(ready, deleted) if ready or deleted else None

    def has(self, data: bytes) -> bool:
        """Returns whether all items and deletions of an update were already released.

        Raises:
            CodecError: the update is malformed.
        """
        update = parse(data)
        return all(blocks[-1].end <= self._clocks.get(client, 0) for client, blocks in update.runs.items()) and not any(
            outside(self._gone.get(client, ()), start, end)
            for client, spans in update.deleted.items()
            for start, end in spans
        )

    def _release(self, client: int, blocks: list[Block], first: int, ready: dict[int, list[Block]]) -> None:
        """Moves a client's blocks to `ready`, starting at index `first`, until one has a missing dependency."""
        for at in range(first, len(blocks)):
            block, clock = blocks[at], self._clocks.get(client, 0)
            if block.end <= clock:
                continue
            missing = self._missing(client, block, clock)
            if missing is not None:
                self._count += 1
                heappush(self._blocks.setdefault(missing[0], []), (missing[1], self._count, client, blocks, at))
                return
            part = cut(client, block, max(block.start, clock), block.end)
            if part.item is not None and not self._can_be_parent(part.item):
                part = Block(part.start, part.end, GC, None, None, b"", None, b"")
            if part.kind & 0x1F == TYPE:
                self._types.add((client, part.start))
            elif part.kind & 0x1F in {GC, DELETED}:
                put(self._emptied.setdefault(client, []), part.start, part.end)
            ready.setdefault(client, []).append(part)
            self._clocks[client] = block.end

    def _can_be_parent(self, place: Place) -> bool:
        """Returns whether the item at `place` can be a parent. An editor fails if a parent is a string or number."""
        return place in self._types or not outside(self._emptied.get(place[0], ()), place[1], place[1] + 1)

    def _missing(self, client: int, block: Block, clock: int) -> Place | None:
        """Returns a block's missing dependency as (client, required clock), or None if nothing is missing."""
        if block.start > clock:
            return client, block.start
        for place in (block.left, block.right, block.item):
            if place is not None and self._clocks.get(place[0], 0) <= place[1]:
                return place[0], place[1] + 1
        return None

    def _known(self, deleted: Mapping[int, Iterable[Span]], grown: Iterable[int]) -> dict[int, list[Span]]:
        """Returns the deletions whose items have arrived and that were not returned before. The others stay pending."""
        known: dict[int, list[Span]] = {}
        for client in {**deleted, **dict.fromkeys(grown)}:
            spans = self._deleted.pop(client, [])
            for start, end in deleted.get(client, ()):
                put(spans, start, end)
            clock = self._clocks.get(client, 0)
            remaining = [(max(start, clock), end) for start, end in spans if end > clock]
            if remaining:
                self._deleted[client] = remaining
            gone = self._gone.get(client, [])
            news = [part for start, end in spans if start < clock for part in outside(gone, start, min(end, clock))]
            if news:
                known[client] = news
                self._gone[client] = gone
                for start, end in news:
                    put(gone, start, end)
        return known
