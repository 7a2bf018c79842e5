"""An entry that is too large for one repair message still arrives, through an atomic shard transfer."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import ENTRY_BYTES_MAX, REPAIR_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, increment, remove

ELEMENT_BYTES = 100_000
LARGE_BYTES = VALUE_SIZE_BYTES_MAX - 100
TOTAL = EntryKey("shop", "{orders}/total", "PNCounter")


def grown_apart(names: str) -> Mesh:
    """Returns a mesh in which each node has independently grown the same entry to its hard limit."""
    mesh = Mesh(names)
    for name in names:
        for number in range(ENTRY_BYTES_MAX // ELEMENT_BYTES - 1):
            mesh.update(name, LIST, add(f"{name}{number}".ljust(ELEMENT_BYTES)))
        mesh.drain()
    return mesh


@pytest.mark.slow
def test_entry_that_outgrew_its_limit_during_a_partition_converges() -> None:
    mesh = grown_apart("abc")
    mesh.update("a", EntryKey("shop", "small", "ORSet"), add("milk"))
    mesh.connect_all()
    mesh.settle()
    elements = mesh.value("c", LIST)
    assert isinstance(elements, tuple)
    assert len(elements) * ELEMENT_BYTES > 2 * REPAIR_BYTES_MAX - ENTRY_BYTES_MAX
    assert [] == [kind for name in "abc" for kind in mesh.alarms(name) if kind != "entry_large"]


@pytest.mark.slow
def test_node_restarts_with_an_oversized_entry() -> None:
    mesh = grown_apart("abc")
    mesh.connect_all()
    mesh.settle()
    mesh.restart("a")
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_oversized_entry_accepts_only_removals() -> None:
    mesh = grown_apart("ab")
    mesh.connect_all()
    mesh.settle()
    with pytest.raises(LimitExceeded, match="would exceed"):
        mesh.update("a", LIST, add("one more"))
    mesh.update("a", LIST, remove("a0".ljust(ELEMENT_BYTES)))
    mesh.update("b", LIST, Operation("clear"))
    mesh.settle()
    assert [None, None] == mesh.values(LIST)


def test_entry_size_limit_also_applies_to_removals_that_leave_state() -> None:
    mesh = Mesh("a")
    key = EntryKey("shop", "gone", "RWSet")
    for number in range(ENTRY_BYTES_MAX // ELEMENT_BYTES):
        mesh.update("a", key, remove(f"{number}".ljust(ELEMENT_BYTES)))
    with pytest.raises(LimitExceeded, match="would exceed"):
        mesh.update("a", key, remove("one more".ljust(ELEMENT_BYTES)))


@pytest.mark.slow
def test_batches_linked_by_one_entry_are_repaired_whatever_their_total_size() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", TOTAL, increment())
    mesh.drain()
    mesh.disconnect("a", "b")
    orders = REPAIR_BYTES_MAX // ELEMENT_BYTES + 10
    for number in range(orders):
        order = EntryKey("shop", f"{{orders}}/{number}", "LWWRegister")
        updates = [(order, [Operation("set", ("x" * ELEMENT_BYTES,))]), (TOTAL, [increment()])]
        mesh["a"].replica.apply(Update(*updates[0], updates[1:]), wall_ms=mesh.wall_ms)
        mesh["a"].sync()
    mesh.connect("a", "b")
    seen = set()
    for _ in range(40):
        if mesh.agree():
            break
        mesh.drain()
        found = len([entry for entry in mesh["b"].replica.entries("shop") if entry.key.type_name == "LWWRegister"])
        seen.add((mesh.value("b", TOTAL), found))
        mesh.advance()
    assert {(1, 0), (orders + 1, orders)} >= seen
    assert mesh.agree()
    assert [] == mesh.alarms("a")


@pytest.mark.slow
def test_rewritten_large_value_reaches_peers_by_push_repair_and_shard_transfer() -> None:
    mesh = Mesh("abc")
    key = EntryKey("shop", "plan", "LWWRegister")
    mesh.connect("a", "b")
    for text in "xyz":
        mesh.update("a", key, Operation("set", ([text * 10, bytes(LARGE_BYTES), {"text": text}],)))
        mesh.drain()
        assert mesh.value("a", key) == mesh.value("b", key)
    mesh.disconnect("a", "b")
    mesh.update("a", key, Operation("set", (b"a" * LARGE_BYTES,)))
    mesh.update("b", key, Operation("set", (b"b" * LARGE_BYTES,)))
    mesh.connect_all()
    mesh.settle()
    assert mesh.value("c", key) in (b"a" * LARGE_BYTES, b"b" * LARGE_BYTES)
    # Both writes have arrived, and the next write replaces both.
    mesh.update("c", key, Operation("set", (b"c" * LARGE_BYTES,)))
    mesh.settle()
    assert [b"c" * LARGE_BYTES] * 3 == mesh.values(key)
    assert [] == [kind for name in "abc" for kind in mesh.alarms(name) if kind != "entry_large"]
