"""Decimals and times, which are stored as text: which texts fit these formats, and how they compare by value."""

import re
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from typing import Final

FORMAT_KEYWORDS: Final = {"decimal": "decimal", "time": "date-time", "text": "text"}
"""The formats that a user can declare for a table's field, with their `format` in JSON Schema."""

# No SDK writes a leading zero or a plus sign, so such a text is a code or a phone number.
_DECIMAL: Final = re.compile(r"-?(?:(?:0|[1-9][0-9]*)(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]{1,9})?")

# The formats of protobuf and of SQLite's date functions: day, minute, second, fraction and offset.
_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(\.\d+)? ?(?:Z|([+-]\d\d(?::?\d\d(?::\d\d)?)?))?)?", re.ASCII
)


def is_decimal(text: str) -> bool:
    """Whether a text is a decimal, unlike `12.5O`, `52%` and `007`."""
    return _DECIMAL.fullmatch(text) is not None


def exact_number(text: str) -> float | str:
    """Parses a JSON number in a condition on a decimal field. One that a float would round stays text."""
    number = float(text)
    return text if is_decimal(text) and Decimal(text) != Decimal(repr(number)) else number


def is_time(text: str) -> bool:
    """Whether a text is a date, a time of day or both, in the order of ISO 8601."""
    if (match := _match_time(text)) is None:
        return False
    day, minute, second, _, offset = match.groups("")
    try:
        datetime.fromisoformat(f"{day}T{minute or '00:00'}{second}{offset}")
    except ValueError:
        return False
    return True


def decimal_key(text: str) -> tuple[bool, Decimal | str]:
    """Returns a sort key for a decimal. Any other text equals only itself, and sorts after all decimals."""
    return (False, Decimal(text)) if is_decimal(text) else (True, text)


def time_key(text: str) -> str:
    """Returns a timestamp in UTC, in a format that sorts as text. Other text, such as `2027`, is left as it is."""
    match = _match_time(text)
    if match is None:
        return text
    day, minute, second, fraction, offset = match.groups("")
    key = f"{day}T{minute or '00:00'}{second or ':00'}"
    if offset:
        with suppress(ValueError, OverflowError):
            key = datetime.fromisoformat(key + offset).astimezone(UTC).replace(tzinfo=None).isoformat()
    return key + fraction.rstrip("0.")


def _match_time(text: str) -> re.Match[str] | None:
    return _TIME.fullmatch(f"2000-01-02T{text}" if text[2:3] == ":" else text)  # a time of day has no date
