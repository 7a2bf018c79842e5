"""Gives commits to the store's thread, and passes their completions back to the engine's event loop.

A commit wakes the loop only if something waits for it. Other commits are picked up when the engine next runs. This
matters for pushes from peers: no caller waits for them, and waking the loop would add a tenth to their cost.

While the disk is fast, a loop that has nothing else to do blocks until a small commit has finished, which is cheaper
than being woken. The commit still runs in the store's thread. A disk that hangs therefore blocks the loop only once,
for `COMMIT_WAIT_S`: no further wait begins until a commit has been fast again.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from queue import Empty, SimpleQueue
from typing import Final

from crdtmesh.engine.ports import Counters
from crdtmesh.persistence.base import LogRecord, StoreWrite
from crdtmesh.replication.outputs import Persist

COMMIT_WAIT_S: Final = 0.005
"""The longest wait of a node's loop for a commit. The disk counts as fast if its last commit took less than half."""

SMALL_BYTES_MAX: Final = 1_024
"""The most log bytes of a small commit. A larger one usually means that more inputs are about to arrive."""


class Commits:
    """Tracks which commit groups (numbered batches of records that share one fsync) are on disk.

    Args:
        write: gives the store a commit group.
        take: receives a finished group's number and error. It is called on the loop on which this object was created.
        counters: counts the commits.
        wait_s: the longest wait for a commit; 0 for none.
    """

    def __init__(
        self,
        write: Callable[[int, Sequence[StoreWrite]], None],
        take: Callable[[int, str | None], None],
        counters: Counters,
        *,
        wait_s: float,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._take = take
        self._is_awaited = True
        self._counters = counters
        self._on_disk = self._reported = 0
        self._write = write
        self._wait_s = wait_s
        self._written = 0
        self._written_s = 0.0
        self._is_fast = False
        # The queue on which the loop blocks, while it does.
        self._waiter: SimpleQueue[int] | None = None

    def write(self, group: Persist, *, may_wait: bool) -> None:
        """Gives the store a commit group. With `may_wait`, its completion may be reported before this returns."""
        is_idle = self._on_disk == self._written
        self._written = group.seq
        self._written_s = time.monotonic()
        if not (may_wait and is_idle and self._is_fast and _is_small(group.records)):
            self._write(group.seq, group.records)
            return
        waiter: SimpleQueue[int] = SimpleQueue()
        self._waiter = waiter
        self._write(group.seq, group.records)
        with contextlib.suppress(Empty):
            waiter.get(timeout=self._wait_s)
        # As in `set_awaited`: either `finished` sees None and wakes the loop, or `_report` sees the commit.
        self._waiter = None
        self._report(group.seq, None)

    def finished(self, seq: int, error: str | None) -> None:
        """The store's completion callback, called on the store's thread. An error always wakes the loop."""
        if error is None:
            self._counters.commits += 1
            self._is_fast = time.monotonic() - self._written_s < self._wait_s / 2
            # Write `_on_disk` before reading `_is_awaited`. The loop's thread does the reverse in `set_awaited`, so at
            # least one thread sees the other's write, and no wake-up is lost.
            self._on_disk = seq
            if (waiter := self._waiter) is not None:
                waiter.put(seq)
                return
            if not self._is_awaited:
                return
        with contextlib.suppress(RuntimeError):  # the loop is closed, so nothing is waiting
            self._loop.call_soon_threadsafe(self._report, seq, error)

    def _report(self, seq: int, error: str | None) -> None:
        """Reports a finished or failed disk commit to the engine, unless the engine has already got it from `news`."""
        if error is not None:
            self._take(seq, error)
        elif news := self.news():
            self._take(news, None)

    def news(self) -> int:
        """Returns the sequence number of the latest finished disk commit, or 0 if that number was returned before."""
        on_disk = self._on_disk
        if on_disk <= self._reported:
            return 0
        self._reported = on_disk
        return on_disk

    def set_awaited(self, *, is_awaited: bool) -> bool:
        """Sets whether a finished commit must wake the loop.

        Returns True if a wake-up was just missed: `is_awaited` is True, and a finished commit has not been reported
        yet. The caller must then wake the engine itself.
        """
        self._is_awaited = is_awaited
        return is_awaited and self._on_disk > self._reported


def _is_small(records: Sequence[StoreWrite]) -> bool:
    size_bytes = 0
    for record in records:
        if not isinstance(record, LogRecord):
            return False
        size_bytes += len(record.data)
    return size_bytes <= SMALL_BYTES_MAX
