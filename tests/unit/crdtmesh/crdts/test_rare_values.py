"""Unusual arguments and clocks must not make replicas diverge, block a state, or raise an unexplained error."""

from __future__ import annotations

import time
from typing import Any

import pytest

from crdtmesh.crdts import HybridClock, Operation, ReplicaTable, State, registry
from crdtmesh.crdts.errors import InvalidOperation


def state(name: str, number: int, **settings: HybridClock) -> State[Any]:
    return State(registry.get(name), ReplicaTable(), replica_id=bytes([number]) * 16, **settings)


def test_clock_shared_by_several_states_causes_no_divergence() -> None:
    a, b = state("LWWRegister", 1, clock=HybridClock(b"\xff" * 16)), state("LWWRegister", 2)
    for each, value in ((a, "a"), (b, "b")):
        each.apply(Operation("set", (value,)), now_ms=1_000)
    for one, other in ((a, b), (b, a)):
        one.join_encoded(other.encode(), now_ms=1_000)

    assert a.value == b.value


@pytest.mark.slow
def test_a_document_of_many_empty_lists_is_refused_before_it_locks_its_map() -> None:
    shelf = state("UWMap", 1)
    with pytest.raises(InvalidOperation, match="split it"):
        shelf.apply(Operation("update", ("k", "JsonDocument", "set", ["x"], [[]] * 50_000)))

    assert {} == shelf.value


def test_an_update_of_several_fields_wins_over_all_that_it_has_seen() -> None:
    x, y, z = (state("JsonDocument", number) for number in (1, 2, 3))
    x.apply(Operation("set", (["b"], "far")), now_ms=10**9)
    y.join_encoded(x.encode(), now_ms=1_000)  # beyond the drift that its clock accepts
    z.apply(Operation("set", (["b"], "z")), now_ms=9 * 10**8)
    y.apply(Operation("update", ([], {"a": 1, "b": "y"})), now_ms=1_000)
    y.join_encoded(z.encode(), now_ms=1_000)

    assert {"a": 1, "b": "y"} == y.value


def test_an_empty_text_may_be_set_by_a_list_of_arguments() -> None:
    text = state("Text", 1)
    text.apply(Operation("set", ["milk"]))
    text.apply(Operation("set", [""]))

    assert "" == text.value


@pytest.mark.parametrize("name", ["PNCounter", "GCounter", "BoundedCounter"])
@pytest.mark.parametrize("sign", [1, -1])
def test_amounts_with_thousands_of_digits_are_refused_with_a_message(name: str, sign: int) -> None:
    with pytest.raises(InvalidOperation, match="<int>"):
        state(name, 1).apply(Operation("increment", (sign * 10**5_000,)))


def test_time_in_parts_of_a_millisecond_is_refused_before_anything_changes() -> None:
    register = state("LWWRegister", 1)
    with pytest.raises(TypeError, match="whole milliseconds"):
        register.apply(Operation("set", ("x",)), now_ms=time.time() * 1000)

    assert register.value is None


def test_bytes_may_come_in_any_buffer() -> None:
    basket = state("ORSet", 1)
    basket.apply(Operation("add", ("milk",)))
    copy = state("ORSet", 2)
    copy.join_encoded(bytearray(basket.encode()))

    assert basket.value == copy.value
