"""Checks for types that JSON lacks: dates and times, UUIDs, decimals and enums.

`wire.payloads` writes these values, and the checks here read them back.
"""

import datetime as dt
import decimal
import enum
import json
import uuid
from collections.abc import Callable, Mapping
from typing import Any, Final

from crdtmesh.sdk.values.mismatch import Check, mismatch
from crdtmesh.wire import payloads

TEXT_FORMATS: Final[Mapping[type, str]] = {
    dt.datetime: "date-time",
    dt.date: "date",
    dt.time: "time",
    uuid.UUID: "uuid",
    decimal.Decimal: "decimal",
}
"""The types that travel as strings, with their `format` in JSON Schema."""

_FLOAT_DIGITS: Final = 15  # a float holds every decimal number with this many digits exactly


def conversion_for(kind: type) -> Check | None:
    """Returns the validator for a type that JSON lacks, such as a date, UUID or enum; None for other types."""
    if issubclass(kind, enum.Enum):
        return _member_of(kind)
    return _CHECKS.get(kind)


def json_value(value: Any) -> Any:
    """Returns a value as the receiver's JSON parser sees it.

    Raises:
        PayloadError: the value has no JSON form.
    """
    return payloads.decode(*payloads.encode_object(value))


def _from_text(kind: type, parse: Callable[[str], Any], expected: str) -> Check:
    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is str:
            try:
                return parse(value.strip())
            except ValueError:
                pass
        raise mismatch(expected, value)

    return check


def _decimal(value: Any) -> decimal.Decimal:
    if type(value) in (str, int, float, decimal.Decimal):
        try:
            number = decimal.Decimal(str(value))
        except ArithmeticError, ValueError:
            pass
        else:
            if type(value) is float and len(number.as_tuple().digits) > _FLOAT_DIGITS:
                raise mismatch("a decimal as a string, because a JSON number loses digits", value)
            if number.is_finite():
                return number
    raise mismatch('a decimal such as "19.99"', value)


def _member_of(kind: type[enum.Enum]) -> Check:
    try:
        members = [(json_value(member), member) for member in kind.__members__.values()]
    except payloads.PayloadError as error:
        raise TypeError(f"a value of {kind.__name__} cannot be sent: {error}") from None
    by_text = {json.dumps(value): member for value, member in members}
    kinds = {type(value) for value, _ in members}
    kinds |= {int} if float in kinds else set()  # JavaScript writes 1.0 as 1
    expected = f"a value of {kind.__name__} ({', '.join(by_text):.200})"

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) in kinds:  # so that True is not taken for 1
            try:
                # the constructor also accepts combined flags, and values that the enum's `_missing_` maps
                return kind(value)
            except TypeError, ValueError:
                # a member whose value changes type in JSON, such as a tuple or a Decimal
                if (text := json.dumps(value, default=repr)) in by_text:
                    return by_text[text]
        raise mismatch(expected, value)

    return check


_CHECKS: Final[Mapping[type, Check]] = {
    dt.datetime: _from_text(dt.datetime, dt.datetime.fromisoformat, 'a date and time such as "2025-03-01T09:30:00Z"'),
    dt.date: _from_text(dt.date, dt.date.fromisoformat, 'a date such as "2025-03-01"'),
    dt.time: _from_text(dt.time, dt.time.fromisoformat, 'a time such as "09:30:00"'),
    uuid.UUID: _from_text(uuid.UUID, uuid.UUID, "a UUID as a string"),
    decimal.Decimal: _decimal,
}
