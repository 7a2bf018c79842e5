"""The pushes of one batch are merged in order, and peers show every write soon, without anti-entropy."""

from __future__ import annotations

import random

import pytest

from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import PUSH_BATCH_NS, SHARDS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.push.merging import MERGED_BYTES_MAX
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, kind_of, remove

MILLISECOND_NS = 1_000_000
COUNTERS = [EntryKey("shop", f"counter-{number}", "PNCounter") for number in range(40)]


def batching_mesh(names: str = "ab") -> Mesh:
    """Returns linked nodes with production's batching. Node `a` has just sent a push, so its next ones wait."""
    mesh = Mesh(names, options=ReplicationOptions(push_batch_ns=PUSH_BATCH_NS))
    mesh.connect_all()
    mesh.drain()
    mesh.advance(0.01)
    commit(mesh, STOCK)
    mesh.drain()
    for node in mesh.nodes.values():
        node.events.clear()
    return mesh


def commit(mesh: Mesh, *keys: EntryKey) -> None:
    """Increments counters at node `a` in one commit."""
    for key in keys:
        mesh.update("a", key, increment())
    mesh["a"].sync(now_ns=mesh.now_ns)


def end_batch(mesh: Mesh) -> int:
    """Delivers the waiting pushes of node `a`, and returns their number."""
    mesh.advance(PUSH_BATCH_NS / 1e9)
    return sum(1 for source, message in mesh.drain() if source == "a" and kind_of(message) is Kind.PUSH)


def run_until(mesh: Mesh, until_ns: int) -> None:
    """Advances time like a driver, which ticks only at the deadlines that the replicas ask for."""
    while (due_ns := min(node.replica.next_deadline_ns() or until_ns for node in mesh.nodes.values())) < until_ns:
        mesh.advance(max(1_000, due_ns - mesh.now_ns) / 1e9)
        mesh.drain()
    mesh.now_ns = max(mesh.now_ns, until_ns)


def changed_keys(mesh: Mesh, name: str) -> list[EntryKey]:
    return [change.key for change in mesh[name].of(Changed)]


def test_commits_of_a_batch_are_one_push_that_keeps_each_change_in_order() -> None:
    mesh = batching_mesh()
    keys = [*COUNTERS[:6], STOCK, COUNTERS[0], STOCK]
    for key in keys:
        commit(mesh, key)
    assert 1 == end_batch(mesh)
    assert keys == changed_keys(mesh, "b")
    assert [3, 3] == mesh.values(STOCK)


def test_merged_push_is_replayed_after_a_restart_of_its_receiver() -> None:
    mesh = batching_mesh()
    for key in (STOCK, COUNTERS[0], STOCK):
        commit(mesh, key)
    end_batch(mesh)
    mesh.advance(0.2)
    mesh["b"].sync()
    mesh.restart("b")
    assert mesh.digests("a") == mesh.digests("b")


def test_large_push_and_other_system_keep_their_places_in_a_batch() -> None:
    mesh = batching_mesh()
    elsewhere = EntryKey("depot", "stock", "PNCounter")
    commit(mesh, STOCK)
    mesh.update("a", LIST, add("x" * MERGED_BYTES_MAX))
    commit(mesh)
    for key in (STOCK, STOCK, elsewhere, STOCK):
        commit(mesh, key)
    assert 5 == end_batch(mesh)
    assert [STOCK, LIST, STOCK, STOCK, elsewhere, STOCK] == changed_keys(mesh, "b")


def test_small_push_that_removes_many_elements_is_not_merged() -> None:
    mesh = batching_mesh()
    mesh.update("a", LIST, *map(add, range(1_100)))
    commit(mesh)
    end_batch(mesh)
    commit(mesh, STOCK)
    mesh.update("a", LIST, *map(remove, range(1_100)))
    commit(mesh)
    commit(mesh, STOCK)
    assert 3 == end_batch(mesh)


def test_batch_with_more_sections_than_a_message_allows_is_split() -> None:
    mesh = batching_mesh()
    keys = list({mesh["a"].replica.shard_of(key): key for key in COUNTERS}.values())[:9]
    commits = SHARDS_MAX // len(keys) + 1
    for _ in range(commits):
        commit(mesh, *keys)
    assert 2 == end_batch(mesh)
    assert [commits, commits] == mesh.values(keys[-1])


def test_uncommitted_write_is_not_part_of_a_merged_push() -> None:
    mesh = batching_mesh()
    commit(mesh, STOCK)
    commit(mesh, STOCK)
    mesh.update("a", STOCK, increment())
    mesh.advance(PUSH_BATCH_NS / 1e9)
    mesh["a"].flush()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    assert [4, 3] == mesh.values(STOCK)


def test_commit_that_nobody_awaits_wakes_the_driver_to_schedule_its_push() -> None:
    mesh = batching_mesh()
    mesh.update("a", STOCK, increment())
    mesh["a"].flush()
    (group,) = mesh["a"].unsynced
    assert mesh["a"].replica.persisted(group.seq, now_ns=mesh.now_ns)


@pytest.mark.parametrize("seed", range(3))
def test_peers_show_every_write_within_9_ms(seed: int) -> None:
    mesh, rng = batching_mesh("abc"), random.Random(seed)
    written_ns = [mesh.now_ns]
    for _ in range(100):
        run_until(mesh, mesh.now_ns + rng.choice((1, 1, 1, 2, 7, 12)) * MILLISECOND_NS)
        due = sum(1 for time_ns in written_ns if time_ns <= mesh.now_ns - 9 * MILLISECOND_NS)
        assert min(mesh.values(STOCK)) >= due
        mesh.advance(0)
        if rng.random() < 0.1:
            mesh.update("a", LIST, add(f"{mesh.now_ns}" + "x" * MERGED_BYTES_MAX))
        commit(mesh, STOCK)
        written_ns.append(mesh.now_ns)
        mesh.drain()
    run_until(mesh, mesh.now_ns + 9 * MILLISECOND_NS)
    assert [101] * 3 == mesh.values(STOCK)
    assert mesh.agree()
