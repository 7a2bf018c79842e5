"""Computes `sdks/conformance/likeness.json`: how the Python SDK reduces the arguments of nested calls."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf import descriptor_pb2, json_format, struct_pb2, timestamp_pb2

from crdtmesh.sdk.host import likeness
from tests.sdks.toolchains import SDKS

FILE: Final = SDKS / "conformance" / "likeness.json"

_TIME_S: Final = 1_800_000_000

_PLAIN: Final = [
    None,
    {"item": "<thé> 😀\n", "9": [True, None, {}], "10": []},
    [3.0, 3, -0.0, 2.5, 1e-4, -1.5e-5, 1e-7, 1e-300, 1e23, 2**53 + 1],
    [_TIME_S - 1, _TIME_S + 5.5, _TIME_S * 10**3, _TIME_S * 10**6, _TIME_S * 10**9 + 1],
    [_TIME_S - 2, _TIME_S + 7, 10**10, {str(_TIME_S): 1}],
    ["2027-01-15T08:00:00Z", "2027-01-15 09:00:05.25+01:00", "2027-01-15T08:00:01.123456"],
    ["2027-01-15T08:00:07Z", "2027-01-15", "2027-13-15T08:00:00Z", "at 2027-01-15T08:00:00Z"],
    [_TIME_S, 3_017_620_422_003, "2020-01-01T00:00:00Z", "2027-01-15", "0001-01-01T00:00:00"],
    ["2027-01-15 08:00:01"],
    ["order-0f8fad5b-d9cb-469f-a165-70867728950e", "0F8FAD5BD9CB469FA16570867728950E", "0f8fad5b"],
]
_MESSAGES: Final = [
    (timestamp_pb2.Timestamp, "2027-01-15T08:00:00.5Z"),
    (timestamp_pb2.Timestamp, "2020-01-01T00:00:00.5Z"),
    (struct_pb2.Struct, {"at": _TIME_S, "items": ["tea", 3, 2.5, False, None]}),
    (descriptor_pb2.UninterpretedOption, {"stringValue": "AP8=", "negativeIntValue": "-1", "doubleValue": 0}),
]


@dataclass
class Bill:
    cents: float
    tip: int = 0


def _vector(description: dict[str, Any], argument: Any) -> dict[str, Any]:
    reduced = likeness.reduce(argument).text
    return {
        **description,
        "reduced": reduced,
        "masked": likeness.masked(argument),
        "untimed": likeness.untimed(reduced, _TIME_S, _TIME_S + 5),
        "outline": likeness.outline(argument, reduced) or ("", ""),
    }


def text() -> str:
    """Returns the content of the file."""
    vectors = [_vector({"argument": each}, each) for each in _PLAIN]
    bills = [{"cents": 500.0, "tip": 0}, {"cents": 2.5, "tip": 50}]
    vectors.append(_vector({"argument": bills, "class": "Bill"}, [Bill(**each) for each in bills]))
    for kind, plain in _MESSAGES:
        description = {"argument": plain, "message": kind.DESCRIPTOR.full_name}
        vectors.append(_vector(description, json_format.ParseDict(plain, kind())))
    return "[\n" + ",\n".join(map(json.dumps, vectors)) + "\n]\n"


if __name__ == "__main__":
    FILE.write_text(text())
