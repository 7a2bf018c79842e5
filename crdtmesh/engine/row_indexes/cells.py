"""Converts the value of a field to a *cell*, which SQLite compares as the value does, and exactly.

Text, decimals and times become text. Numbers and booleans stay numbers. Whatever has no order becomes a digest: a list,
an object, bytes, and a value that does not fit its field's format.
"""

import hashlib
import math
from typing import Any, Final, NamedTuple

from crdtmesh.common.formatted_text import is_decimal, is_time, time_key
from crdtmesh.common.state_formats import DECIMAL, TIME
from crdtmesh.crdts.core import values

DURATION: Final = "duration"
"""The kind of a field with durations. Their text does not sort by value, so they have only equality."""

type Cell = str | int | float | bytes | None

_SCALARS: Final = frozenset({str, int, float, bool})
_COMPLEMENT: Final = str.maketrans("0123456789", "9876543210")
# An exponent has at most nine digits, so its sum with this offset always has ten.
_EXPONENT_OFFSET: Final = 5 * 10**9


class Column(NamedTuple):
    """A field of an index. `kind` is DECIMAL, TIME, DURATION or empty. A row without the field has the `default`."""

    field: str
    kind: str
    default: Cell


def cell_of(value: Any, kind: str) -> Cell:
    """Returns the cell of a value in a field of this kind."""
    if value is None or (not kind and type(value) in _SCALARS):
        return value  # type: ignore[no-any-return]  # it is a scalar
    if type(value) is str:
        if not value:
            return None
        if kind == DECIMAL and is_decimal(value):
            return _decimal_key(value)
        if kind == TIME and is_time(value):
            return time_key(value)
    elif kind == DECIMAL and type(value) in (int, float) and math.isfinite(value):
        return _decimal_key(repr(value))
    return hashlib.blake2b(values.encode(_with_integers(value)), digest_size=16).digest()


def _decimal_key(text: str) -> str:
    """Returns text that sorts as the decimal does: the sign, the position of the first digit, and the digits."""
    mantissa, _, exponent = text.lower().partition("e")
    whole, _, fraction = mantissa.removeprefix("-").partition(".")
    digits = (whole + fraction).lstrip("0")
    if not digits:
        return "1"
    size = f"{_EXPONENT_OFFSET + int(exponent or 0) + len(digits) - len(fraction)}{digits.rstrip('0')}"
    # Among negative numbers, further digits make a value smaller, so the end must sort after every digit.
    return f"0{size.translate(_COMPLEMENT)}~" if text[0] == "-" else f"2{size}"


def _with_integers(value: Any) -> Any:
    """Makes 3.0 equal 3 within lists and objects, because JavaScript cannot write the first."""
    if type(value) is float:
        return int(value) if value.is_integer() and values.INTEGER_MIN <= value <= values.INTEGER_MAX else value
    if isinstance(value, dict):
        return {name: _with_integers(item) for name, item in value.items()}
    return [*map(_with_integers, value)] if isinstance(value, list | tuple) else value
