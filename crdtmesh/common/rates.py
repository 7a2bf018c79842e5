"""Parses the rate limit that an action declares for its jobs, such as `5/s`."""

import json
import re
from typing import Final, NamedTuple

_UNITS_MS: Final = {
    **dict.fromkeys(("s", "sec", "second"), 1_000),
    **dict.fromkeys(("m", "min", "minute"), 60_000),
    **dict.fromkeys(("h", "hour"), 3_600_000),
    **dict.fromkeys(("d", "day"), 86_400_000),
}
# The Go and TypeScript SDKs have the same expression.
_RATE: Final = re.compile(
    r" *([1-9][0-9]{0,8}) */ *([1-9][0-9]{0,2})? *(s|m|h|d|(?:sec|second|min|minute|hour|day)s?) *"
)


class Rate(NamedTuple):
    """At most `starts` in any `period_ms`."""

    starts: int
    period_ms: int


def parse_rate(text: object) -> Rate:
    """Parses a whole number, a slash and a period.

    Raises:
        ValueError: the text is malformed. The message shows the expected format.
    """
    match = _RATE.fullmatch(text) if isinstance(text, str) else None
    if match is None:
        raise ValueError(f"expected a rate such as '5/s', '100/m', '1000/h' or '1/10s', got {text!r:.64}")
    starts, units, unit = match.groups("1")
    return Rate(int(starts), int(units) * _UNITS_MS[unit.removesuffix("s") or "s"])


def parse_rates(text: str) -> tuple[tuple[str, Rate], ...]:
    """Returns the (action, rate) pairs in the value of the tag `crdtmesh.rates`.

    Raises:
        ValueError: the text is malformed.
    """
    try:
        document = json.loads(text)
    except RecursionError:
        document = None
    if isinstance(document, dict):
        return tuple((action, parse_rate(rate)) for action, rate in sorted(document.items()))
    raise ValueError(f'expected {{"action": "5/s"}}, got {text!r:.64}')
