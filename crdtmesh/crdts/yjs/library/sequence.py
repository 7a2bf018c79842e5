"""One text in pycrdt (yrs, the YATA algorithm). `Text` uses the library only through this module.

The library receives an update's blocks and deletions only after all their dependencies have arrived. Its own buffer for
pending updates must not be used: the result depends on arrival order, and the time grows quadratically with the number
of pending updates, so a peer could stall a node with updates that can never be applied. This module indexes pending
blocks by the client and clock that they wait for, and an update costs O(its blocks · log of the pending blocks).

Indices here are code points, as in Python. The library uses UTF-8 bytes for indices and UTF-16 code units for clocks.
"""

from collections.abc import Iterable
from heapq import heappop, heappush
from typing import Any, Final

from pycrdt import Doc, Text

from crdtmesh.crdts.yjs.text_updates import Block, Update, pack, pack_number, parse
from crdtmesh.crdts.yjs.varint import read_varint

_ROOT: Final = "text"
"""The name of the text within the library's document, in every update."""


class Sequence:
    """A document of the library that holds one text.

    Args:
        client_id: the local writer's id, at most 53 bits. Two writers with one id diverge silently and permanently.
    """

    __slots__ = (
        "_clocks",
        "_deletions",
        "_doc",
        "_has_all",
        "_is_flushed",
        "_made",
        "_ready",
        "_shown",
        "_subscription",
        "_text",
        "_waited",
        "_waiting",
        "client_id",
    )

    def __init__(self, client_id: int) -> None:
        self.client_id: Final = client_id
        # Python's garbage collector may free the document in any thread.
        self._doc: Doc[Any] = Doc(client_id=client_id, allow_multithreading=True)
        self._text: Text = self._doc.get(_ROOT, type=Text)
        # Cached value of the text. Each edit needs it, and reading a large text from the library takes milliseconds.
        self._shown: str | None = None
        made: list[bytes] = []
        self._made = made
        # For each client, the clock up to which its blocks and all their dependencies have arrived.
        self._clocks: dict[int, int] = {}
        # Blocks that are ready and deletions that were received, but not yet passed to the library.
        self._ready: dict[int, list[Block]] = {}
        self._deletions: list[tuple[int, int, int]] = []
        self._is_flushed = True
        self._has_all = False
        # Pending blocks, by the client that they depend on. Each heap entry is (required clock, tie-breaker, the
        # blocks' own client, the blocks, index of the first pending block).
        self._waiting: dict[int, list[tuple[int, int, int, list[Block], int]]] = {}
        self._waited = 0
        # The observer must not refer to this object, or `__del__` would never run.
        self._subscription = self._doc.observe(lambda event: made.append(event.update))

    def __del__(self) -> None:
        """Removes the observer. It refers to the document from native code, a cycle that Python cannot collect."""
        self._doc.unobserve(self._subscription)

    def __str__(self) -> str:
        """Returns the text. An update is visible once all its dependencies have been applied."""
        self._flush_all()
        if self._shown is None:
            self._shown = str(self._text)
        return self._shown

    def apply(self, update: bytes) -> None:
        """Applies an update. Updates may arrive in any order and any number of times.

        Raises:
            CodecError: the bytes are not a valid text update. Nothing was changed.
        """
        runs, deleted = parse(update)
        self._is_flushed = False
        self._deletions += deleted
        self._take_in([(client, blocks, 0) for client, blocks in runs.items()])

    def _take_in(self, going: list[tuple[int, list[Block], int]]) -> None:
        """Processes each (client, blocks, first index), and then any pending blocks that this unblocks."""
        while going:
            client = going[-1][0]
            self._advance(*going.pop())
            waiting = self._waiting.get(client, [])
            while waiting and waiting[0][0] <= self._clocks.get(client, 0):
                going.append(heappop(waiting)[2:])

    def _advance(self, client: int, blocks: list[Block], first: int) -> None:
        """Marks a client's blocks as ready, starting at index `first`, until one has a missing dependency."""
        clocks = self._clocks
        ready = self._ready.setdefault(client, [])
        for at in range(first, len(blocks)):
            block = blocks[at]
            clock = clocks.get(client, 0)
            if block.end <= clock:
                continue
            missing = self._missing(client, block, clock)
            if missing is not None:
                of, until = missing
                self._waited += 1
                heappush(self._waiting.setdefault(of, []), (until, self._waited, client, blocks, at))
                return
            if ready and ready[-1].end != block.start:
                # The block overlaps an earlier one; in one update each must begin where the one before it ends.
                self._flush()
                ready = self._ready.setdefault(client, [])
            ready.append(block)
            clocks[client] = block.end

    def _missing(self, client: int, block: Block, clock: int) -> tuple[int, int] | None:
        """Returns a block's missing dependency as (client, required clock), or None if nothing is missing."""
        if block.start > clock:
            return client, block.start
        for of, needed in block.needs:
            if self._clocks.get(of, 0) <= needed:
                return of, needed + 1
        return None

    def _flush_all(self) -> None:
        if not self._is_flushed:
            self._flush()
            self._is_flushed = True

    def _flush(self) -> None:
        """Passes the ready blocks to the library, with the deletions that refer to blocks that have arrived."""
        deleted, visible = [], []
        for client, start, end in self._deletions:
            clock = self._clocks.get(client, 0)
            if start < clock:
                deleted.append((client, start, min(end, clock)))
            if end > clock:
                visible.append((client, max(start, clock), end))
        ready = {client: blocks for client, blocks in self._ready.items() if blocks}
        self._ready, self._deletions = {}, visible
        if ready or deleted:
            self._shown = None
            self._doc.apply_update(pack(ready, deleted))
            self._made.clear()

    def has_all(self, updates: Iterable[bytes]) -> bool:
        """Returns whether none of this writer's own updates is pending, so that it can safely make another edit.

        A pending update has used some of the writer's clocks, but the library does not have it. A new edit would reuse
        those clocks, and replicas would silently diverge.
        """
        if not self._has_all:
            written = self._clocks.get(self.client_id, 0)
            starts = (start for client, start in map(self.begins, updates) if client == self.client_id)
            # A True result stays valid, because later local edits continue from these updates.
            self._has_all = all(start < written for start in starts)
        return self._has_all

    @staticmethod
    def begins(update: bytes) -> tuple[int, int]:
        """Returns the client and first clock of a single-writer update, or (0, 0) if the update only deletes."""
        clients, _, client, start = (*_numbers(update, 4), 0, 0, 0)[:4]
        return (client, start) if clients else (0, 0)

    def insert(self, index: int, text: str) -> bytes:
        """Insert before a code point, and return the update."""
        before = str(self)
        self._text.insert(_bytes_before(before, index), text)
        self._shown = before[:index] + text + before[index:]
        self._clocks[self.client_id] = self._clocks.get(self.client_id, 0) + len(text.encode("utf-16-le")) // 2
        self._take_in([(self.client_id, [], 0)])
        return self._take()

    def delete(self, index: int, count: int) -> bytes:
        """Delete code points, and return the update."""
        text = str(self)
        start, stop = _bytes_before(text, index), _bytes_before(text, index + count)
        del self._text[start:stop]
        self._shown = text[:index] + text[index + count :]
        return self._take()

    @property
    def own_clock(self) -> int:
        """The clock of this writer's next character."""
        return self._clocks.get(self.client_id, 0)

    def deleted_count(self) -> int:
        """Returns about how many characters have been deleted. The number never falls."""
        return sum(self._clocks.values()) - len(str(self))

    def own_history(self, start: int = 0) -> bytes:
        """Returns one update with this writer's insertions from a clock on, and the deletions of all writers."""
        self._flush_all()
        return self._doc.get_update(_vector(self._clocks | {self.client_id: start}))

    def own_blocks(self) -> Update:
        """Like `own_history`, but parsed, and also with the deletions of characters that have not arrived."""
        history = self.own_history()
        runs, deleted = parse(history, len(history))
        return Update(runs, deleted + self._deletions)

    def _take(self) -> bytes:
        [update] = self._made
        self._made.clear()
        return update


def _bytes_before(text: str, index: int) -> int:
    return index if text.isascii() else len(text[:index].encode())


def _numbers(data: bytes, count: int) -> list[int]:
    """Returns the first `count` numbers of an encoded value, or all if it has fewer."""
    numbers: list[int] = []
    at = 0
    while len(numbers) < count and at < len(data):
        number, at = read_varint(data, at, 64, "a value of the Yjs library")
        numbers.append(number)
    return numbers


def _vector(clocks: dict[int, int]) -> bytes:
    """Encodes a map from client to clock as a Yjs state vector."""
    return b"".join(map(pack_number, (len(clocks), *(each for pair in clocks.items() for each in pair))))
