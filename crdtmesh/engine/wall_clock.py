"""The engine's wall clock, which counts on from the disk's last time while the machine's clock is not set.

A machine without a battery starts in 1970 after a power cut, and stays there while it is offline. By that clock its
delayed calls would never become due, and its schedules would take their progress for a wrong clock's.
"""

from collections.abc import Callable
from typing import Final

SET_SINCE_MS: Final = 1_767_225_600_000
"""The start of 2026, which precedes this release. A clock that shows an earlier time is not set."""

_MS_NS: Final = 1_000_000


class WallClock:
    """Reads the machine's clock, or stands in for it.

    Args:
        machine_ms: returns the machine's wall-clock time.
        clock_ns: returns the monotonic time.
        stored_ms: returns the latest time on this node's disk. If that is not set either, the machine's time is used.
        on_lead: gets the milliseconds by which the result is ahead of the machine's clock, and 0 once that is set.
    """

    def __init__(
        self,
        machine_ms: Callable[[], int],
        clock_ns: Callable[[], int],
        *,
        stored_ms: Callable[[], int],
        on_lead: Callable[[int], None],
    ) -> None:
        self._machine_ms: Final = machine_ms
        self._clock_ns: Final = clock_ns
        self._stored_ms: Final = stored_ms
        self._on_lead: Final = on_lead
        # The counted time minus the monotonic time; None while the machine's time is used.
        self._offset_ms: int | None = None

    def now_ms(self) -> int:
        """Returns the time in Unix milliseconds."""
        machine_ms = self._machine_ms()
        if machine_ms >= SET_SINCE_MS:
            if self._offset_ms is not None:
                self._offset_ms = None
                self._on_lead(0)
            return machine_ms
        if self._offset_ms is None:
            if (stored_ms := self._stored_ms()) < SET_SINCE_MS:
                return machine_ms
            self._offset_ms = stored_ms - self._clock_ns() // _MS_NS
        counted_ms = self._offset_ms + self._clock_ns() // _MS_NS
        self._on_lead(counted_ms - machine_ms)
        return counted_ms
