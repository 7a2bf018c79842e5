"""Detects stalls of the event loop, caused by blocking code or by a machine that gives the process no CPU time."""

import asyncio
import logging
import time
from typing import Final

from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

PROBE_INTERVAL_S: Final = 0.25
# Peers suspect a node that is silent for about a second, so a stall of half that time is worth logging.
STALL_LOGGED_S: Final = 0.5


class StallWatch:
    """Measures how late a periodic timer on this loop fires.

    Attributes:
        worst_s: the longest stall so far, in seconds.
        count: the number of stalls of at least `STALL_LOGGED_S`.
    """

    def __init__(self) -> None:
        self.worst_s = 0.0
        self.count = 0
        self._loop = asyncio.get_running_loop()
        self._limit = logs.RateLimit(1.0)
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Begins to watch."""
        self._due_s = self._loop.time() + PROBE_INTERVAL_S
        self._cpu_s = time.process_time()
        self._timer = self._loop.call_at(self._due_s, self._probe)

    def stop(self) -> None:
        """Ends the watch."""
        if self._timer is not None:
            self._timer.cancel()

    def _probe(self) -> None:
        late_s = self._loop.time() - self._due_s
        self.worst_s = max(self.worst_s, late_s)
        if late_s >= STALL_LOGGED_S:
            self.count += 1
            if self._limit():
                # If the process used little CPU time, the machine caused the stall and not the node.
                used_s = time.process_time() - self._cpu_s
                logs.event(_LOG, logging.WARNING, "loop.stalled", stall_s=round(late_s, 2), cpu_s=round(used_s, 2))
        self.start()
