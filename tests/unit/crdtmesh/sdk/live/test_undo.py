"""A turn costs what it touches, a failed turn leaves no trace, and changed parts equal a full state."""

from __future__ import annotations

import copy
import dataclasses
import random
import tracemalloc
from typing import Any

import pytest

from crdtmesh.sdk import JsonDocument, LWWMap, LWWRegister, ORMap, PNCounter
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.sdk.live.undo import UndoDict

PARTS = {
    "LWWMap": 1,
    "PNCounterMap": 1,
    "ORMultiMap": (1,),
    "JsonDocument": {"l": (1,)},
    "ORMap": {"PNCounter": 1},
    "RWMap": {"PNCounter": 1},
    "UWMap": {"ORSet": (1,)},
}
KEYS = [f"k{number:04}" for number in range(2_000)]


def loaded(name: str, value: Any) -> Any:
    state = live_type(name)()
    state.load_value(value)
    return state


@pytest.mark.parametrize(
    ("name", "value", "turn"),
    [
        ("GSet", KEYS, "s.add('a')"),
        *[(name, KEYS, "s.remove('k0001'); s.add('a')") for name in ("ORSet", "RWSet", "TwoPhaseSet")],
        ("LWWMap", dict.fromkeys(KEYS, 1), "s.remove('k0001'); s['k0001'] = 2"),
        ("PNCounterMap", dict.fromkeys(KEYS, 1), "s.remove('k0001'); s.increment('a')"),
        ("ORMultiMap", {"k": KEYS}, "s.remove_binding('k', 'k0001'); s.add_binding('k', 'a')"),
        ("ORMap", dict.fromkeys(KEYS, PARTS["ORMap"]), "s['k0001', PNCounter].increment(len(s)); s.remove('k0001')"),
        ("JsonDocument", {"o": dict.fromkeys(KEYS, 1)}, "del s['o']['k0001']; s['o']['a'] = 1"),
        ("JsonDocument", {"l": KEYS}, "s['l'].pop(); s['l'].append(1); s['l'].move(0, 5); s['l'][1] = 2"),
    ],
)
def test_turn_is_undone_and_committed_without_a_copy(name: str, value: Any, turn: str) -> None:
    state, code = loaded(name, value), compile(turn, "turn", "exec")
    before = repr(state.value)

    def peak_bytes(end: Any) -> int:
        tracemalloc.start()
        try:
            exec(code, {"s": state, "PNCounter": PNCounter})
            end()
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    copy_bytes = 8 * len(KEYS)
    assert peak_bytes(state.roll_back) < copy_bytes
    assert before == repr(state.value)
    assert peak_bytes(state.commit) < copy_bytes
    assert before != repr(state.value)


@pytest.mark.parametrize("seed", range(10))
def test_undo_dict_keeps_the_order_of_a_dict(seed: int) -> None:
    rng, log = random.Random(seed), []
    committed = dict.fromkeys(rng.sample("abcdef", 3), 0)
    ours = UndoDict(log, committed)
    for turn in range(100):
        model = dict(committed)
        for key in rng.choices("abcdef", k=3):
            if key in model and rng.random() < 0.6:
                del ours[key], model[key]
            else:
                ours[key] = model[key] = turn
            if rng.random() < 0.2:
                assert list(model.items()) == list(ours.items())
        if rng.random() < 0.5:
            committed = model
            log.clear()
        while log:
            log.pop()()
        if rng.random() < 0.2:
            committed = dict(sorted(committed.items()))
            ours.sort()


@pytest.mark.parametrize(("name", "part"), PARTS.items())
def test_changed_keys_give_the_value_and_order_of_a_full_state(name: str, part: Any) -> None:
    state = loaded(name, dict.fromkeys("bcd", part))
    state.apply_parts({"a": part, "d": part}, ["c", "absent"])
    state.roll_back()
    assert [(key, part) for key in "abd"] == list(state.value.items())


@pytest.mark.parametrize("name", ["GSet", "RWSet", "TwoPhaseSet"])
def test_changed_elements_give_the_order_of_a_full_state(name: str) -> None:
    state = loaded(name, ["b", "c", "aa"])
    state.add("outside of a turn")
    state.apply_change(["a"], ["c"])
    assert ["a", "b", "aa"] == list(state)


def test_document_takes_changed_keys_at_any_depth() -> None:
    state = loaded("JsonDocument", {"n": 1, "o": {"b": 1, "c": 1}})
    state.apply_parts_at(["o"], {"a": (2,)}, ["c"])
    state.apply_parts_at(["n"], {}, [])
    state.apply_parts_at(["a", "b"], {"c": 3}, [])
    state.roll_back()
    assert repr({"a": {"b": {"c": 3}}, "n": {}, "o": {"a": (2,), "b": 1}}) == repr(state.value)


@dataclasses.dataclass
class Product:
    cents: int


def test_object_that_was_read_does_not_hide_a_change_from_the_node() -> None:
    state = LWWMap[Product]({"tea": Product(1)})
    assert Product(1) == state["tea"]
    state.apply_parts({"tea": {"cents": 2}}, [])
    assert Product(2) == state["tea"]
    state.load_value({"tea": {"cents": 3}})
    assert Product(3) == state["tea"]
    register = LWWRegister[Product](Product(1))
    assert Product(1) == register.value
    register.load_value({"cents": 2})
    assert Product(2) == register.value


@pytest.mark.parametrize("state", [LWWMap(), JsonDocument(), ORMap()["k", LWWMap]])
def test_shallow_copy_of_a_state_keeps_its_value(state: Any) -> None:
    state["a"] = 1
    before = copy.copy(state)
    state["a"] = 2
    assert {"a": 1} == before
    before.roll_back()
    assert {"a": 2} == state
