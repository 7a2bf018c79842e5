"""Coalesces and rate-limits a node's announcements of its actors and topics.

An announcement lists all of them, and every node reads it whole. One for each client that connects or leaves would take
quadratic time. The pause between announcements therefore grows with the number of clients.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from crdtmesh.engine.sinks import Sinks

UNPACED_MAX: Final = 64
"""The most hosts and subscribers with which a node announces each change at once, which takes a few milliseconds."""

# The pause for each host and each subscriber: five to ten times what it adds to the cost of an announcement.
_HOST_NS: Final = 1_000_000
_SUBSCRIBER_NS: Final = 100_000

# A longer pause would noticeably delay a deployment, because the changes of actor hosts wait too.
_PAUSE_NS_MAX: Final = 500_000_000


class AnnouncementPacer:
    """Decides when to announce changes. The first change after a quiet period is announced at once."""

    def __init__(self, sinks: Sinks, clock_ns: Callable[[], int], announce: Callable[[], None]) -> None:
        self._sinks = sinks
        self._clock_ns = clock_ns
        self._announce = announce
        self._earliest_ns = 0
        self._is_current = asyncio.Event()
        self._is_current.set()

    def changed(self) -> None:
        """Records that the last announcement is outdated."""
        self._is_current.clear()

    def next_ns(self) -> int | None:
        """Returns when to call `tick`; None if no change waits."""
        return None if self._is_current.is_set() else self._earliest_ns

    def tick(self) -> None:
        """Announces the waiting changes if the pause is over."""
        if not self._is_current.is_set() and self._earliest_ns <= self._clock_ns():
            self._is_current.set()
            self._announce()
            self._earliest_ns = self._clock_ns() + self._pause_ns()

    async def announced(self) -> None:
        """Waits until the changes recorded so far have been announced."""
        await self._is_current.wait()

    def _pause_ns(self) -> int:
        hosts, subscribers = len(self._sinks.hosts), len(self._sinks.subscribers)
        if hosts + subscribers <= UNPACED_MAX:
            return 0
        return min(hosts * _HOST_NS + subscribers * _SUBSCRIBER_NS, _PAUSE_NS_MAX)
