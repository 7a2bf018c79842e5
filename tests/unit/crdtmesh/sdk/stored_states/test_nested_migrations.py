"""Each object within a state passes the upcasters of its class exactly once."""

import json
from dataclasses import dataclass, make_dataclass
from typing import Literal

import pydantic
import pytest
from typing_extensions import TypedDict

from crdtmesh.sdk import DefinitionError, evolves
from crdtmesh.sdk.stored_states.evolution import EventReader
from crdtmesh.sdk.stored_states.opaque import OpaqueType, StateUnreadable
from crdtmesh.wire.payloads import decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns

EUROS, CENTS = {"amount": 5}, {"amount": 500}


def to_cents(name, stored):
    stored["amount"] *= 100
    return stored


def price_class(name="Price", **evolution):
    kind = make_dataclass(name, [("amount", int)])
    return evolves(**evolution)(kind) if evolution else kind


Price = price_class(upcast=to_cents)


@evolves(upcast=to_cents)
class PriceDict(TypedDict):
    amount: int


@evolves(upcast=to_cents)
class PriceModel(pydantic.BaseModel):
    amount: int = 0


@dataclass
class Points:
    unit: Literal["points"]
    amount: int


def state_class(**fields):
    return pydantic.create_model("Till", visits=(int, 0), **{name: (kind, ...) for name, kind in fields.items()})


def visit(state):
    state.visits += 1


def visited(stored, *releases):
    for kind in releases:
        stored = after_turns(kind, stored, visit, visit)
    return stored


@pytest.mark.parametrize("kind", [Price, PriceDict, PriceModel])
@pytest.mark.parametrize(
    ("annotate", "wrap"),
    [
        (lambda kind: kind, lambda price: price),
        (lambda kind: dict[str, list[kind | None]] | None, lambda price: {"a": [price, None]}),
        (lambda kind: tuple[dict, kind], lambda price: [EUROS, price]),
        (lambda kind: list[Points | kind | str], lambda price: [price, {"unit": "points", "amount": 5}, "{ }"]),
        (lambda kind: pydantic.RootModel[list[kind]], lambda price: [price]),
        (lambda kind: pydantic.Json[kind], lambda price: json.dumps(price, separators=(",", ":"))),
    ],
)
def test_nested_object_is_upcast_once(kind, annotate, wrap):
    till = state_class(price=annotate(kind))
    assert wrap(CENTS) == decode(*visited(encode({"price": wrap(EUROS)}), till, till))["price"]


MIGRATED = visited(encode({"price": EUROS}), state_class(price=Price))


@pytest.mark.parametrize(
    "kind", [dict, state_class(price=price_class()), state_class(price=price_class("Cost", upcast=to_cents))]
)
def test_release_without_the_migrated_class_refuses_the_state(kind):
    with pytest.raises(StateUnreadable, match="migrated each Price"):
        OpaqueType(kind).read(*MIGRATED)


def test_appended_upcaster_runs_alone_and_the_earlier_release_refuses_its_result():
    stored = visited(MIGRATED, state_class(price=price_class(upcast=[to_cents, to_cents])))
    assert {"amount": 50_000} == decode(*stored)["price"]
    with pytest.raises(StateUnreadable, match="this Price has version 1"):
        visited(stored, state_class(price=Price))


@pytest.mark.parametrize("kind", [state_class(), state_class(price=price_class("Cost", was="Price", upcast=to_cents))])
def test_version_survives_a_release_that_lacks_the_field_or_renames_the_class(kind):
    assert CENTS == decode(*visited(MIGRATED, kind, state_class(price=Price)))["price"]


def test_outer_upcaster_may_move_stored_objects_and_add_instances():
    def split(name, stored):
        return {"net": stored["price"], "tip": Price(7)}

    till = evolves(upcast=split)(state_class(net=Price, tip=Price))
    for stored in (encode({"price": EUROS}), MIGRATED):
        assert till(net=Price(500), tip=Price(7)) == OpaqueType(till).decode(*stored)


def test_outer_upcaster_may_replace_a_migrated_class():
    till = evolves(upcast=lambda name, stored: {"price": stored["price"]["amount"]})(state_class(price=int))
    assert 500 == decode(*visited(MIGRATED, till, till))["price"]


def test_recursive_class_is_upcast_at_every_depth():
    class Tree(PriceModel):
        parts: list["Tree"] = pydantic.Field(default_factory=list)  # noqa: UP037 - users still write quotes

    assert Tree(amount=500, parts=[CENTS]) == OpaqueType(Tree).decode(*encode(EUROS | {"parts": [EUROS]}))


def test_event_within_a_state_is_upcast_only_if_it_does_not_fit():
    paid = price_class("Paid", upcast=lambda name, stored: {"amount": stored["euros"] * 100})
    EventReader(paid)
    stored = encode({"old": {"euros": 5}, "new": CENTS})
    assert {"old": paid(500), "new": paid(500)} == OpaqueType(dict[str, paid]).decode(*stored)


def test_failing_nested_upcaster_names_its_class():
    with pytest.raises(StateUnreadable, match=r"the upcaster of Price raised KeyError\('amount'\)"):
        OpaqueType(dict[str, Price]).read(*encode({"tea": {}}))


def test_object_is_refused_if_it_may_be_either_of_two_migrated_classes():
    with pytest.raises(StateUnreadable, match="may be a Price or a PriceModel"):
        OpaqueType(dict[str, Price | PriceModel]).read(*encode({"tea": {"euros": 5}}))


def test_two_migrated_classes_may_not_share_a_name():
    with pytest.raises(DefinitionError, match="called Price"):
        OpaqueType(state_class(net=Price, tip=price_class(upcast=[to_cents, to_cents])))


type Groups[T] = dict[str, list[T]]


def test_object_within_a_generic_alias_is_upcast():
    till = state_class(prices=Groups[Price])
    assert {"a": [CENTS]} == decode(*visited(encode({"prices": {"a": [EUROS]}}), till, till))["prices"]
