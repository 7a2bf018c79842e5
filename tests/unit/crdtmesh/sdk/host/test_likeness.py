"""Which arguments are one request in two forms."""

from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp
from google.protobuf.wrappers_pb2 import Int32Value, Int64Value
from pydantic import BaseModel, SecretStr, create_model

from crdtmesh.sdk.host import likeness

NOW_S = 1_800_000_000
NOW = datetime.fromtimestamp(NOW_S, UTC)


@dataclass
class Options:
    is_gift: bool = False


def bill(*fields, **values):
    return make_dataclass("Bill", [("cents", int), *fields])(500, **values)


def model(**fields):
    return create_model("Bill", cents=(int, ...), **fields)(cents=500)


def struct(**values):
    message = Struct()
    message.update(values)
    return message


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (3.0, 3),
        ({"a": 1, "b": (2.0,)}, {"b": [2], "a": 1}),
        ({1: Decimal("2.50")}, {"1": "2.50"}),
        ({0, 8}, {8, 0}),
        (bill(), bill(("tip", float, 0), tip=0.0)),
        (bill(), bill(("options", Options, field(default_factory=Options)))),
        (bill(), model(notes=(list, []), currency=(str, "EUR"))),
        (NOW, NOW.isoformat()),
        (Timestamp(seconds=NOW_S), NOW_S * 10**9),
        (struct(at=NOW_S, item="tea"), struct(item="tea", at=NOW_S)),
    ],
)
def test_forms_of_one_request_are_reduced_alike(first, second):
    assert "" != likeness.reduce(first).text == likeness.reduce(second).text


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (1, True),
        ([0, 8], [8, 0]),
        ({"a": 1}, {"a": 1, "b": None}),
        (bill(), {"cents": 500}),
        (bill(), bill(("tip", int, 0), tip=50)),
        (bill(), bill(("options", Options, field(default_factory=Options)), options=Options(True))),
        (Int32Value(value=1), Int64Value(value=1)),
        (NOW_S, NOW_S + 0.001),
        (NOW, NOW.replace(microsecond=1)),
        ({NOW_S: 1}, {NOW_S + 1: 1}),
    ],
)
def test_different_requests_stay_different(first, second):
    assert likeness.reduce(first).text != likeness.reduce(second).text


@pytest.mark.parametrize("argument", [[SecretStr("a")], Int32Value.FromString(b"\x10\x01")])
def test_value_that_may_hide_a_difference_has_no_likeness(argument):
    assert "" == likeness.reduce(argument).text


class Parcel(BaseModel, extra="allow"):
    tags: set[str] | None = set()
    secret: SecretStr | None = None


@pytest.mark.parametrize(
    "argument", [[1], Parcel(), Parcel(tags={"a"}), Parcel(tags=None), Parcel(tags=None, more={1}), Parcel(secret="a")]
)
def test_reduction_finds_the_sets_that_ids_depend_on(argument):
    assert likeness.has_set(argument) == likeness.reduce(argument).has_set
