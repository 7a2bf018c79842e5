"""The lock releases of one client, which share one timeout.

Thousands of releases that begin together take longer than any fixed timeout that a program's exit could tolerate. So
the timeout counts from the client's latest successful release, and only a cluster that answers none of them reaches it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Final

from crdtmesh.sdk.errors import CallError

_SILENCE_S: Final = 2.0

# Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
_IN_FLIGHT_MAX: Final = 128

# A failed release is retried if another one has succeeded meanwhile. The limit is for a lock whose own node is gone.
_ATTEMPTS_MAX: Final = 3


class LockReleases:
    """Runs releases in their order, a limited number at a time."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._slots = asyncio.Semaphore(_IN_FLIGHT_MAX)
        self._succeeded_s = -math.inf

    async def run(self, release: Callable[[], Awaitable[object]]) -> str | None:
        """Runs an idempotent release. Returns why it was abandoned, or None if it has succeeded."""
        loop = asyncio.get_running_loop()
        if loop is not self._loop:  # a client can outlive an event loop, but a semaphore cannot
            self._loop = loop
            self._slots = asyncio.Semaphore(_IN_FLIGHT_MAX)
            self._succeeded_s = -math.inf
        began_s = loop.time()
        reason = "nobody answered in time"
        async with self._slots:
            for _ in range(_ATTEMPTS_MAX):
                succeeded_s = self._succeeded_s
                deadline_s = max(began_s, succeeded_s) + _SILENCE_S
                if deadline_s <= loop.time():
                    break
                try:
                    async with asyncio.timeout_at(deadline_s):
                        await release()
                except (CallError, TimeoutError) as error:
                    reason = str(error) or reason
                    if self._succeeded_s == succeeded_s:
                        break
                else:
                    self._succeeded_s = loop.time()
                    return None
        return reason
