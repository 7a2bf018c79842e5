"""Rewrites a cron expression as people write it into the dialect of Debian's cron, which `cronsim` reads.

The result is what a node stores. An expression that is already in that dialect stays unchanged, because
a schedule is identified by its text.
"""

import re
from typing import Final

from crdtmesh.common.durations import duration_ms

EVERY: Final = "@every "
"""The prefix of a fixed interval, which is stored in seconds: `@every 90s`."""

_INTERVAL_S_MAX: Final = 366 * 86_400

# From crontab(5).
_NAMED: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}

_MONTHS: Final = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_WEEKDAYS: Final = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")

# The values of each of the six fields, and their names.
_FIELDS: Final[tuple[tuple[range, tuple[str, ...]], ...]] = (
    (range(60), ()),
    (range(60), ()),
    (range(24), ()),
    (range(1, 32), ()),
    (range(1, 13), _MONTHS),
    (range(7), _WEEKDAYS),
)

# The name of each field's unit, and its suffix in `@every`.
_UNITS: Final = (("seconds", "s"), ("minutes", "m"), ("hours", "h"), ("days", "d"), ("months", ""), ("weekdays", "d"))

_ZONE_PREFIX: Final = re.compile(r"\s*(?:CRON_)?TZ=(\S*)\s*", re.IGNORECASE)
_RANGE: Final = re.compile(r"(\w{1,3})-(\w{1,3})(?:/([1-9]\d?))?", re.ASCII)


def split_zone(expression: str) -> tuple[str | None, str]:
    """Returns the zone of a `CRON_TZ=` or `TZ=` prefix, or None without a prefix, and the rest of the expression."""
    match = _ZONE_PREFIX.match(expression)
    return (None, expression) if match is None else (match[1].strip("\"'"), expression[match.end() :])


def normalized(expression: str) -> str:
    """Returns the stored form of an expression without a zone prefix. The fields are not validated yet.

    Raises:
        ValueError: the expression cannot be rewritten; the message says what to write instead.
    """
    fields = expression.split()
    if fields and fields[0].startswith("@"):
        return _named(fields[0].lower(), " ".join(fields[1:]))
    if len(fields) == len(_FIELDS) + 1:
        raise ValueError("five or six fields expected, got seven; leave out the year")
    if len(fields) not in (len(_FIELDS) - 1, len(_FIELDS)):
        return " ".join(fields)
    if len(fields) == len(_FIELDS) and fields[4] == "?":
        raise ValueError("with six fields the first is the second, and there is no year; leave out the last field")
    limits = _FIELDS[-len(fields) :]
    return " ".join(_field(text, *limit) for text, limit in zip(fields, limits, strict=True))


def check_steps(expression: str) -> None:
    """Refuses a step that is larger than its field, because `*/90` minutes would occur every hour.

    `expression` is otherwise valid, and has no zone prefix.

    Raises:
        ValueError: the message says what to write instead.
    """
    fields = expression.split()
    for text, (values, _), (unit, suffix) in zip(fields[::-1], _FIELDS[::-1], _UNITS[::-1], strict=False):
        step = max(map(int, re.findall(r"/([0-9]+)", text)), default=0)
        if step > len(values):
            remedy = f"for a fixed interval use '@every {step}{suffix}'" if suffix else "list the months instead"
            raise ValueError(f"a step of at most {len(values)} {unit} expected, got {step}; {remedy}")


def _named(name: str, rest: str) -> str:
    if name in _NAMED and not rest:
        return _NAMED[name]
    if name == "@reboot":
        raise ValueError("a mesh has no reboot; use an action named init, which runs at each activation")
    if name != EVERY.strip():
        raise ValueError(f"one of {', '.join(_NAMED)} or '@every 90s' expected")
    seconds, fraction_ms = divmod(duration_ms(rest), 1_000)
    if fraction_ms or seconds > _INTERVAL_S_MAX:
        raise ValueError("whole seconds from 1s to 366d expected; for a shorter interval use a timer")
    return f"{EVERY}{seconds}s"


def _field(text: str, values: range, names: tuple[str, ...]) -> str:
    if text.partition("/")[0] == "?":
        return f"*{text[1:]}"
    return ",".join(_unwrapped(term, values, names) for term in text.split(","))


def _unwrapped(term: str, values: range, names: tuple[str, ...]) -> str:
    """Rewrites a range that wraps around, such as `22-2` or `SAT-SUN`. Returns any other term unchanged."""
    match = _RANGE.fullmatch(term.upper())
    if match is None:
        return term
    first, last = (_number(text, values, names) for text in (match[1], match[2]))
    if first is None or last is None or first <= last:
        return term
    if match[3]:
        wrapped = [*range(first, values.stop), *range(values.start, last + 1)]
        return ",".join(map(str, wrapped[:: int(match[3])]))
    parts = ((first, values.stop - 1), (values.start, last))
    return ",".join(str(low) if low == high else f"{low}-{high}" for low, high in parts if low <= high)


def _number(text: str, values: range, names: tuple[str, ...]) -> int | None:
    if text in names:
        return values[names.index(text)]
    is_sunday = names == _WEEKDAYS and text == "7"
    return int(text) if text.isdecimal() and (int(text) in values or is_sunday) else None
