"""Validates the SDK's durations and times, and converts them to their wire format."""

import asyncio
import math
from datetime import datetime
from typing import Final

from crdtmesh.common.durations import Duration, seconds

TIMEOUT_S_MAX: Final = 4_000_000.0  # 46 days; the wire has 32 bits for the milliseconds

DELAY_S_MAX: Final = 366 * 24 * 3_600.0
"""The longest delay: a year.

Delays and Unix times share one field on the wire, where values below 10^11 ms (3 years) are delays.
"""

_TIME_MS_MIN: Final = 10**11
"""The earliest Unix time on the wire. A node reads a smaller value as a delay, and 0 or less as "not durable"."""


def deadline_in(timeout: Duration, loop: asyncio.AbstractEventLoop | None = None) -> float:
    """Converts a timeout to a deadline on the event loop's clock.

    Args:
        timeout: from now.
        loop: the client's loop, because a blocking client begins a call outside it.

    Raises:
        TypeError, ValueError: the timeout is no duration.
    """
    loop = loop if loop is not None and loop.is_running() else asyncio.get_running_loop()
    return loop.time() + min(TIMEOUT_S_MAX, timeout if type(timeout) is float else seconds("timeout", timeout))


def scheduled_ms(at: datetime | None, delay: Duration | None) -> int:
    """Spawn's `scheduled_to`: Unix milliseconds for a time, milliseconds from now for a delay, 0 for neither.

    Args:
        at: a time with a time zone.
        delay: from now.

    Raises:
        ValueError: both are given, the time has no zone, or the delay is negative or longer than a year.
        TypeError: `at` is not a datetime, or `delay` is no duration.
    """
    if at is not None and delay is not None:
        raise ValueError("expected at or delay, got both")
    if at is not None:
        if not isinstance(at, datetime):
            raise TypeError(f"at: expected a datetime with a time zone, got {at!r:.64}")
        if at.tzinfo is None:
            raise ValueError(f"at: expected a time with a time zone, got {at}; such as datetime.now(UTC)")
        at_ms = math.ceil(at.timestamp() * 1_000)
        return at_ms if at_ms >= _TIME_MS_MIN else scheduled_ms(None, delay=0)
    if delay is None:
        return 0
    delay_s = seconds("delay", delay)
    if not 0 <= delay_s <= DELAY_S_MAX:
        raise ValueError(f"delay: expected 0 to {DELAY_S_MAX:.0f} s, got {delay}; use at for later times")
    return max(1, math.ceil(delay_s * 1_000))
