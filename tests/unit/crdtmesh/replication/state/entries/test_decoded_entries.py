"""Memory follows the data: cold entries are packed, and overwritten values are freed."""

import tracemalloc

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import CHANGES_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries import decoded_entries
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, connected, increment

BUDGET = 8
OPTIONS = ReplicationOptions(decoded_entries_max=BUDGET)
KEYS = [EntryKey("shop", f"item-{number}", "PNCounter") for number in range(40)]


def increment_all(mesh):
    for key in KEYS:
        mesh.update("a", key, increment())
        mesh.drain()


def decoded(mesh, node):
    return sum(isinstance(mesh[node].replica.peek(key), Entry) for key in KEYS)


def test_written_received_and_read_entries_stay_within_the_budget():
    mesh = connected("ab", OPTIONS)
    increment_all(mesh)
    for node in "ab":
        assert decoded(mesh, node) <= BUDGET
        assert {1} == {mesh.value(node, key) for key in KEYS}
        assert decoded(mesh, node) <= BUDGET + 1


@pytest.fixture
def growing(monkeypatch):
    """A node whose budget can grow from BUDGET to 256 entries."""
    monkeypatch.setattr(decoded_entries, "DECODED_ENTRIES_MIN", BUDGET)
    return Mesh("a", options=ReplicationOptions(decoded_entries_max=256))


@pytest.mark.stand_in
def test_budget_grows_only_for_entries_that_are_used_again_and_falls_when_memory_is_short(growing):
    increment_all(growing)
    assert decoded(growing, "a") <= BUDGET + 2
    for _ in range(3):
        increment_all(growing)
    assert len(KEYS) == decoded(growing, "a")
    for _ in range(len(KEYS) // BUDGET + 1):
        growing["a"].replica.relieve()
        growing.drain()
    assert decoded(growing, "a") <= BUDGET


@pytest.mark.slow
@pytest.mark.stand_in
def test_budget_shrinks_while_entries_are_used_only_once(growing):
    for _ in range(4):
        increment_all(growing)
    for number in range(400):
        growing.update("a", STOCK._replace(key=f"new-{number}"), increment())
        growing.drain()
    assert len(growing["a"].replica._systems.decoded.queue) <= BUDGET + 2


def test_hot_entry_stays_decoded():
    mesh = Mesh("a", options=OPTIONS)
    hot = mesh.update("a", STOCK, increment()).entry
    for key in KEYS:
        mesh.update("a", key, increment())
        assert hot is mesh.update("a", STOCK, increment()).entry
        mesh.drain()


@pytest.mark.parametrize("log_rows", [3, 50])
def test_entry_that_is_packed_before_or_after_its_checkpoint_keeps_its_value_and_version(log_rows):
    mesh = Mesh("a", options=ReplicationOptions(decoded_entries_max=BUDGET, checkpoint_log_rows=log_rows))
    for count in (1, 2, 3):
        increment_all(mesh)
        assert {count} == {mesh["a"].replica.peek(key).version for key in KEYS}
    mesh.restart("a")
    assert {3} == {mesh.value("a", key) for key in KEYS}


def test_entry_of_a_running_turn_is_not_packed():
    mesh = Mesh("a", options=OPTIONS)
    mesh.update("a", STOCK, increment())
    view = mesh["a"].replica.snapshot(STOCK)
    increment_all(mesh)
    mesh["a"].replica.apply(Update(STOCK, [increment()], view=view), wall_ms=mesh.wall_ms)
    view.close()
    assert 2 == mesh.value("a", STOCK)


@pytest.mark.slow
def test_overwritten_values_stay_within_the_budget_for_recent_changes():
    mesh = Mesh("a")
    tracemalloc.start()
    try:
        for number in range(600):
            draft = EntryKey("shop", f"draft-{number // 30}", "LWWRegister")
            mesh.update("a", draft, Operation("set", (bytes(50_000),)))
            mesh["a"].flush()
            mesh["a"].replica.persisted(mesh["a"].unsynced.pop().seq, now_ns=0)
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < 2 * CHANGES_BYTES_MAX
