"""Converts the values of states to strict JSON, which every parser accepts.

This format is for output only and is never read back. Bytes become hexadecimal strings. Infinities become the strings
"Infinity" and "-Infinity", as in protobuf's JSON mapping, because JSON has no such numbers. Integers keep all their
digits, although a sum over replicas may exceed 64 bits, or the 53 bits that some parsers preserve. No state contains
NaN.
"""

import json
import math
from collections.abc import Mapping
from typing import TypeAlias, Union

from crdtmesh.common.json_depth import JSON_DEPTH_MAX
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidValue, shorten

JsonValue: TypeAlias = Union[bool, int, float, str, list["JsonValue"], dict[str, "JsonValue"], None]  # noqa: UP007 - quoted types
"""A value that `json.dumps` writes as strict JSON."""


def json_form(value: PlainValue) -> JsonValue:
    """Converts a plain value to a JSON-compatible value.

    Raises:
        InvalidValue: the value is NaN, is not a plain value, or has more than 256 levels.
    """
    return _json_form(value, 0)


def _json_form(value: PlainValue, depth: int) -> JsonValue:
    if value is None or isinstance(value, str | int):
        return value
    if isinstance(value, float):
        return _number(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return value.hex()
    if depth >= JSON_DEPTH_MAX:  # compiled code never raises RecursionError, but overflows the stack
        raise InvalidValue(f"value contains itself, or is nested deeper than {JSON_DEPTH_MAX}")
    if isinstance(value, list | tuple):
        return [_json_form(each, depth + 1) for each in value]
    if isinstance(value, Mapping):
        return {key: _json_form(each, depth + 1) for key, each in value.items()}
    raise InvalidValue(f"expected a plain value, got {type(value).__name__}: {shorten(value)}")


def _number(value: float) -> float | str:
    if math.isnan(value):
        raise InvalidValue("NaN equals nothing, itself included, so no state holds it; use None")
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    return value


def json_text(value: PlainValue) -> str:
    """The JSON form of a value, as one line.

    Raises:
        InvalidValue: as `json_form`.
    """
    return json.dumps(json_form(value), ensure_ascii=False, allow_nan=False)
