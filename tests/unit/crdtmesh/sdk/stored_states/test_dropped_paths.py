"""`OtherFields.dropped_paths` names the places in the payload whose fields the handler does not get."""

from dataclasses import dataclass
from typing import Annotated, Any, Literal

import pytest
from pydantic import AfterValidator, create_model

from crdtmesh.sdk.actors.binding import Signature
from crdtmesh.sdk.values.other_fields import OtherFields
from crdtmesh.wire import payloads


@dataclass(frozen=True)
class Line:
    name: str


@dataclass
class TippedLine:
    name: str
    tip: int


@dataclass
class Refund:
    first: Line
    second: Line
    kind: Literal["refund"]


@dataclass
class Sale:
    first: TippedLine
    second: Line
    kind: Literal["sale"]


def model(annotation):
    return create_model("Bill", lines=(annotation, ...))


def nested_lists(depth):
    value = []
    for _ in range(depth):
        value = [value]
    return value


TIPPED = {"name": "a", "tip": 1}
LINES = {"lines": [TIPPED, *({"name": name} for name in "bcdefgh")]}
FIRST_LINE = ("lines", "0", "tip")

CASES: dict[str, Any] = {
    "list": (model(list[Line]), LINES, FIRST_LINE),
    "set": (model(frozenset[Line]), LINES, FIRST_LINE),
    "reordered": (model(Annotated[list[Line], AfterValidator(lambda lines: lines[::-1])]), LINES, FIRST_LINE),
    "union": (Refund | Sale, {"first": TIPPED, "second": TIPPED, "kind": "sale"}, ("second", "tip")),
    "deep value": (Line, {"name": "a", "tip": nested_lists(200)}, ("tip",)),
}


@pytest.mark.parametrize(("annotation", "value", "path"), CASES.values(), ids=CASES)
def test_path_is_the_place_in_the_payload(annotation, value, path):
    def charge(self, ctx, bill: annotation): ...

    others = OtherFields([], ["tip"])
    Signature.of(charge, "charge").read(*payloads.encode_object(value), is_queued=True, other_fields=others)
    assert [repr(path)] == others.dropped_paths
