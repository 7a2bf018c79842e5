"""Passes commit completions from the store's thread to the engine's event loop.

A commit wakes the loop only if something waits for it. Other commits are picked up when the engine next runs. This
matters for pushes from peers: no caller waits for them, and waking the loop would add a tenth to their cost.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from crdtmesh.engine.ports import Counters


class Commits:
    """Tracks which commit groups (numbered batches of records that share one fsync) are on disk.

    Args:
        take: `Engine.persisted`. It is called on the loop on which this object was created.
        counters: counts the commits.
    """

    def __init__(self, take: Callable[[int, str | None], None], counters: Counters) -> None:
        self._loop = asyncio.get_running_loop()
        self._take = take
        self._is_awaited = True
        self._counters = counters
        self._on_disk = self._reported = 0

    def finished(self, seq: int, error: str | None) -> None:
        """The store's completion callback, called on the store's thread. An error always wakes the loop."""
        if error is None:
            self._counters.commits += 1
            # Write `_on_disk` before reading `_is_awaited`. The loop's thread does the reverse in `set_awaited`, so at
            # least one thread sees the other's write, and no wake-up is lost.
            self._on_disk = seq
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
