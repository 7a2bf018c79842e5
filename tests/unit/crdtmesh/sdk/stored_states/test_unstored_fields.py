"""A turn fails if it changes a field that is not stored, unless that field is derived, a helper or a cache."""

import threading
from dataclasses import dataclass, field
from typing import TypedDict

import pytest
from pydantic import BaseModel, Field

from crdtmesh.sdk import LWWMap
from crdtmesh.wire.payloads import PayloadError, decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns


@dataclass
class WithoutInit:
    count: int = field(init=False, default=0)


@dataclass
class Reset:
    count: int = field(init=False)

    def __post_init__(self):
        self.count = 0


class Excluded(BaseModel):
    name: str = ""
    count: int = Field(default=0, exclude=True)


@dataclass
class Derived:
    prices: list[int] = field(default_factory=list)
    total: int = field(init=False)

    def __post_init__(self):
        self.total = sum(self.prices)


@dataclass
class Helped:
    prices: list[int] = field(default_factory=list)
    lock: object = field(init=False, default_factory=threading.Lock)
    cache: dict = field(init=False, default_factory=dict, compare=False)


class Session(BaseModel):
    prices: list[int] = []
    token: object = Field(default_factory=object, exclude=True)


def count(value):
    value.count += 1


def add_price(value):
    value.prices.append(5)
    getattr(value, "cache", {})["last"] = 5


def in_state(kind, stored, change):
    return decode(*after_turns(kind, encode(stored), change))


def in_nested_state(kind, stored, change):
    outer = TypedDict("outer", {"all": list[kind]})  # noqa: UP013 - the class is a variable
    return in_state(outer, {"all": [stored]}, lambda state: change(state["all"][0]))["all"][0]


def in_map(kind, stored, change, *, is_put=False):
    state = LWWMap[kind]({"k": stored})
    change(value := state["k"])
    if is_put:
        state["k"] = value
    return decode(*encode(state.pending[-1].arguments[1])) if state.pending else stored


def put_in_map(kind, stored, change):
    return in_map(kind, stored, change, is_put=True)


PLACES = pytest.mark.parametrize("run", [in_state, in_nested_state, in_map, put_in_map])


@PLACES
@pytest.mark.parametrize(
    ("kind", "option"), [(WithoutInit, "init=False"), (Reset, "init=False"), (Excluded, "exclude=True")]
)
def test_change_that_would_be_lost_fails_its_turn(run, kind, option):
    with pytest.raises(PayloadError, match=f"{kind.__name__}.count has {option}, so its change would be lost"):
        run(kind, {}, count)


@PLACES
@pytest.mark.parametrize("kind", [Derived, Helped, Session])
def test_derived_field_helper_and_cache_do_not_fail_a_turn(run, kind):
    assert {"prices": [2]} == run(kind, {"prices": [2]}, lambda _: None)
    assert {"prices": [2, 5]} == run(kind, {"prices": [2]}, add_price)


@PLACES
def test_value_that_was_stored_before_its_field_was_excluded_stays_usable(run):
    stored = {"name": "ann", "count": 3}
    assert "ann" == run(Excluded, stored, lambda _: None)["name"]
    assert {"name": "ben"} == run(Excluded, stored, lambda value: setattr(value, "name", "ben"))
