"""The cost of an update is linear in its number of operations, not quadratic."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from crdtmesh.crdts import (
    JSON_DOCUMENT,
    OR_MAP,
    OR_SET,
    UW_MAP,
    CausalContext,
    Operation,
    ReplicaTable,
    State,
    registry,
)
from crdtmesh.crdts.core.batches import mutate_all, mutate_each
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.mutation import LocalMutation
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.core.values import encode
from crdtmesh.crdts.json import json_codec, json_tree
from crdtmesh.crdts.maps import map_or, map_uw
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.shard import Shard


def counted(monkeypatch: pytest.MonkeyPatch, module: Any, name: str) -> list[str]:
    """Patches a function, and returns a list that gets one item per call."""
    calls: list[str] = []
    function: Callable[..., Any] = getattr(module, name)

    def called(*arguments: Any) -> Any:
        calls.append(name)
        return function(*arguments)

    monkeypatch.setattr(module, name, called)
    return calls


def updated(operations: list[Operation], kind: str = "UWMap") -> Any:
    """Returns a map's value after one update."""
    shard = Shard("shops", HybridClock(bytes(16)), number=0, table=ReplicaTable())
    entry = shard.entries.make(EntryName("k", kind), registry.get(kind))
    shard.update(entry, operations, 1)
    return entry.value()


@pytest.mark.stand_in
def test_a_content_is_written_once_for_all_operations_of_an_update(monkeypatch: pytest.MonkeyPatch) -> None:
    written = counted(monkeypatch, map_uw, "encode_delta")
    value = updated([Operation("update", ("k", "ORSet", "add", number)) for number in range(200)])

    assert tuple(range(200)) == value["k"]["ORSet"]
    assert 1 == len(written)


@pytest.mark.stand_in
@pytest.mark.parametrize("inner", ["ORMap", "RWMap", "UWMap"])
@pytest.mark.parametrize("outer", ["ORMap", "RWMap", "UWMap"])
def test_a_content_within_other_maps_is_written_once_for_all_operations_of_an_update(
    monkeypatch: pytest.MonkeyPatch, outer: str, inner: str
) -> None:
    def add(key: str, number: int) -> Operation:
        return Operation("update", (key, inner, "update", "l", "UWMap", "update", "m", "ORSet", "add", number))

    written = counted(monkeypatch, map_uw, "encode_delta")
    value = updated([add(key, number) for number in range(100) for key in ("a", "b")], outer)

    assert tuple(range(100)) == value["b"][inner]["l"]["UWMap"]["m"]["ORSet"]
    assert 2 * (1 + [outer, inner].count("UWMap")) == len(written)


@pytest.mark.stand_in
def test_removing_other_keys_does_not_reencode_a_value(monkeypatch: pytest.MonkeyPatch) -> None:
    def add(key: str, number: int) -> Operation:
        return Operation("update", (key, "UWMap", "update", "l", "ORSet", "add", number))

    written = counted(monkeypatch, map_uw, "encode_delta")
    rounds = [(add("a", number), add("b", number), Operation("remove", ("b",))) for number in range(50)]
    value = updated([operation for each in rounds for operation in each], "ORMap")

    assert {"a": {"UWMap": {"l": {"ORSet": tuple(range(50))}}}} == value
    assert 1 + 50 == len(written)


def test_operations_of_one_update_see_what_the_ones_before_left() -> None:
    def add(key: str, element: int) -> Operation:
        return Operation("update", (key, "ORSet", "add", element))

    remove, clear = Operation("remove", ("a",)), Operation("clear")

    assert {"a": {"ORSet": (2,)}} == updated([add("a", 1), remove, add("a", 2)])
    assert {"b": {"ORSet": (1,)}} == updated([add("a", 1), add("b", 1), remove])
    assert {"a": {"ORSet": (3,)}} == updated([add("a", 1), add("b", 1), clear, clear, add("a", 3)])
    assert {} == updated([remove, add("a", 1), Operation("remove", ("a", "ORSet"))])
    assert {"a": {"ORSet": (1,)}} == updated([add("a", 1), Operation("remove", ("a", "LWWRegister"))])


def test_batched_operations_equal_separate_operations() -> None:
    operations = [Operation("update", (f"k{number % 5}", "ORSet", "add", number)) for number in range(40)]
    operations[20:20] = [Operation("remove", ("k1",)), Operation("update", ("k2", "ORSet", "remove", 2))]
    state = State(UW_MAP, ReplicaTable(), replica_id=bytes(16))
    for operation in operations:
        state.apply(operation)

    assert state.value == updated(operations)


