"""The memory limit of the node's process, and the monitor that evicts idle actors above it."""

import asyncio
import gc
import logging
from collections.abc import Callable
from typing import Final

from crdtmesh.common.operating_system import resident_bytes
from crdtmesh.observability import logs
from crdtmesh.observability.memory_limits import memory_bytes

_LOG: Final = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 1.0

# A full collection stops the node for as long as it takes, so it runs at most once a minute.
COLLECTIONS_PER_S: Final = 1 / 60

# The node's default share of the available memory. The rest is for the page cache, the actor host and other processes.
DEFAULT_SHARE: Final = 0.5


def default_bytes_max() -> int:
    """Returns `DEFAULT_SHARE` of the memory of the cgroup or the machine, or 0 if that is unknown."""
    return int(memory_bytes() * DEFAULT_SHARE)


class MemoryWatch:
    """Calls `relieve` once a second while the process uses more memory than its limit.

    Each time the limit is crossed, it first collects garbage, because libraries leave objects in reference cycles.

    Args:
        bytes_max: the limit; 0 for none.
        relieve: evicts some idle actors, and returns their number.
        used: returns the memory in use, in bytes.

    Attributes:
        count: the number of calls to `relieve`.
    """

    def __init__(self, bytes_max: int, relieve: Callable[[], int], *, used: Callable[[], int] = resident_bytes) -> None:
        self.count = 0
        self._bytes_max = bytes_max
        self._relieve = relieve
        self._used = used
        self._limit = logs.RateLimit(0.1)
        self._may_collect = logs.RateLimit(COLLECTIONS_PER_S)
        self._is_short = False
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Begins to watch."""
        if self._bytes_max > 0:
            self._timer = self._loop.call_later(CHECK_INTERVAL_S, self._probe)

    def stop(self) -> None:
        """Ends the watch."""
        if self._timer is not None:
            self._timer.cancel()

    def _probe(self) -> None:
        self.check()
        self.start()

    def check(self) -> None:
        """Compares the memory in use with the limit, once."""
        used = self._used()
        if used > self._bytes_max and not self._is_short and self._may_collect():
            gc.collect()
            used = self._used()
        self._is_short = used > self._bytes_max
        if not self._is_short:
            return
        self.count += 1
        relieved = self._relieve()
        if self._limit():
            logs.event(
                _LOG, logging.WARNING, "memory.short", used=used, memory_bytes_max=self._bytes_max, put_out=relieved
            )
