"""Notices that a node has slept: its machine was suspended, or its process was stopped.

The monotonic clock stands still during a suspend, so a lease would outlast it. The *uptime* clock does not, and unlike
the wall clock it is never corrected. A periodic check tells a stopped process from an idle one.

In a paused virtual machine both clocks stand still, and only the wall clock is set afterwards. That cannot be told from
a clock that is set wrong, so the step counts as a sleep, but its length is not believed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

STOPPED_NS_MIN: Final = 10_000_000_000
"""A process that has not run for this long has slept. An overloaded machine causes shorter stalls."""

# A shorter suspend moves no work to other nodes.
_SUSPENDED_NS_MIN: Final = 1_000_000_000

_CHECK_S: Final = 1.0


class SleepWatch:
    """Calls `on_wake` after each sleep, with the nanoseconds for which the monotonic clock is known to have stood."""

    def __init__(
        self,
        *,
        clock_ns: Callable[[], int],
        uptime_ns: Callable[[], int],
        wall_ms: Callable[[], int],
        on_wake: Callable[[int], None],
    ) -> None:
        self._clock_ns: Final = clock_ns
        self._uptime_ns: Final = uptime_ns
        self._wall_ms: Final = wall_ms
        self._on_wake: Final = on_wake
        self._checked_ns = uptime_ns()
        self._checked_wall_ms = wall_ms()
        self._lead_ns = self._checked_ns - clock_ns()
        self._timer = asyncio.get_running_loop().call_later(_CHECK_S, self._tick)

    def check(self) -> None:
        """Reports a sleep since the last check. Call it before any work, because an input may precede the timer."""
        uptime_ns = self._uptime_ns()
        gap_ns = uptime_ns - self._checked_ns
        self._checked_ns = uptime_ns
        wall_ms = self._wall_ms()
        has_stopped = max(gap_ns, (wall_ms - self._checked_wall_ms) * 1_000_000) >= STOPPED_NS_MIN
        self._checked_wall_ms = wall_ms
        if gap_ns < _SUSPENDED_NS_MIN and not has_stopped:
            return
        # The monotonic clock is read second, so that a stall between the two readings cannot look like a suspend.
        suspended_ns = max(0, uptime_ns - self._clock_ns() - self._lead_ns)
        self._lead_ns += suspended_ns
        if suspended_ns >= _SUSPENDED_NS_MIN or has_stopped:
            self._on_wake(suspended_ns)

    def close(self) -> None:
        """Ends the periodic check."""
        self._timer.cancel()

    def _tick(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_CHECK_S, self._tick)
        self.check()
