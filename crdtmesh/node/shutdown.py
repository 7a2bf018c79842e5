"""The grace period of a node's shutdown.

A shutdown has two stages that share one drain timeout. First the node starts no new jobs and waits for the running
jobs, and then does the same with durable calls and messages. It reports that it is not ready but still serves all
calls, because it cannot tell the calls of these handlers from those of other clients. Then it refuses new calls and
waits for those in flight.
"""

import asyncio
import time
from collections.abc import Coroutine
from typing import Any, Final

from crdtmesh.engine.engine import Engine

CALLS_TIMEOUT_S_MIN: Final = 1.0
"""Time for calls in flight if jobs used up the drain timeout. The node accepted those calls a moment earlier."""


class GracePeriod:
    """The time that running jobs and calls get when a node shuts down.

    Args:
        timeout_s: the drain timeout; it starts with the first wait.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._until_s: float | None = None
        self._is_cut = asyncio.Event()

    def cut(self) -> None:
        """Ends the current wait and all later waits at once."""
        self._is_cut.set()

    async def wait_for_jobs(self, engine: Engine) -> None:
        """Stops the engine from starting jobs, and waits for the running jobs."""
        await self._wait(engine.finish_jobs(), self._left_s())

    async def wait_for_calls(self, engine: Engine) -> bool:
        """Drains the engine. Returns False if calls were still in flight when the time was up."""
        left_s = self._left_s()
        return await self._wait(engine.drain(left_s), max(left_s, min(self._timeout_s, CALLS_TIMEOUT_S_MIN)))

    def _left_s(self) -> float:
        if self._until_s is None:
            self._until_s = time.monotonic() + self._timeout_s
        return max(0.0, self._until_s - time.monotonic())

    async def _wait(self, stage: Coroutine[Any, Any, None], timeout_s: float) -> bool:
        # The new task runs before this coroutine resumes, so a stage starts even if its timeout is zero.
        work, cut = asyncio.create_task(stage), asyncio.create_task(self._is_cut.wait())
        try:
            await asyncio.wait((work, cut), timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            work.cancel()
            cut.cancel()
            await asyncio.wait((work, cut))
        if work.cancelled():
            return False
        work.result()
        return True
