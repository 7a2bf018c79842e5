"""All indexes of a node: routes changes to them, builds them, and keeps them within their limits."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.maps.row import ROW_TYPE
from crdtmesh.engine.row_indexes.index import QueryShape, RowIndex
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.named_entries import PackedBatch

INDEXES_MAX: Final = 128
BYTES_MAX: Final = 256 * 1024 * 1024
"""Beyond these limits, the least recently used indexes are dropped. A row takes about 100 bytes in each."""

# An unused index is dropped when its marks need as much memory as itself, or when freeing more would stall the loop.
_MARK_BYTES: Final = 128
_MARKS_MIN: Final = 1_000
_MARKS_MAX: Final = 250_000

# `relieve` spares an index for this long after a request, because each further page would otherwise rebuild it.
_RECENT_S: Final = 2.0
# An index that was too large refuses its queries for this long, before the table is read again.
_REFUSED_S: Final = 60.0
_TRANSFER_POLL_S: Final = 0.005


class RowIndexes:
    """An index that a request is using is never dropped.

    Args:
        deliver: delivers the replica's pending events, among them those for `changed`.

    Attributes:
        is_dismissed: the node is stopping, so followers must go to another one.
    """

    def __init__(self, replica: Replica, deliver: Callable[[], object]) -> None:
        self.rows = replica.table_rows()
        self.is_dismissed = False
        self._replica, self._deliver = replica, deliver
        self._by_table: dict[tuple[str, str], list[RowIndex]] = {}
        self._by_shape: dict[QueryShape, RowIndex] = {}  # the oldest first
        self._refusing: set[RowIndex] = set()
        self._building, self._stepping = asyncio.Lock(), asyncio.Lock()

    @property
    def followers(self) -> int:
        """The number of requests that follow a result."""
        return sum(index.followers for index in self._by_shape.values())

    def sizes(self) -> dict[str, int]:
        """Returns the number and the size of the indexes, under the names that `status` shows."""
        return {"tables.indexes": len(self._by_shape), "tables.index_bytes": self._size_bytes()}

    @contextlib.contextmanager
    def using(self, shape: QueryShape, *, is_follower: bool) -> Iterator[RowIndex]:
        """Keeps the index of a shape for one request. It may be unbuilt."""
        index = self._by_shape.get(shape)
        if index is None:
            index = self._by_shape[shape] = RowIndex(shape, self.rows, lambda: self.pause(shape.system))
            self._by_table.setdefault((shape.system, shape.table), []).append(index)
        index.users += 1
        index.followers += is_follower
        try:
            yield index
        finally:
            index.followers -= is_follower
            self._release(index)

    async def until_built(self, index: RowIndex) -> None:
        """Builds an index that the caller is using. A build that has begun outlasts a cancellation."""
        if index.build is None:
            await self._building.acquire()  # one at a time, because an unfinished index has no size yet
            if index.build is None:
                index.users += 1
                index.build = asyncio.create_task(index.fill(BYTES_MAX))
                index.build.add_done_callback(lambda _: self._built(index))
            else:
                self._building.release()
        if not index.build.done():
            await asyncio.wait([index.build])
        index.build.result()

    def has_room_to_follow(self, index: RowIndex) -> bool:
        """Whether an index fits the limits beside the older ones that have followers."""
        count = size_bytes = 0
        for each in self._by_shape.values():
            if each.followers:
                count, size_bytes = count + 1, size_bytes + each.size_bytes
            if each is index:
                break
        return count <= INDEXES_MAX and size_bytes <= BYTES_MAX

    async def pause(self, system: str) -> None:
        """Ends a step, and returns when all of a system's changes are marked.

        All queries together take one step in each loop iteration, so their number does not lengthen it.
        """
        async with self._stepping:
            await asyncio.sleep(0)
        while self._replica.has_delayed_changes(system):  # noqa: ASYNC110 - no event reports the end of a transfer
            await asyncio.sleep(_TRANSFER_POLL_S)
        if self._replica.pending_events:
            self._deliver()

    def changed(self, key: EntryKey) -> None:
        """Marks a row that has changed."""
        if self._by_table and key.type_name == ROW_TYPE:
            table, is_row, name = key.key.partition(INSTANCE_SEPARATOR)
            for index in tuple(self._by_table.get((key.system, table), ())) if is_row else ():
                index.mark(name)
                if not index.users and len(index.marked) > min(
                    _MARKS_MIN + index.size_bytes // _MARK_BYTES, _MARKS_MAX
                ):
                    self._drop(index)

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows that an index may need."""
        return batch.all_if(batch.type_name == ROW_TYPE and any(system == batch.system for system, _ in self._by_table))

    def relieve(self) -> None:
        """Drops the indexes that no request has used recently."""
        for index in self._unused():
            if index.used_s <= asyncio.get_running_loop().time() - _RECENT_S:
                self._drop(index)

    def dismiss(self) -> None:
        """Ends the waits of all followers."""
        self.is_dismissed = True
        for index in self._by_shape.values():
            index.wake()

    def close(self) -> None:
        """Cancels the running build."""
        for index in self._by_shape.values():
            if index.build is not None:
                index.build.cancel()

    def _built(self, index: RowIndex) -> None:
        self._building.release()
        self._release(index)

    def _release(self, index: RowIndex) -> None:
        index.users -= 1
        loop = asyncio.get_running_loop()
        index.used_s = loop.time()
        if index.is_too_large and index not in self._refusing:
            self._refusing.add(index)
            loop.call_later(_REFUSED_S, self._forget, index)
        while len(self._by_shape) > INDEXES_MAX or self._size_bytes() > BYTES_MAX:
            if not (unused := self._unused()):
                break
            self._drop(min(unused, key=lambda each: each.used_s))

    def _forget(self, index: RowIndex) -> None:
        self._refusing.remove(index)
        if self._by_shape.get(index.shape) is index:
            self._drop(index)  # it is empty, so its users lose nothing

    def _unused(self) -> list[RowIndex]:
        return [index for index in self._by_shape.values() if not index.users]

    def _size_bytes(self) -> int:
        return sum(index.size_bytes for index in self._by_shape.values())

    def _drop(self, index: RowIndex) -> None:
        table = index.shape.system, index.shape.table
        del self._by_shape[index.shape]
        self._by_table[table].remove(index)
        if not self._by_table[table]:
            del self._by_table[table]
        index.close()
