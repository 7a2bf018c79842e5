"""Durability modes: which writes wait for the disk, and when deferred writes are flushed."""

from __future__ import annotations

import pytest

from crdtmesh.common.durations import NEVER_MS
from crdtmesh.replication.options import POSTPONED_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add

BRIEF = EntryKey("shop", "brief", "ORSet")
NEVER = EntryKey("shop", "never", "ORSet")
OPTIONS = ReplicationOptions(durability_rules=(("brief", 100), ("never", NEVER_MS)))


@pytest.fixture
def mesh() -> Mesh:
    made = Mesh("ab", options=OPTIONS)
    made.connect_all()
    made.drain()
    return made


@pytest.mark.parametrize("key", [BRIEF, NEVER])
def test_update_with_relaxed_durability_is_acknowledged_and_sent_before_it_is_written(
    mesh: Mesh, key: EntryKey
) -> None:
    mesh.update("a", key, add("milk"), ticket="t")
    mesh["a"].flush()
    assert ["t"] == mesh["a"].committed
    assert [] == mesh["a"].unsynced
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    assert ("milk",) == mesh.value("b", key)
    mesh["b"].flush()
    assert [] == mesh["b"].unsynced


def test_interval_update_is_written_on_every_node_when_the_interval_ends(mesh: Mesh) -> None:
    for _ in range(10):
        mesh.advance(10)  # until the checks of ended runs have become rare
        mesh.drain()
    mesh.update("a", BRIEF, add("milk"))
    mesh["a"].flush()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    assert mesh.now_ns + 100_000_000 == mesh["a"].replica.next_deadline_ns()
    mesh.advance(0.1)
    for name in "ab":
        mesh["a" if name == "a" else "b"].sync()
        mesh.restart(name)
        assert ("milk",) == mesh.value(name, BRIEF)


def test_update_with_durability_none_is_written_with_the_next_commit(mesh: Mesh) -> None:
    mesh.update("a", NEVER, add("milk"))
    mesh["a"].flush()
    mesh.advance(0.5)
    mesh["a"].flush()
    assert [] == mesh["a"].unsynced
    mesh.update("a", LIST, add("eggs"))
    mesh["a"].sync()
    mesh.restart("a")
    assert (("milk",), ("eggs",)) == (mesh.value("a", NEVER), mesh.value("a", LIST))


def test_updates_with_durability_none_are_written_when_their_backlog_is_large(mesh: Mesh) -> None:
    assert 5 * 240_000 > POSTPONED_BYTES_MAX
    for number in range(5):
        mesh.update("a", NEVER, add("x" * 240_000 + str(number)))
        mesh["a"].flush()
    assert 1 == len(mesh["a"].unsynced)


def test_unwritten_update_is_lost_in_a_crash_unless_a_peer_has_it(mesh: Mesh) -> None:
    mesh.update("a", BRIEF, add("milk"))
    mesh["a"].flush()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    mesh.restart("a")
    assert mesh.value("a", BRIEF) is None
    mesh.connect("a", "b")
    mesh.settle()
    assert [("milk",)] * 2 == mesh.values(BRIEF)


def test_sync_update_still_waits_for_the_disk_next_to_relaxed_updates(mesh: Mesh) -> None:
    mesh.update("a", LIST, add("eggs"), ticket="sync")
    mesh["a"].flush()
    mesh.update("a", BRIEF, add("milk"), ticket="brief")
    mesh["a"].flush()
    assert [] == mesh["a"].committed  # its caller may have seen what is not on disk yet
    assert [] == mesh["a"].sent
    mesh["a"].sync()
    assert ["sync", "brief"] == mesh["a"].committed


def test_one_sync_entry_makes_its_whole_batch_wait_for_the_disk(mesh: Mesh) -> None:
    other = EntryKey("shop", "{brief}/other", "ORSet")
    batch = [(EntryKey("shop", "brief", "ORSet"), [add("milk")]), (other, [add("eggs")])]
    mesh["a"].replica.apply(Update(*batch[0], batch[1:]), ticket="t", wall_ms=mesh.wall_ms)
    mesh["a"].flush()
    assert [] == mesh["a"].committed
    assert 1 == len(mesh["a"].unsynced)


