"""Live objects act as the Python collections and numbers that they resemble."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable
from typing import Any

import pytest

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk import (
    BoundedCounter,
    GSet,
    JsonDocument,
    LWWMap,
    LWWRegister,
    MVRegister,
    ORMap,
    ORMultiMap,
    ORSet,
    PNCounter,
    PNCounterMap,
    RWMap,
    TwoPhaseSet,
)
from crdtmesh.wire import payloads


@pytest.mark.parametrize(
    ("state", "alike", "other"),
    [
        (JsonDocument({"l": [1, {"n": [2]}]}), {"l": [1, {"n": [2]}]}, {"l": [1, {"n": [3]}]}),
        (ORSet(["a", 1]), {1, "a"}, {True, "a"}),
        (GSet(["a"]), {"a"}, {"a", "b"}),
        (TwoPhaseSet(["a"]), ORSet(["a"]), "a"),
        (MVRegister([1, 2]), [2, 1], [2]),
        (LWWMap({"k": [1]}), {"k": [1]}, {"k": [1], "l": 1}),
        (PNCounterMap({"k": 1}), {"k": 1}, {}),
        (ORMultiMap({"k": [1]}), {"k": [1]}, {"k": []}),
        (LWWRegister([1]), [1], [1, 2]),
        (PNCounter(3), 3, 4),
        (PNCounter(3), PNCounter(3), None),
    ],
)
def test_live_object_equals_its_plain_value(state: Any, alike: Any, other: Any) -> None:
    assert state == alike
    assert alike == state
    assert state != other


def test_counter_of_zero_is_false() -> None:
    assert [False, True, False] == list(map(bool, (PNCounter(), PNCounter(-1), BoundedCounter())))


def test_objects_within_a_document_are_found_by_what_they_read_as() -> None:
    lines = JsonDocument({"lines": [{"n": 1}, {"n": 2}, [3]]})["lines"]
    assert {"n": 2} in lines
    assert [3] in lines
    assert {"n": 3} not in lines
    assert 1 == lines.index({"n": 2})
    lines.remove({"n": 2})
    assert ((3,), {"n": 1}) == (lines.pop(), lines.pop(0))
    assert [] == lines
    with pytest.raises(ValueError, match="not in the list"):
        lines.remove(1)


def test_parts_of_a_document_can_be_put_elsewhere_in_it() -> None:
    doc = JsonDocument({"lines": [{"n": [1]}, {"n": [2]}], "first": {}})
    doc["first"] = doc["lines"][0]
    doc["lines"] = [line for line in doc["lines"] if line["n"] != [1]]
    doc["lines"].append(doc["first"]["n"])
    assert {"lines": [{"n": [2]}, [1]], "first": {"n": [1]}} == doc


def test_list_that_is_emptied_while_it_is_read_ends_where_it_ends() -> None:
    lines = JsonDocument({"lines": [1, 2, 3, 4]})["lines"]
    for line in lines:
        lines.remove(line)
    assert [2, 4] == lines == lines[0:9]


@pytest.mark.parametrize("make", [LWWMap, JsonDocument, lambda fields: JsonDocument({"in": fields})["in"]])
def test_map_supports_the_dict_interface(make: Callable[[Any], Any]) -> None:
    state = make({"a": 1, "b": [2]})
    assert state == dict(state) == {**state} == dict(state.items())
    assert ({"a", "b"}, 1, None, 5) == (state.keys(), state.get("a"), state.get("z"), state.get("z", 5))
    assert ((2,), 5, 7, 1) == (state.pop("b"), state.pop("b", 5), state.setdefault("c", 7), state.setdefault("a", 7))
    state.update({"a": 2})
    assert {"a": 2, "c": 7} == state
    with pytest.raises(KeyError):
        state.pop("b")


def test_map_of_defaults_gives_those_of_the_caller_first() -> None:
    assert (0, None, 5) == (PNCounterMap()["k"], PNCounterMap().get("k"), PNCounterMap().get("k", 5))


@pytest.mark.parametrize(
    "change",
    [
        lambda: LWWMap().put(1, "x"),
        lambda: LWWMap().update({1: "x"}),
        lambda: PNCounterMap().increment(1),
        lambda: ORMultiMap().add_binding(1, "x"),
        lambda: ORMultiMap().put(1, ["x"]),
        lambda: ORMap()[1, PNCounter],
        lambda: RWMap().remove(1),
        lambda: JsonDocument().__setitem__(1, "x"),
        lambda: JsonDocument({"o": {}})["o"].__setitem__(1, "x"),
    ],
)
def test_non_string_key_is_refused_at_once(change: Callable[[], Any]) -> None:
    with pytest.raises(InvalidOperation, match="expected text as a key, got 1"):
        change()


def test_map_of_typed_values_asks_for_the_type() -> None:
    with pytest.raises(InvalidOperation, match=r"expected a key and a type, such as \['ab', PNCounter\]"):
        ORMap()["ab"]


def test_answer_may_hold_live_objects() -> None:
    doc = JsonDocument({"lines": [{"n": 1}]})
    answer = payloads.encode({"doc": doc, "line": doc["lines"][0], "set": ORSet(["a"]), "count": PNCounter(2)})
    assert {"doc": {"lines": [{"n": 1}]}, "line": {"n": 1}, "set": ["a"], "count": 2} == payloads.decode(*answer)


@pytest.mark.parametrize(
    "read",
    [
        lambda: LWWRegister({"a": 1}).value,
        lambda: MVRegister([[{"a": 1}]]).value[0][0],
        lambda: MVRegister([{"a": 1}]).value[0],
        lambda: next(iter(ORSet([{"a": 1}]))),
        lambda: LWWMap({"a": 1}).value,
        lambda: LWWMap({"k": {"a": 1}})["k"],
        lambda: PNCounterMap({"a": 1}).value,
        lambda: JsonDocument({"a": 1}).value,
        lambda: JsonDocument({"k": {"a": 1}})["k"].value,
    ],
)
def test_what_is_read_from_a_state_cannot_be_changed_but_copied(read: Callable[[], Any]) -> None:
    value = read()
    for name, *arguments in (
        ("__setitem__", "b", 2),
        ("__delitem__", "a"),
        ("__ior__", {"b": 1}),
        ("update", {"b": 1}),
        ("pop", "a"),
        ("clear",),
    ):
        with pytest.raises(TypeError, match="write that to the state"):
            getattr(value, name)(*arguments)
    assert {"a": 1} == value
    for ordinary in (dict(value), value.copy(), copy.deepcopy(value), value | {}):
        ordinary["a"] = 2
        assert {"a": 2} == ordinary
    assert '{"a": 1}' == json.dumps(value)
    assert payloads.encode({"a": 1}) == payloads.encode(value)


def test_state_from_a_python_set_has_the_same_order_in_every_process() -> None:
    assert tuple("abcdefghij") == ORSet(set("abcdefghij")).value
