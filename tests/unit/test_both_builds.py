"""Behaviour that compiled code easily loses. `make test-long` runs these tests against the compiled wheel too."""

import copy
import dataclasses
import datetime as dt
import pickle  # noqa: TID251 - its refusal is tested
import uuid
from typing import Any

import pydantic
import pytest

from crdtmesh.crdts import JSON_DOCUMENT, OR_SET, DataType, InvalidValue, Operation, ReplicaTable, State
from crdtmesh.crdts.core import values
from crdtmesh.crdts.json_output import json_form
from crdtmesh.crdts.reverting import is_same
from crdtmesh.wire import payloads
from crdtmesh.wire.payloads import PayloadError, UnreadableAnswer


def cyclic(key):
    value = {}
    value[key] = [value]
    return value


def deep(key="k"):
    value = []
    for _ in range(3_000):
        value = {key: value}
    return value


@dataclasses.dataclass
class Link:
    to: Any = None


def set_in_document(value):
    State(JSON_DOCUMENT, ReplicaTable(), replica_id=b"a" * 16).apply(Operation("set", (["k"], value)))


def test_payload_errors_have_an_outcome():
    assert "not_applied" == PayloadError("x").outcome
    assert "unknown" == UnreadableAnswer("x").outcome


@pytest.mark.parametrize("key", ["k", uuid.UUID(int=1), dt.date(2020, 1, 1)])
def test_payload_that_contains_itself_is_refused(key):
    link = Link()
    link.to = {key: link}
    for value in (cyclic(key), link):
        with pytest.raises(PayloadError):
            payloads.encode(value)


def test_deep_payload_with_converted_keys_is_refused():
    with pytest.raises(PayloadError, match="more than 256 levels"):
        payloads.encode(deep(uuid.UUID(int=1)))


@pytest.mark.parametrize("value", [cyclic("k"), deep()], ids=["cyclic", "deep"])
@pytest.mark.parametrize("use", [json_form, values.encode, set_in_document])
def test_value_without_a_bounded_depth_is_refused(use, value):
    with pytest.raises(InvalidValue, match="nested deeper"):
        use(value)


def test_values_of_any_depth_are_compared():
    assert is_same(deep(), deep())
    assert not is_same(deep(), {"k": deep()})


def test_model_whose_default_contains_itself_is_sent():
    class Order(pydantic.BaseModel):
        lines: Any = cyclic("k")

    assert {"lines": 1} == payloads.decode(*payloads.encode(Order(lines=1)))


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, pickle.dumps])
def test_copy_of_a_state_is_refused_with_the_remedy(duplicate):
    with pytest.raises(TypeError, match=r"encode\(\) to join_encoded\(\)"):
        duplicate(State(OR_SET, ReplicaTable(), replica_id=b"a" * 16))


def test_custom_type_can_name_data_type_as_its_base():
    class Custom(DataType[dict]):
        name = "Custom"

    assert "Custom" == Custom().name
