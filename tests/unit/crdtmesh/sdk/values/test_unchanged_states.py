"""Changes of a state that storage would lose, although its JSON stays the same."""

import enum
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from typing import Any, TypedDict
from uuid import UUID

import pytest
from pydantic import BaseModel, PrivateAttr, create_model, field_validator, model_validator

from crdtmesh.sdk import LWWMap, LWWRegister
from crdtmesh.sdk.errors import InvalidValue
from crdtmesh.wire.payloads import PayloadError, decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")

DAY = date(2030, 1, 2)
ID = UUID(int=7)


class Color(enum.Enum):
    RED = "red"


class Floor(enum.Enum):
    TOP = 7


def model(counts):
    return create_model("Counts", counts=(counts, ...))


def record(counts):
    return dataclass(type("Counts", (), {"__annotations__": {"counts": counts}}))


def typed_dict(counts):
    return TypedDict("Counts", {"counts": counts})


# For each place of a dict: the state's class, the state's JSON, and the way from the state to the dict.
PLACES = {
    "model": (model, lambda counts: {"counts": counts}, lambda state: state.counts),
    "list in a model": (
        lambda counts: model(list[model(counts)]),
        lambda counts: {"counts": [{"counts": counts}]},
        lambda state: state.counts[0].counts,
    ),
    "dataclass": (record, lambda counts: {"counts": counts}, lambda state: state.counts),
    "TypedDict": (typed_dict, lambda counts: {"counts": counts}, lambda state: state["counts"]),
    "dict": (lambda counts: counts, lambda counts: counts, lambda state: state),
    "nested dict": (lambda counts: dict[str, counts], lambda counts: {"a": counts}, lambda state: state["a"]),
}

# The declared type of key, the key in JSON, and a key of another type that has the same JSON.
KEYS = [
    (date, "2030-01-02", "2030-01-02"),
    (UUID, str(ID), str(ID)),
    (Color, "red", "red"),
    (Decimal, "0.1", "0.1"),
    (Decimal, "0.1", 0.1),
    (str, "2030-01-02", DAY),
    (str, str(ID), ID),
    (str, "red", Color.RED),
    (str, "7", 7),
    (str, "true", True),
    (str, "0.5", 0.5),
]
MODEL_KEYS = [
    (int, "7", "7"),
    (bool, "true", "true"),
    (float, "0.5", "0.5"),
    (int, "7", Floor.TOP),
]
CASES = [(place, *keys) for place in PLACES for keys in KEYS + MODEL_KEYS * ("model" in place)]


def add(counts, key):
    counts[key] = 1


def replace(counts, key):
    counts.clear()
    counts[key] = 1


def read(_):
    return None


@pytest.mark.parametrize("edit", [add, replace])
@pytest.mark.parametrize(("place", "declared", "text", "key"), CASES)
def test_key_of_another_type_fails_its_turn_if_it_has_the_stored_value(place, declared, text, key, edit):
    kind_of, json_of, counts_of = PLACES[place]
    kind, stored = kind_of(dict[declared, int]), encode(json_of({text: 1}))

    assert stored == after_turns(kind, stored, read, read)
    for earlier in ([], [read]):
        with pytest.raises(PayloadError, match=r"the key .* would be read back as"):
            after_turns(kind, stored, *earlier, lambda state: edit(counts_of(state), key))


@pytest.mark.parametrize("counts", [dict, Any, list[dict] | dict])
@pytest.mark.parametrize("kind_of", [model, record])
def test_number_as_a_key_of_an_untyped_dict_fails_its_turn(kind_of, counts):
    with pytest.raises(PayloadError, match="the key 7 would be read back as '7'"):
        after_turns(kind_of(counts), encode({"counts": {"7": 1}}), lambda state: replace(state.counts, 7))


@pytest.mark.parametrize("is_map", [True, False])
@pytest.mark.parametrize(
    ("kind", "text"),
    [(model(dict[int, int]), "7"), (record(dict[date, int]), "2030-01-02")],
    ids=["model", "dataclass"],
)
def test_key_of_another_type_in_a_crdt_record_fails_its_turn(kind, text, is_map):
    stored = {"counts": {text: 1}}
    state = LWWMap[kind]({"a": stored}) if is_map else LWWRegister[kind](stored)
    state.commit()
    counts = (state["a"] if is_map else state.value).counts
    assert [] == state.pending

    add(counts, text)
    with pytest.raises(PayloadError, match="is text, but would be read back"):
        _ = state.pending


