"""Validates the SDK's durations and times, and converts them to their wire format."""

from __future__ import annotations

import asyncio
import math
from datetime import datetime
from typing import Final

TIMEOUT_S_MAX: Final = 4_000_000.0  # 46 days; the wire has 32 bits for the milliseconds

DELAY_S_MAX: Final = 366 * 24 * 3_600.0
"""The longest delay: a year.

Delays and Unix times share one field on the wire, where values below 10^11 ms (3 years) are delays.
"""


def seconds(name: str, value: float) -> float:
    """Checks that a duration is a number, and returns it unchanged.

    Args:
        name: the argument's name, for the error message.
        value: the duration in seconds.

    Raises:
        TypeError: the value is not a number.
    """
    if not hasattr(value, "__float__"):
        raise TypeError(f"{name}: expected a number of seconds, got {value!r:.64}")
    return value


def deadline_in(timeout: float, loop: asyncio.AbstractEventLoop | None = None) -> float:
    """Converts a timeout to a deadline on the event loop's clock.

    Args:
        timeout: in seconds.
        loop: the running loop, if known. Looking it up makes a system call up to Python 3.11.

    Raises:
        TypeError: the timeout is not a number.
    """
    loop = loop if loop is not None and loop.is_running() else asyncio.get_running_loop()
    try:
        return loop.time() + min(TIMEOUT_S_MAX, timeout)
    except TypeError:
        seconds("timeout", timeout)
        raise


def scheduled_ms(at: datetime | None, delay: float | None) -> int:
    """Spawn's `scheduled_to`: Unix milliseconds for a time, milliseconds from now for a delay, 0 for neither.

    Args:
        at: a time with a time zone.
        delay: in seconds.

    Raises:
        ValueError: both are given, the time has no zone, or the delay is negative or longer than a year.
        TypeError: `at` is not a datetime, or `delay` is not a number.
    """
    if at is not None and delay is not None:
        raise ValueError("expected at or delay, got both")
    if at is not None:
        if not isinstance(at, datetime):
            raise TypeError(f"at: expected a datetime with a time zone, got {at!r:.64}")
        if at.tzinfo is None:
            raise ValueError(f"at: expected a time with a time zone, got {at}; such as datetime.now(UTC)")
        return math.ceil(at.timestamp() * 1_000)
    if delay is None:
        return 0
    if not 0 <= seconds("delay", delay) <= DELAY_S_MAX:
        raise ValueError(f"delay: expected 0 to {DELAY_S_MAX:.0f} s, got {delay}; use at for later times")
    return max(1, math.ceil(delay * 1_000))