def test_shutdown_writes_the_postponed_records(mesh: Mesh) -> None:
    mesh.update("a", NEVER, add("milk"))
    mesh["a"].flush()
    mesh["a"].replica.settle()
    (group,) = mesh["a"].replica.take_outgoing()
    assert isinstance(group, Persist)
    mesh["a"].disk.apply(group.records)
    mesh.restart("a")
    assert ("milk",) == mesh.value("a", NEVER)


def test_checkpoint_keeps_postponed_updates(mesh: Mesh) -> None:
    mesh = Mesh("a", options=ReplicationOptions(durability_rules=(("*", 100),), checkpoint_log_rows=3))
    for number in range(20):
        mesh.update("a", LIST, add(number))
        mesh["a"].sync()
        mesh.advance(0.06)
    mesh["a"].replica.settle()
    mesh["a"].sync()
    mesh.restart("a")
    assert tuple(range(20)) == mesh.value("a", LIST)


def test_disk_failure_is_reported_even_if_nothing_waited_for_the_commit(mesh: Mesh) -> None:
    mesh.update("a", BRIEF, add("milk"))
    mesh.advance(0.1)
    mesh["a"].flush()
    mesh["a"].replica.persist_failed(mesh["a"].unsynced[0].seq, "full")
    mesh["a"].replica.barrier("t")
    mesh["a"].flush()
    assert ["t"] == mesh["a"].failed


def test_postponed_records_are_not_written_after_a_disk_failure(mesh: Mesh) -> None:
    mesh.update("a", LIST, add("eggs"))
    mesh["a"].flush()
    mesh.update("a", BRIEF, add("milk"))
    mesh["a"].flush()
    mesh["a"].replica.persist_failed(mesh["a"].unsynced[0].seq, "full")
    mesh.advance(0.2)
    mesh["a"].flush()
    wanted_ns = mesh["a"].replica.next_deadline_ns()
    assert wanted_ns is None or wanted_ns > mesh.now_ns


def test_pushes_from_a_peer_share_a_commit_if_nothing_waits_for_them(mesh: Mesh) -> None:
    for element in ("eggs", "milk"):
        mesh.update("a", LIST, add(element))
        mesh["a"].sync()
        for message in mesh.take_sent("a"):
            mesh.deliver("a", message)
        mesh["b"].flush()
    assert [] == mesh["b"].unsynced
    mesh.advance(0.02)
    mesh["b"].flush()
    (group,) = mesh["b"].unsynced
    assert 2 == len(group.records)


def push_element(mesh: Mesh, element: int) -> None:
    """Delivers an update of node `a` to node `b`, which then ticks as its driver would."""
    mesh.update("a", LIST, add(element))
    mesh["a"].sync()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    mesh.advance(0)
    mesh["b"].flush()


def test_stream_of_pushes_is_written_after_200_ms(mesh: Mesh) -> None:
    for element in range(20):
        push_element(mesh, element)
        assert [] == mesh["b"].unsynced
        mesh.advance(0.01)
    mesh["b"].flush()
    (group,) = mesh["b"].unsynced
    assert 20 == len(group.records)


def test_idle_node_writes_a_push_immediately(mesh: Mesh) -> None:
    mesh.now_ns += 50_000_000
    push_element(mesh, 1)
    assert 1 == len(mesh["b"].unsynced)


def test_pushed_update_is_on_disk_before_it_is_revealed(mesh: Mesh) -> None:
    mesh.update("a", LIST, add("eggs"))
    mesh["a"].sync()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    mesh["b"].flush()
    mesh["b"].replica.barrier("reader")
    mesh["b"].flush()
    assert [] == mesh["b"].committed
    mesh["b"].sync()
    assert ["reader"] == mesh["b"].committed
