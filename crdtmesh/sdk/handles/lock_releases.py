"""The lock releases of one client, which share one timeout.

Thousands of releases that begin together take longer than any fixed timeout that a program's exit could tolerate. So
the timeout counts from the client's latest successful write to any lock, and only a cluster that answers none of them
reaches it. Acquisitions and renewals count too, because a release may be queued behind thousands of them. For the
same reason, so do the client's other unary calls, if they began before that write or before the releases.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.backlog import Backlog

_SILENCE_S: Final = 2.0

# Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
_IN_FLIGHT_MAX: Final = 128

# A failed release is retried if another write has succeeded meanwhile. The limit is for a lock whose own node is gone.
_ATTEMPTS_MAX: Final = 3


class LockReleases:
    """Runs releases in their order, a limited number at a time."""

    def __init__(self, backlog: Backlog | None = None) -> None:
        self._backlog = backlog or Backlog()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._slots = asyncio.Semaphore(_IN_FLIGHT_MAX)
        self._succeeded_s = -math.inf
        self._pending = 0

    async def run(self, release: Callable[[], Awaitable[object]]) -> str | None:
        """Runs an idempotent release. Returns why it was abandoned, or None if it has succeeded."""
        loop = asyncio.get_running_loop()
        if loop is not self._loop:  # a client can outlive an event loop, but a semaphore cannot
            self._loop = loop
            self._slots = asyncio.Semaphore(_IN_FLIGHT_MAX)
            self._succeeded_s = -math.inf
        began_s = loop.time()
        if not self._pending:  # otherwise each new release would let local reads prolong the earlier ones
            self._backlog.mark_s = began_s
        self._pending += 1
        try:
            return await self._retry(release, began_s)
        finally:
            self._pending -= 1

    async def _retry(self, release: Callable[[], Awaitable[object]], began_s: float) -> str | None:
        reason = "nobody answered in time"
        async with self._slots:
            for _ in range(_ATTEMPTS_MAX):
                progress_s = self._progress_s()
                if self._time_left_s(began_s) <= 0:
                    break
                try:
                    await self._attempt(release, began_s)
                except (CallError, TimeoutError) as error:
                    reason = str(error) or reason
                    if self._progress_s() == progress_s:
                        break
                else:
                    self.record_success()
                    return None
        return reason

    def record_success(self) -> None:
        """Records that a majority has answered a write to one of the client's locks."""
        self._succeeded_s = self._backlog.mark_s = asyncio.get_running_loop().time()

    def _progress_s(self) -> float:
        return max(self._succeeded_s, self._backlog.answered_s)

    def _time_left_s(self, began_s: float) -> float:
        return max(began_s, self._progress_s()) + _SILENCE_S - asyncio.get_running_loop().time()

    async def _attempt(self, release: Callable[[], Awaitable[object]], began_s: float) -> None:
        """Waits while other writes succeed, because a retry would queue behind all of the client's requests again."""
        attempt = asyncio.ensure_future(release())
        try:
            while not attempt.done() and (left_s := self._time_left_s(began_s)) > 0:
                await asyncio.wait([attempt], timeout=left_s)
        finally:
            if attempt.cancel():
                await asyncio.wait([attempt])
            error = TimeoutError() if attempt.cancelled() else attempt.exception()  # unread, asyncio would log it
        if error is not None:
            raise error


async def run_to_end(cleanup: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Runs an idempotent cleanup that has its own timeout, and defers the caller's cancellations until it has ended.

    With `asyncio.shield`, the caller would continue at once, and might end the program before the cleanup.
    """
    loop = asyncio.get_running_loop()
    cancellation: asyncio.CancelledError | None = None
    for _ in range(2):  # when `asyncio.run` ends, it cancels every task once, and then waits for the caller
        task = loop.create_task(cleanup())
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError as error:
                cancellation = error
        if not task.cancelled():
            break
    try:
        task.result()
    finally:
        if cancellation is not None:
            raise cancellation
