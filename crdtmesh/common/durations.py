"""Parses durations such as `90s`, `15 min` and `1h30m`, and durability settings (the longest wait for a disk sync)."""

import re
from datetime import timedelta
from typing import Final, SupportsFloat, TypeAlias

from crdtmesh.common.call_metadata import EXPIRES_MS_MAX

Duration: TypeAlias = float | str | timedelta
"""A length of time in the Python API: seconds, a text such as "1m", or a `timedelta`. `seconds` converts it."""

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

_SECONDS: Final = re.compile(r"-?[0-9]+(?:\.[0-9]+)?")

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
    length_ms = _parse_ms(text)
    if not length_ms:
        raise ValueError(_malformed(text))
    return length_ms


def seconds(name: str, value: object) -> float:
    """Converts a `Duration` to seconds. The caller checks the range, because the result may be negative or NaN.

    Args:
        name: the argument's name, for the error message.
        value: what the user has passed.

    Raises:
        TypeError: the value is no `Duration`.
        ValueError: it is a malformed text.
    """
    if isinstance(value, int | float):
        return value
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, str):
        text = value.strip()
        if _SECONDS.fullmatch(text):
            return float(text)
        if (length_ms := _parse_ms(text.removeprefix("-"))) is None:
            raise ValueError(f"{name}: {_malformed(value)}")
        return (-length_ms if text.startswith("-") else length_ms) / 1_000
    if isinstance(value, SupportsFloat):
        return float(value)
    raise TypeError(f"{name}: expected a number of seconds, a text such as '1m' or a timedelta, got {value!r:.64}")


def milliseconds(name: str, value: int | str | timedelta) -> int:
    """Like `seconds`, for an argument whose number means milliseconds, also if that number is given as text."""
    if isinstance(value, str) and value.strip().removeprefix("-").isdecimal():
        return int(value)
    return round(1_000 * seconds(name, value)) if isinstance(value, str | timedelta) else value


def expires_ms(value: object) -> int:
    """Converts the argument `expires` to milliseconds. Raises like `seconds`, also if it is out of range."""
    length_s = seconds("expires", value)
    if not 0 < length_s * 1_000 <= EXPIRES_MS_MAX:
        raise ValueError(
            f"expires: expected more than 0 s and at most {EXPIRES_MS_MAX // _UNITS_MS['d']} days, got {value}"
        )
    return max(1, round(length_s * 1_000))


def duration_text(length_ms: int) -> str:
    """Returns a text that `duration_ms` parses. It counts days apart, because a number has at most nine digits."""
    days, rest_ms = divmod(length_ms, _UNITS_MS["d"])
    return f"{days}d{rest_ms / 1_000:.3f}s" if rest_ms else f"{days}d"


def _parse_ms(text: str) -> int | None:
    bare = text.strip()
    if _FORM.fullmatch(bare) is None:
        return None
    parts = _PART.findall(bare) or [(bare, "s")]
    return round(sum(float(number) * _UNITS_MS[unit] for number, unit in parts))


def _malformed(text: str) -> str:
    return f"expected a length of time such as 90s, 15m, 12h or 7d, got {text!r:.64}"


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
