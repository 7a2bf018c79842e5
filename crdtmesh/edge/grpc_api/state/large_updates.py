"""The queue of clients' large updates for the node's worker thread, bounded by time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.model.queue_times import Pace, Shedder, refusal_message

_MS_NS: Final = 1_000_000


class LargeUpdates:
    """Precomputes large updates one at a time, and refuses those that would wait too long."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._lock = asyncio.Lock()
        self._count = 0
        self._ended_ns = 0
        self._pace = Pace()
        self._shedder = Shedder(engine.runtime.queue_stats)

    @property
    def is_refusing(self) -> bool:
        """Whether an update was refused in the last second."""
        return self._shedder.is_overloaded(_now_ns())

    def admit(self, timeout_ms: int) -> None:
        """Checks that one more update can end in time. It is cheap, so call it before a large request is decoded.

        Raises:
            Failed: the update would miss its timeout.
        """
        if self._count:
            self._check(timeout_ms, _now_ns(), self._count + 1)

    async def precompute(self, update: Update) -> None:
        """Waits until the worker thread has computed an update.

        Raises:
            Failed: the update would miss its timeout. Nothing was changed.
        """
        async with self.slot(update.timeout_ms):
            await self._engine.requests.precompute(update)

    @asynccontextmanager
    async def slot(self, timeout_ms: int) -> AsyncIterator[None]:
        """Waits for the earlier updates, and holds the later ones back while the block decodes and computes one.

        Raises:
            Failed: the update would miss its timeout. The block has not run.
        """
        self.admit(timeout_ms)
        arrived_ns, has_to_wait = _now_ns(), self._count > 0
        if not has_to_wait and not self.is_refusing:
            self._pace = Pace()  # the next backlog may consist of other updates
        self._count += 1
        try:
            async with self._lock:
                if has_to_wait:
                    self._shedder.record_delay(_now_ns() - arrived_ns, _now_ns())
                    self._check(timeout_ms, arrived_ns, 1)
                # The time between two updates counts too, because the loop applies the earlier one then.
                began_ns = max(arrived_ns, self._ended_ns)
                yield
                self._ended_ns = _now_ns()
                self._pace.record(1, self._ended_ns - began_ns)
        finally:
            self._count -= 1

    def _check(self, timeout_ms: int, arrived_ns: int, position: int) -> None:
        now_ns, timeout_ns = _now_ns(), timeout_ms * _MS_NS
        wait_ns, left_ns = position * self._pace.item_ns, arrived_ns + timeout_ns - now_ns
        if timeout_ns and self._shedder.is_too_late(wait_ns, left_ns=left_ns, timeout_ns=timeout_ns, now_ns=now_ns):
            message = refusal_message("the thread for large updates", wait_ns, left_ns)
            self._shedder.record_refusals(1, message, now_ns)
            raise Failed(ErrorCode.MAILBOX_FULL, message)


def _now_ns() -> int:
    return int(asyncio.get_running_loop().time() * 1e9)
