"""A state that another release has stored keeps its unknown fields, and passes each migration once."""

import json
from dataclasses import dataclass, field, make_dataclass, replace
from typing import Generic, NamedTuple, TypeVar

import pydantic
import pytest
from google.protobuf.api_pb2 import Api
from google.protobuf.wrappers_pb2 import StringValue
from typing_extensions import TypedDict

from crdtmesh.sdk import evolves
from crdtmesh.sdk.stored_states.evolution import EventReader
from crdtmesh.sdk.stored_states.opaque import OpaqueType, StateUnreadable
from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.wire.payloads import PayloadError, decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns


@dataclass(frozen=True)
class Line:
    item: str
    count: int = 1


@dataclass
class Cart:
    lines: list[Line] = field(default_factory=list)


class Row(TypedDict):
    item: str
    count: int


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


def test_record_that_replaces_another_does_not_inherit_its_unknown_fields():
    with pytest.raises(StateUnreadable, match=r"ann\.note"):
        after_turns(dict[str, Line], encode({"ann": TEA}), lambda _: {"ann": Line("jam")})


@pytest.mark.parametrize(
    ("before", "lines", "after"),
    [
        ({"ann": TEA}, {"ann": Line("tea", 2)}, {"ann": TEA | {"count": 2}}),
        ({"ann": TEA, "bo": MILK}, {"ann": Line("milk"), "bo": Line("tea")}, {"ann": MILK, "bo": TEA}),
        ({"ann": TEA | {"note": ""}}, {"ann": Line("milk")}, {"ann": MILK | {"note": ""}}),
    ],
)
def test_new_object_is_accepted_if_it_is_a_copy_or_the_unknown_fields_are_empty(before, lines, after):
    assert after == decode(*after_turns(dict[str, Line], encode(before), lambda _: lines))


@dataclass
class Payment:
    currency: str
    method: str
    cents: int
    receipt: int


REFUNDED = encode({"last": {"currency": "EUR", "method": "card", "cents": 100, "receipt": 1, "refunded": True}})


def test_replacement_that_shares_only_its_first_string_does_not_inherit():
    with pytest.raises(StateUnreadable, match=r"last\.refunded"):
        after_turns(dict[str, Payment], REFUNDED, lambda _: {"last": Payment("EUR", "cash", 9, 2)})


@pytest.mark.parametrize(
    ("before", "changes"),
    [
        ({"item": "tea", "count": 1, "price": 2}, {"count": 5, "price": 6}),
        ({"item": "tea", "count": 1, "price": 2, "tax": 3}, {"count": 5, "price": 6}),
        ({"item": "tea", "count": 1, "price": 2, "tax": 3, "total": 4}, {"count": 5, "price": 6, "total": 7}),
    ],
)
def test_copy_with_several_edited_fields_keeps_its_unknown_fields(before, changes):
    kind = make_dataclass("Edited", [(name, type(value)) for name, value in before.items()])
    stored = encode({"a": before | {"note": "green"}})
    after = after_turns(dict[str, kind], stored, lambda lines: {"a": replace(lines["a"], **changes)})
    assert {"a": before | changes | {"note": "green"}} == decode(*after)


def test_host_warns_once_if_it_guesses_and_not_for_a_change_in_place(caplog):
    warn_once.cache_clear()
    after_turns(dict[str, Payment], REFUNDED, lambda state: setattr(state["last"], "cents", 5))
    assert [] == caplog.messages
    turns = [lambda state: {"last": replace(state["last"], cents=state["last"].cents + 1)}] * 2
    assert decode(*after_turns(dict[str, Payment], REFUNDED, *turns))["last"]["refunded"]
    (message,) = caplog.messages
    assert "give Payment an id field" in message


def test_event_class_that_is_the_state_is_upcast_only_if_it_does_not_fit():
    @evolves(upcast=lambda name, stored: {"item": stored["article"]})
    @dataclass
    class Put:
        item: str = ""

    EventReader(Put)
    read = [OpaqueType(Put).decode(*encode({key: "tea"})) for key in ("item", "article")]
    assert [Put("tea"), Put("tea")] == read


def test_new_entry_of_a_bounded_log_does_not_inherit_from_the_dropped_entry():
    class Entry(TypedDict):
        user: str
        text: str
        at: int

    stored = encode({"log": [Entry(user="ann", text="a", at=1) | {"likes": 3}, Entry(user="bo", text="b", at=2)]})
    added = Entry(user="ann", text="c", at=3)
    with pytest.raises(StateUnreadable, match="likes"):
        after_turns(dict[str, list[Entry]], stored, lambda state: {"log": [state["log"][1], added]})


def test_nested_message_that_replaces_another_does_not_inherit_its_unknown_fields():
    api = Api(source_context={"file_name": "a"})
    api.source_context.MergeFromString(b"\x10\x07")
    with pytest.raises(StateUnreadable, match="source_context"):
        after_turns(Api, encode(api), lambda _: Api(source_context={"file_name": "b"}))


def test_unknown_fields_are_preserved_in_a_state_that_is_embedded_json():
    stored = encode(json.dumps({"lines": [TEA, MILK], "gift": True}))
    stored = after_turns(pydantic.RootModel[pydantic.Json[Cart]], stored, lambda cart: cart.root.lines.reverse())
    assert {"lines": [MILK, TEA], "gift": True} == json.loads(decode(*stored))


def test_unknown_fields_are_preserved_in_embedded_json():
    class Order(pydantic.BaseModel):
        cart: pydantic.Json[Cart]
        saved: list[pydantic.Json[Line]]

    stored = encode({"cart": json.dumps({"lines": [TEA], "gift": True}), "saved": [json.dumps(MILK)] * 2})
    order = decode(*after_turns(Order, stored, lambda order: order.cart.lines.append(order.saved.pop())))
    assert {"lines": [TEA, MILK], "gift": True} == json.loads(order["cart"])
    assert [MILK] == [json.loads(line) for line in order["saved"]]


def test_unknown_fields_are_preserved_in_a_typed_dict_within_a_named_tuple():
    class Slot(NamedTuple):
        number: int
        row: Row

    class Shelf(pydantic.BaseModel):
        slot: Slot

    stored = after_turns(Shelf, encode({"slot": [7, TEA]}), lambda shelf: shelf.slot.row.update(count=2))
    assert {"slot": [7, TEA | {"count": 2}]} == decode(*stored)


T = TypeVar("T")


class PageDict(TypedDict, Generic[T]):
    rows: list[T]


@dataclass
class Page(Generic[T]):
    rows: list[T]


@pydantic.dataclasses.dataclass
class AliasedPage:
    items: list[Row] = pydantic.Field(alias="rows")


@pytest.mark.parametrize("kind", [PageDict[Row], Page[Row], AliasedPage])
def test_unknown_fields_are_preserved_in_generic_classes_and_under_aliases(kind):
    book = pydantic.create_model("Book", pages=(list[kind], ...))
    pages = [{"rows": [TEA], "title": "drinks"}, {"rows": [MILK]}]
    stored = after_turns(book, encode({"pages": pages}), lambda state: state.pages.reverse())
    assert {"pages": pages[::-1]} == decode(*stored)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("kind", [Row, pydantic.create_model("Row", item=(str, ...), count=(int, ...))])
def test_dict_is_refused_if_pydantic_would_drop_one_of_its_keys(kind):
    shelf = pydantic.create_model("Shelf", rows=(list[kind], ...))
    with pytest.raises(PayloadError, match="Row has no field 'note'"):
        after_turns(shelf, encode({"rows": []}), lambda state: state.rows.append(TEA))
