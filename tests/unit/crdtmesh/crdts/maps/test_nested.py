"""Merging a map update visits only the entries that it names, unless it removes something elsewhere."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

import pytest

from crdtmesh.crdts.core.base import DataType, Delta, Touched
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import encode
from crdtmesh.crdts.counters.counter_pn import PN_COUNTER
from crdtmesh.crdts.maps.map_counter import PN_COUNTER_MAP, PNCounterMap
from crdtmesh.crdts.maps.map_or import OR_MAP
from crdtmesh.crdts.state import State


class Counted:
    """Wraps the counter type, and counts its merges."""

    def __init__(self) -> None:
        self.asked = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(PN_COUNTER, name)

    def absorb(self, store: Any, context: CausalContext, delta: Delta[Any]) -> tuple[Any, Touched]:
        self.asked += 1
        return PN_COUNTER.absorb(store, context, delta)


COUNTED: Any = Counted()


class CountedMap(PNCounterMap):
    name: ClassVar[str] = "CountedMap"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = PNCounterMap.operations
    inner: ClassVar[DataType[Any]] = COUNTED


def two_with(keys: int, kind: PNCounterMap) -> tuple[State[Any], State[Any]]:
    """Returns two converged replicas of a map with this number of keys."""
    table = ReplicaTable()
    a, b = (State(kind, table, replica_id=bytes([number]) * 16) for number in (1, 2))
    for number in range(keys):
        a.apply(Operation("increment", (f"key {number}",)))
    b.join(a)
    COUNTED.asked = 0
    return a, b


@pytest.mark.stand_in
def test_update_of_a_key_visits_no_other_key() -> None:
    a, b = two_with(500, CountedMap())
    delta = a.apply(Operation("increment", ("key 7", 2)))
    assert delta is not None
    b.join(delta)
    assert COUNTED.asked == 2  # at each side
    assert a == b


@pytest.mark.stand_in
def test_redelivered_update_joins_no_key() -> None:
    a, b = two_with(20, CountedMap())
    delta = a.apply(Operation("increment", ("key 7", 2)))
    assert delta is not None
    b.join(delta)
    COUNTED.asked = 0
    b.join(delta)
    assert 0 == COUNTED.asked
    assert a == b


def test_removal_is_found_under_a_key_that_the_delta_does_not_name() -> None:
    a, b = two_with(20, PN_COUNTER_MAP)
    delta = a.apply(Operation("remove", ("key 3",)))
    assert delta is not None
    assert not delta.store.keys
    assert [encode("key 3")] == b.join(delta)
    assert a == b


def test_copy_of_a_large_map_copies_a_value_on_write() -> None:
    a, _ = two_with(500, PN_COUNTER_MAP)
    store = a._store
    copied = a.data_type.copy(store)
    assert all(copied.keys[entry] is inner for entry, inner in store.keys.items())

    a.apply(Operation("increment", ("key 7", 5)))
    assert [encode("key 7")] == [entry for entry, inner in store.keys.items() if copied.keys[entry] is not inner]
    before = a.data_type.value(copied)
    assert isinstance(before, dict)
    assert {**before, "key 7": 6} == a.value


def test_copy_of_a_map_shares_no_value_that_is_changed_by_reading() -> None:
    letters = State(OR_MAP, ReplicaTable(), replica_id=bytes(16))
    letters.apply(Operation("update", ("a", "JsonDocument", "set", ["to"], "anna")))
    [inner] = letters._store.keys.values()
    [copied] = OR_MAP.copy(letters._store).keys.values()
    assert inner == copied
    assert inner is not copied


@pytest.mark.stand_in
def test_removing_everything_visits_no_key() -> None:
    a, b = two_with(500, CountedMap())
    delta = a.apply(Operation("clear"))
    assert delta is not None
    b.join(delta)
    assert COUNTED.asked == 0
    assert a == b
    assert {} == a.value