@pytest.mark.parametrize("key", [7, True, 0.5, DAY, ID, Color.RED])
def test_plain_crdt_value_refuses_a_key_that_is_not_text(key):
    with pytest.raises(InvalidValue, match="keys of a dict must be text"):
        LWWMap().put("a", {key: 1})


def test_object_of_another_class_with_the_same_json_fails_its_turn():
    @dataclass
    class Cat:
        name: str

    @dataclass
    class Dog:
        name: str

    with pytest.raises(PayloadError, match="a Dog would be read back as a Cat"):
        after_turns(
            record(Cat | Dog), encode({"counts": {"name": "a"}}), lambda state: setattr(state, "counts", Dog("a"))
        )


def test_read_after_a_write_is_compared_with_the_new_state():
    turns = [read, lambda state: add(state.counts, 7), read, lambda state: add(state.counts, "7")]
    kind, stored = model(dict[int, int]), encode({"counts": {}})

    assert {"counts": {"7": 1}} == decode(*after_turns(kind, stored, *turns[:-1]))
    with pytest.raises(PayloadError, match="the key '7' is text"):
        after_turns(kind, stored, *turns)


def test_repeated_reads_decode_the_state_no_more_often_than_one_read():
    decoded = []

    class Counted(BaseModel):
        counts: dict[int, int]

        @field_validator("counts")
        @classmethod
        def count(cls, counts):
            decoded.append(counts)
            return counts

    after_turns(Counted, encode({"counts": {"7": 1}}), *[read] * 10)

    assert 2 == len(decoded)


def test_read_succeeds_if_a_default_has_a_key_that_could_not_be_stored():
    @dataclass
    class Rooms:
        names: dict = field(default_factory=lambda: {7: "hall"})

    assert encode({}) == after_turns(Rooms, encode({}), read, read)


def test_key_is_checked_in_records_that_never_compare_equal():
    @dataclass(eq=False)
    class Room:
        counts: dict[date, int]

    kind, stored = record(list[Room]), encode({"counts": [{"counts": {"2030-01-02": 1}}]})

    assert stored == after_turns(kind, stored, read, read)
    with pytest.raises(PayloadError, match="is text, but would be read back as date"):
        after_turns(kind, stored, lambda state: add(state.counts[0].counts, "2030-01-02"))


def test_read_succeeds_if_records_refer_back_to_their_parent():
    class Line(BaseModel):
        counts: dict[int, int]
        _order: Any = PrivateAttr(None)

    class Order(BaseModel):
        lines: list[Line]

        def model_post_init(self, _):
            for line in self.lines:
                line._order = self

    stored = encode({"lines": [{"counts": {"7": 1}}]})

    assert stored == after_turns(Order, stored, read, read)
    with pytest.raises(PayloadError, match="the key '7' is text"):
        after_turns(Order, stored, lambda state: add(state.lines[0].counts, "7"))


def test_read_of_a_loaded_state_succeeds_after_its_validator_has_begun_to_refuse_it():
    is_expired = []

    class Offer(BaseModel):
        counts: dict[int, int]

        @model_validator(mode="after")
        def check(self):
            if is_expired:
                raise ValueError("expired")
            return self

    def expire(_):
        is_expired.append(True)

    stored = encode({"counts": {"7": 1}})

    assert stored == after_turns(Offer, stored, expire, read)
    is_expired.clear()
    with pytest.raises(PayloadError, match="the key '7' is text"):
        after_turns(Offer, stored, read, expire, lambda state: add(state.counts, "7"))


def test_read_succeeds_if_a_validator_only_takes_the_format_of_another_writer():
    class Imported(BaseModel):
        counts: dict[int, int]

        @model_validator(mode="before")
        @classmethod
        def rename(cls, stored):
            return {"counts": stored["Counts"]}

    stored = encode({"Counts": {"7": 1}})

    assert stored == after_turns(Imported, stored, read, read)
