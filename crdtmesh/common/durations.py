"""Parses durations such as `90s`, `15 min` and `1h30m`, and durability settings (the longest wait for a disk sync)."""

import re
from typing import Final

_UNITS_MS: Final = {
    "ms": 1,
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1_000),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
}
_NUMBER: Final = r"\d{1,9}(?:\.\d{1,3})?"
_PART: Final = re.compile(rf"({_NUMBER}) ?({'|'.join(sorted(_UNITS_MS, key=len, reverse=True))}) ?")
_FORM: Final = re.compile(rf"{_NUMBER}|(?:{_PART.pattern})+")

SYNC_MS: Final = 0
NEVER_MS: Final = -1
"""The interval values that represent the durability modes `sync` and `none`."""

INTERVAL_DEFAULT_MS: Final = 100
INTERVAL_MS_MAX: Final = 60_000

_INTERVAL: Final = re.compile(r"interval(?:\((\d{1,5})\))?")


def duration_ms(text: str) -> int:
    """Parses a duration into milliseconds.

    A duration is one or more numbers with a unit (ms, s, m, h or d), such as `1h30m`. A bare number means seconds.

    Raises:
        ValueError: the text is not a duration of at least 1 ms. The message shows the expected format.
    """
    bare = text.strip()
    parts = _PART.findall(bare) or [(bare, "s")]
    is_length = _FORM.fullmatch(bare) is not None
    length = round(sum(float(number) * _UNITS_MS[unit] for number, unit in parts)) if is_length else 0
    if length < 1:
        raise ValueError(f"expected a length of time such as 90s, 15m, 12h or 7d, got {text!r:.64}")
    return length


def durability_ms(text: str) -> int:
    """Parses a durability mode (`sync`, `none`, `interval` or `interval(MS)`) into its interval in milliseconds.

    Raises:
        ValueError: the text is not a valid mode. The message shows the expected format.
    """
    if text in ("sync", "none"):
        return SYNC_MS if text == "sync" else NEVER_MS
    match = _INTERVAL.fullmatch(text)
    interval_ms = int(match[1] or INTERVAL_DEFAULT_MS) if match else 0
    if not 0 < interval_ms <= INTERVAL_MS_MAX:
        raise ValueError(f"expected sync, interval(1) to interval({INTERVAL_MS_MAX}), or none, got {text!r:.64}")
    return interval_ms
