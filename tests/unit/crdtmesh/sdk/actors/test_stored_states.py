"""A state that another release has stored keeps its unknown fields, and passes each migration once."""

import json
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import pydantic
import pytest
from google.protobuf.wrappers_pb2 import StringValue
from typing_extensions import TypedDict

from crdtmesh.sdk import evolves
from crdtmesh.sdk.actors.opaque import OpaqueType, StateUnreadable
from crdtmesh.wire.payloads import decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns


@dataclass(frozen=True)
class Line:
    item: str
    count: int = 1


@dataclass
class Cart:
    lines: list[Line] = field(default_factory=list)


MILK, TEA = {"item": "milk", "count": 1, "note": "oat"}, {"item": "tea", "count": 1, "note": "green"}
CART = encode({"lines": [TEA, MILK], "gift": True})


@pytest.mark.parametrize(
    ("handler", "lines"),
    [
        (lambda cart: Cart(), []),
        (lambda cart: Cart([cart.lines[1], Line("jam")]), [MILK, {"item": "jam", "count": 1}]),
        (lambda cart: Cart([replace(cart.lines[1], count=2)]), [MILK | {"count": 2}]),
    ],
)
def test_unknown_fields_follow_their_records_into_a_new_state_object(handler, lines):
    assert {"lines": lines, "gift": True} == decode(*after_turns(Cart, CART, handler))


def test_turn_is_refused_if_a_new_item_may_be_an_edited_copy():
    with pytest.raises(StateUnreadable, match=r"lines\[0\]\.note"):
        after_turns(Cart, CART, lambda cart: Cart([Line("chai"), cart.lines[1]]))


def test_unknown_fields_stay_with_items_that_the_class_sorts():
    class Sorted(Cart):
        def __init__(self, lines):
            self.lines = sorted(lines, key=lambda line: line.item)

    assert [MILK] == decode(*after_turns(Sorted, CART, lambda cart: Sorted(cart.lines[:1])))["lines"]


def test_model_that_forbids_extra_fields_preserves_them_in_a_state():
    class Strict(pydantic.BaseModel, extra="forbid"):
        items: frozenset[Line] = pydantic.Field(alias="lines")

    stored = after_turns(Strict, CART, lambda cart: Strict(lines=cart.items - {Line("tea")}))
    assert {"lines": [MILK], "gift": True} == decode(*stored)


def test_key_that_a_validator_renames_is_not_written_back():
    class Person(pydantic.BaseModel):
        holder: str = ""

        @pydantic.model_validator(mode="before")
        @classmethod
        def rename(cls, data):
            return {"holder": data["name"]} if "name" in data else data

    stored = after_turns(Person, encode({"name": "Ann", "age": 3}), lambda _: Person(holder="Bo"))
    assert {"holder": "Bo", "age": 3} == decode(*stored)


def test_replaced_protobuf_state_keeps_its_unknown_fields():
    type_url, data = encode(StringValue(value="a"))
    stored = after_turns(StringValue, (type_url, data + b"\x10\x07"), lambda _: StringValue(value="b"))
    assert b"\x0a\x01b\x10\x07" == stored[1]


def to_cents(name, stored):
    return {"cents": stored["euros"] * 100}


@evolves(upcast=to_cents)
class Second(pydantic.BaseModel):
    cents: int = 0


@evolves(upcast=[to_cents, lambda name, stored: Third(balance=stored["cents"])])
@dataclass
class Third:
    balance: int = 0


def deposit(state):
    state.cents += 1


def test_migrated_state_is_stored_with_its_next_change_and_refused_by_the_earlier_release():
    first = encode({"euros": 5})
    assert first == after_turns(Second, first, lambda state: None)
    second = after_turns(Second, first, deposit)
    assert {"cents": 502} == decode(*after_turns(Second, second, deposit))
    assert [Third(500), Third(501)] == [OpaqueType(Third).decode(*each) for each in (first, second)]
    with pytest.raises(StateUnreadable, match="a later release has migrated"):
        OpaqueType(dict).decode(*second)


def test_failing_upcaster_makes_the_state_unreadable():
    with pytest.raises(StateUnreadable, match=r"the upcaster of Second raised KeyError\('euros'\)"):
        after_turns(Second, encode({}), deposit)


def test_upcaster_of_a_nested_class_causes_a_warning():
    with pytest.warns(UserWarning, match="nested Second is not run"):
        OpaqueType(dict[str, list[Second]])


def test_nested_upcaster_causes_a_warning_although_the_outer_class_has_one():
    class Outer(Second):
        inner: Third | None = None

    with pytest.warns(UserWarning, match="nested Third is not run") as caught:
        OpaqueType(Outer)
    assert 1 == len(caught)


def test_unknown_fields_are_preserved_in_embedded_json():
    class Order(pydantic.BaseModel):
        cart: pydantic.Json[Cart]
        saved: list[pydantic.Json[Line]]

    stored = encode({"cart": json.dumps({"lines": [TEA], "gift": True}), "saved": [json.dumps(MILK)] * 2})
    order = decode(*after_turns(Order, stored, lambda order: order.cart.lines.append(order.saved.pop())))
    assert {"lines": [TEA, MILK], "gift": True} == json.loads(order["cart"])
    assert [MILK] == [json.loads(line) for line in order["saved"]]


def test_unknown_fields_are_preserved_in_a_typed_dict_within_a_named_tuple():
    class Row(TypedDict):
        item: str
        count: int

    class Slot(NamedTuple):
        number: int
        row: Row

    class Shelf(pydantic.BaseModel):
        slot: Slot

    stored = after_turns(Shelf, encode({"slot": [7, TEA]}), lambda shelf: shelf.slot.row.update(count=2))
    assert {"slot": [7, TEA | {"count": 2}]} == decode(*stored)