def test_removing_a_key_looks_at_no_other_key(monkeypatch: pytest.MonkeyPatch) -> None:
    state = State(OR_MAP, ReplicaTable(), replica_id=bytes(16))
    for number in range(200):
        state.apply(Operation("update", (f"k{number}", "LWWRegister", "set", number)))
    state.apply(Operation("remove", ("k0",)))
    named = counted(monkeypatch, map_or, "key_and_type")
    for number in range(1, 50):
        state.apply(Operation("remove", (f"k{number}",)))

    assert 150 == len(state.value)
    assert len(named) < 10 * 49


def test_a_long_list_is_read_in_rows_and_written_to_the_same_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    state = State(JSON_DOCUMENT, ReplicaTable(), replica_id=bytes(16))
    state.apply(Operation("set", ([], {"list": tuple(range(3_000)), "keys": {f"k{n}": n for n in range(300)}})))
    state.apply(Operation("set", (["list", 700], "changed")))
    written, read = (
        counted(monkeypatch, json_codec._Encoder, "place"),
        counted(monkeypatch, json_codec._Decoder, "_element"),
    )
    other = State(JSON_DOCUMENT, ReplicaTable(), replica_id=b"b" * 16)
    other.join_encoded(state.encode())

    assert state.value == other.value
    assert state.encode() == other.encode()
    assert len(written) < 3 * 300  # each time, only the row with the changed element is written item by item
    assert len(read) < 20


def test_a_deletion_does_not_look_at_the_rest_of_a_document(monkeypatch: pytest.MonkeyPatch) -> None:
    looked = counted(monkeypatch, json_tree, "spans")  # a full scan that checks whether everything is removed
    document = State(JSON_DOCUMENT, ReplicaTable(), replica_id=bytes(16))
    document.apply(Operation("set", (["lines"], list(range(200)))))
    for _ in range(199):
        document.apply(Operation("delete", (["lines", 0],)))

    assert {"lines": (199,)} == document.value
    assert len(looked) < 3
    document.apply(Operation("clear"))
    assert {} == document.value


def test_contents_that_many_wrote_at_once_are_joined_without_a_copy_for_each(monkeypatch: pytest.MonkeyPatch) -> None:
    table = ReplicaTable()
    writers = [State(UW_MAP, table, replica_id=bytes([number]) * 16) for number in range(40)]
    for number, writer in enumerate(writers):
        writer.apply(Operation("update", ("k", "ORSet", "add", number)))
    for writer in writers[1:]:
        writers[0].join(writer)

    copied = counted(monkeypatch, CausalContext, "union")
    assert {"k": {"ORSet": tuple(range(40))}} == writers[0].value
    assert [] == copied


def test_decomposition_does_not_scan_the_state_for_each_part(monkeypatch: pytest.MonkeyPatch) -> None:
    state = State(OR_SET, ReplicaTable(), replica_id=bytes(16))
    for number in range(256):
        state.apply(Operation("add", (number,)))
    looked: list[int] = []
    restrict = type(OR_SET).restrict

    def seen(self: Any, store: Any, keep: Any) -> Any:
        looked.append(len(store.keys))
        return restrict(self, store, keep)

    monkeypatch.setattr(type(OR_SET), "restrict", seen)
    assert 256 == len(list(state.decompose()))
    assert sum(looked) < 256 * 20


def test_batch_of_a_set_has_the_delta_of_its_single_operations() -> None:
    table, store = ReplicaTable(), KeyedDots({encode(0): 1, encode(1): 2})
    choices = [Operation(name, (element,)) for name in ("add", "remove") for element in (0, 1, True)]

    def outcome(mutate: Callable[..., Any], operations: tuple[Operation, ...]) -> Any:
        mutation = LocalMutation(table, 0, last_n=2, clock=HybridClock(bytes(16)), now_ms=0)
        delta = mutate(OR_SET, store, operations, mutation)
        return mutation.next_dot(), delta and (delta.store.keys, list(delta.context))

    for operations in itertools.product([*choices, Operation("clear")], repeat=3):
        assert outcome(mutate_each, operations) == outcome(mutate_all, operations), operations
