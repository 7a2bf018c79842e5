"""Converts the decimals and times of a state, which are stored as text, so that SQLite needs no collation for them."""

import datetime as dt
import functools
import math
import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from crdtmesh.common.formatted_text import is_decimal
from crdtmesh.common.state_formats import Shape

_FRACTION: Final = re.compile(r"\.\d+")


def converted(value: Any, shapes: Sequence[Shape], kind: str, convert: Callable[[str], Any]) -> Any:
    """Returns a copy of a value in which each text of a `Shape.kind` is converted. The value has one of `shapes`."""
    members = [member for shape in shapes for member in shape.members]
    if not any(_contains(member, kind) for member in members):
        return value
    if isinstance(value, str):
        may_be_text = any(not (each.kind or each.is_container or each.positions) for each in members)
        return convert(value) if any(each.kind == kind for each in members) and not may_be_text else value
    if isinstance(value, Mapping):
        fitting = [each for each in members if each.is_container and each.required <= value.keys()] or members
        return {key: converted(item, _parts(fitting, key), kind, convert) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [converted(item, _parts(members, index), kind, convert) for index, item in enumerate(value)]
    return value


def as_number(rounded: list[str], text: str) -> float | str:
    """Converts a decimal, and adds it to `rounded` if that loses digits. Returns any other text unchanged.

    The result is a float even if it is whole, because SQLite would otherwise truncate `price / 3` for a price of 10.00.
    """
    if not (is_decimal(text) and math.isfinite(number := float(text))):
        return text
    if Decimal(repr(number)) != Decimal(text):
        rounded.append(text)
    return number


def in_utc(value: Any) -> Any:
    """Converts a date and time with a zone to UTC, so that it sorts as text. Returns any other value unchanged.

    The zone becomes `+00:00`, because `05Z` would sort after `05.5Z`. The fraction is copied, as it may be nanoseconds.
    """
    try:
        time = dt.datetime.fromisoformat(value)
        if time.tzinfo is None:
            return value
        seconds = time.astimezone(dt.UTC).replace(tzinfo=None).isoformat(timespec="seconds")
    except TypeError, ValueError, OverflowError:
        return value
    return f"{seconds}{''.join(_FRACTION.findall(value)[:1])}+00:00"


@functools.lru_cache(4_096)
def _contains(shape: Shape, kind: str) -> bool:
    return any(each.kind == kind for each in shape.reachable(enters_tuples=True))


def _parts(shapes: Sequence[Shape], key: str | int) -> list[Shape]:
    return [part for shape in shapes if (part := shape.part(key)) is not None]
