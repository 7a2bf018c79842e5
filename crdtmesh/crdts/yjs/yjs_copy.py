"""A node's copy of an open Yjs document, which answers editors with the bytes that were written.

It uses no Yjs library, because a library decodes values and encodes them again. That changes some of them, such as a
BigInt or the order of an object's keys, and fails for others.
"""

from typing import Final

from crdtmesh.crdts.yjs.yjs_merging import clocks, pack_clocks
from crdtmesh.crdts.yjs.yjs_portable import has_half_pair
from crdtmesh.crdts.yjs.yjs_segments import ClientItems, Segment, pack_deletions, pack_segments
from crdtmesh.crdts.yjs.yjs_surrogates import SurrogatePairs
from crdtmesh.crdts.yjs.yjs_updates import Update, pack, parse
from crdtmesh.crdts.yjs.yjs_waiting import Waiting

_UNSETTLED_MAX: Final = 32
"""Changes are encoded at the next read or when there are this many. A typed word then costs as much as one letter."""

_ONE_BLOCK: Final = b"\x01\x01"
"""The first two bytes of an update that has exactly one block."""

_NO_DELETIONS: Final = b"\x00"


class Document:
    """A Yjs document that accepts updates in any order and any number of times.

    Args:
        keeps_deleted: whether the document retains deleted content.
    """

    __slots__ = ("_clients", "_keeps_deleted", "_pairs", "_unsettled", "_unsettled_count", "_waiting")

    def __init__(self, *, keeps_deleted: bool = False) -> None:
        self._keeps_deleted = keeps_deleted
        self._waiting = Waiting()
        self._pairs = SurrogatePairs()
        self._clients: dict[int, ClientItems] = {}
        self._unsettled: set[int] = set()
        self._unsettled_count = 0

    def apply(self, data: bytes) -> bytes | None:
        """Applies an update. Returns the newly applied changes as an update, or None if there are none."""
        update = parse(data)
        ready = self._take(update)
        if ready is None:
            return None
        return data if data.startswith(_ONE_BLOCK) and ready == update else pack(ready)

    def load(self, data: bytes) -> None:
        """Like `apply`, but saves the time for encoding the result."""
        self._take(parse(data))

    def has(self, update: bytes) -> bool:
        """Returns whether the document already contains everything in an update.

        Raises:
            CodecError: the update is malformed.
        """
        return self._waiting.has(update)

    def state_vector(self) -> bytes:
        """Returns the Yjs state vector: the next expected clock of each client."""
        self._settle()
        return pack_clocks({client: items.segments[-1].end for client, items in self._clients.items()})

    def missing(self, state_vector: bytes) -> bytes:
        """Returns the items that a document with this state vector lacks, and all deletions, as one update.

        Raises:
            CodecError: the state vector is malformed.
        """
        return pack_segments(self._after(state_vector)) + pack_deletions(self._clients)

    def missing_in_parts(self, state_vector: bytes, size_bytes: int) -> list[bytes]:
        """Like `missing`, as updates of about `size_bytes`. A single value is not split, nor are the deletions.

        Yjs re-encodes an item that has to wait for a later part, which replaces half of an emoji in an embed or a
        format. A document that has one is therefore not split.
        """
        parts: list[dict[int, list[Segment]]] = [{}]
        size = 0
        for client, segments in self._after(state_vector).items():
            for segment in segments:
                if size >= size_bytes:
                    parts.append({})
                    size = 0
                parts[-1].setdefault(client, []).append(segment)
                size += len(segment.blocks)
        last = pack_segments(parts.pop()) + pack_deletions(self._clients)
        updates = [*[pack_segments(part) + _NO_DELETIONS for part in parts], last]
        return [self.missing(state_vector)] if parts and any(map(has_half_pair, updates)) else updates

    def _after(self, state_vector: bytes) -> dict[int, list[Segment]]:
        known = clocks(state_vector)
        self._settle()
        runs = {client: items.after(known.get(client, 0)) for client, items in self._clients.items()}
        return {client: segments for client, segments in runs.items() if segments}

    def _take(self, update: Update) -> Update | None:
        ready = self._waiting.take(update)
        if ready is None:
            return None
        for client, blocks in ready.runs.items():
            self._changing(client, len(blocks)).add(blocks)
        for client, spans in ready.deleted.items():
            self._changing(client, len(spans)).delete(spans)
        # Editors that use pycrdt would keep such a pair whole, and then misplace later edits.
        for client, clock in self._pairs.newly_broken(ready):
            self._changing(client, 1).break_pair(clock)
        if self._unsettled_count >= _UNSETTLED_MAX:
            self._settle()
        return ready

    def _changing(self, client: int, count: int) -> ClientItems:
        """Returns a client's items, and records that they are about to get this many changes."""
        items = self._clients.get(client)
        if items is None:
            items = self._clients[client] = ClientItems(client, keeps_deleted=self._keeps_deleted)
        self._unsettled.add(client)
        self._unsettled_count += count
        return items

    def _settle(self) -> None:
        for client in self._unsettled:
            self._clients[client].settle()
        self._unsettled.clear()
        self._unsettled_count = 0
