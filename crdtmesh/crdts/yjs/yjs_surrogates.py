"""Splits the surrogate pairs that an edit falls inside, before pycrdt would have to.

A character such as an emoji has two clocks, and a JavaScript editor may insert between them or delete one. Yjs then
turns both halves into U+FFFD. pycrdt keeps the character whole, which shifts the clocks of the text after it, so that
later edits hit the wrong characters. It reads the same document correctly if the block arrives in two parts.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from crdtmesh.crdts.yjs.yjs_reader import STRING
from crdtmesh.crdts.yjs.yjs_updates import IS_KEYED, Block, Place, Update, cut, pack, parse

_PAIR: Final = re.compile("[\U00010000-\U0010ffff]")
_PAIR_IN_UTF8: Final = re.compile(rb"[\xf0-\xf4][\x80-\xbf]{3}")


def _may_have_pairs(update: bytes) -> bool:
    """Returns False if an update has no surrogate pair. It is much faster than parsing."""
    return _PAIR_IN_UTF8.search(update) is not None


class SurrogatePairs:
    """The pairs of one document. Each is identified by the client and clock of its second half."""

    __slots__ = ("_broken", "_early", "_pairs")

    def __init__(self) -> None:
        self._pairs: set[Place] = set()
        self._broken: set[Place] = set()
        self._early: set[Place] = set()

    def record(self, updates: Sequence[bytes], *, may_be_early: bool = False) -> bool:
        """Records the pairs and the edits of valid updates. With `may_be_early`, an edit may precede its text.

        Returns True if an edit breaks a pair of an earlier call. The document must then be loaded again.
        """
        if not (may_be_early or self._pairs or any(map(_may_have_pairs, updates))):
            return False
        parsed = [parse(update) for update in updates]
        edges = {edge for update in parsed for edge in _edges(update)} - self._broken
        needs_reload = not edges.isdisjoint(self._pairs)
        pairs = {pair for update in parsed for pair in _pairs_in(update)}
        self._pairs |= pairs
        self._broken |= (edges & self._pairs) | (pairs & self._early)
        if may_be_early:
            self._early |= edges
        return needs_reload

    def newly_broken(self, update: Update) -> list[Place]:
        """Records an update whose dependencies are all known, and returns the pairs that it is the first to break."""
        self._pairs.update(_pairs_in(update))
        broken = sorted(self._pairs.intersection(_edges(update))) if self._pairs else []
        self._pairs.difference_update(broken)
        return broken

    def forget_early_edits(self) -> None:
        """Frees the memory of the edits that were recorded with `may_be_early`."""
        self._early.clear()

    def split(self, data: bytes) -> bytes:
        """Returns an update whose blocks are cut inside each broken pair."""
        if not (self._broken and _may_have_pairs(data)):
            return data
        update = parse(data)
        runs: dict[int, list[Block]] = {}
        for client, blocks in update.runs.items():
            runs[client] = []
            for block in blocks:
                clocks = [clock for clock in _second_halves(block) if (client, clock) in self._broken]
                runs[client] += cut_at(client, block, clocks)
        return pack(Update(runs, update.deleted))


def _edges(update: Update) -> Iterator[Place]:
    """Yields the items before which an update splits a block."""
    for blocks in update.runs.values():
        for block in blocks:
            if block.left is not None:
                client, clock = block.left
                yield client, clock + 1
            if block.right is not None:
                yield block.right
    for client, spans in update.deleted.items():
        for start, end in spans:
            yield client, start
            yield client, end


def _pairs_in(update: Update) -> Iterator[Place]:
    for client, blocks in update.runs.items():
        for block in blocks:
            for clock in _second_halves(block):
                yield client, clock


def _second_halves(block: Block) -> list[int]:
    if block.kind & ~IS_KEYED != STRING or block.content.isascii():
        return []
    pairs = _PAIR.finditer(block.content.decode())
    return [block.start + pair.start() + count for count, pair in enumerate(pairs, 1)]


def cut_at(client: int, block: Block, clocks: list[int]) -> list[Block]:
    """Cuts a block at sorted clocks. It begins in the middle, because each `cut` reads its whole block."""
    if not clocks:
        return [block]
    middle = len(clocks) // 2
    before = cut(client, block, block.start, clocks[middle])
    after = cut(client, block, clocks[middle], block.end)
    return cut_at(client, before, clocks[:middle]) + cut_at(client, after, clocks[middle + 1 :])
