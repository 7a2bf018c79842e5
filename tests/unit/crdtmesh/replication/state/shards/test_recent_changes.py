"""An entry's recent changes: their values, their writers, and their memory use."""

from __future__ import annotations

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards import recent_changes
from crdtmesh.replication.state.shards.recent_changes import CHANGES_PER_COPY, EntryChange, RecentChanges
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, PRICE, STOCK, Mesh, add, connected, increment, remove


def changes(mesh: Mesh, node: str, key: EntryKey = LIST, count: int = 1_000) -> list[EntryChange]:
    return mesh[node].replica.changes(key, count)


def readings(found: list[EntryChange]) -> list[PlainValue]:
    """Returns an entry's values, starting before the first change. None means that the entry did not exist."""
    shown = [found[0].before, *(change.after for change in found)]
    return [None if each is None else each.value for each in shown]


def test_each_change_is_reported_with_its_values_and_its_writer() -> None:
    mesh = connected("ab")
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.advance(1)
    mesh.update("b", LIST, remove("milk"), add("eggs"))
    mesh.drain()
    mesh.update("a", LIST, Operation("clear"))
    mesh.drain()

    a, b = (mesh[name].replica.replica_id for name in "ab")
    for node in "ab":
        found = changes(mesh, node)
        assert [None, ("milk",), ("eggs",), None] == readings(found)
        assert [(a,), (b,), (a,)] == [change.replica_ids for change in found]
        assert 1_000 == found[1].at_ms - found[0].at_ms


def test_repair_is_reported_as_one_change_with_all_its_writers() -> None:
    mesh = connected("abc")
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    for other in "ab":
        mesh.disconnect(other, "c")
    mesh.update("a", LIST, add("eggs"))
    mesh.update("b", LIST, add("tea"))
    mesh.update("c", LIST, remove("milk"))
    mesh.drain()
    for other in "ab":
        mesh.connect(other, "c")
    mesh.settle()

    last = changes(mesh, "c")[-1]
    assert last.after is not None
    assert {"eggs", "tea"} == set(last.after.value)
    writers = {writer for change in changes(mesh, "c") for writer in change.replica_ids}
    assert {mesh[name].replica.replica_id for name in "abc"} == writers


def test_busy_entry_keeps_its_last_changes_without_evicting_others() -> None:
    mesh = Mesh("a")
    mesh.update("a", PRICE, Operation("set", (5,)))
    for _ in range(5 * CHANGES_PER_COPY + 7):
        mesh.update("a", STOCK, increment())

    found = changes(mesh, "a", STOCK)
    assert CHANGES_PER_COPY + 7 == len(found)
    assert list(range(4 * CHANGES_PER_COPY, 5 * CHANGES_PER_COPY + 8)) == readings(found)
    assert [5 * CHANGES_PER_COPY + 6, 5 * CHANGES_PER_COPY + 7] == readings(changes(mesh, "a", STOCK, 1))
    assert [None, 5] == readings(changes(mesh, "a", PRICE))


def test_all_entries_share_one_memory_budget() -> None:
    mesh = Mesh("a")
    recent = mesh["a"].replica.recent
    recent._half_bytes_max = 50_000
    for number in range(1_000):
        mesh.update("a", EntryKey("shop", f"k{number}", "LWWRegister"), Operation("set", ("x" * 100,)))

    kept = [number for number in range(1_000) if changes(mesh, "a", EntryKey("shop", f"k{number}", "LWWRegister"))]
    assert 20 < len(kept) < 100_000 // 600
    assert list(range(kept[0], 1_000)) == kept


def test_often_changed_large_entry_records_only_writer_and_time() -> None:
    mesh = Mesh("a")
    keys = [EntryKey("shop", f"k{number}", "ORSet") for number in range(40)]
    for key in keys:
        mesh.update("a", key, *(add("x" * 1_000 + str(number)) for number in range(60)))
    mesh["a"].sync()
    mesh.restart("a")
    for key in keys:
        mesh.update("a", key, add("more"))

    are_known = [changes(mesh, "a", key)[-1].is_known for key in keys]
    assert are_known[0]
    assert not are_known[-1]
    assert recent_changes._CREDIT_MAX // 60_000 <= sum(are_known) < len(keys)
    assert all(change.replica_ids for key in keys for change in changes(mesh, "a", key))


def test_replay_records_nothing_and_the_next_change_shows_the_loaded_value() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.restart("a")
    assert [] == changes(mesh, "a")
    mesh.update("a", LIST, add("eggs"))
    assert [("milk",), ("eggs", "milk")] == readings(changes(mesh, "a"))


def test_changes_of_companion_entries_are_not_recorded() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    replica.recent.cause = "why"
    replica.apply(Update(LIST, [add("milk")], operation_id="once"), wall_ms=1)
    assert ["why"] == [change.cause for change in changes(mesh, "a")]
    assert [LIST] == list(replica.recent._younger)


def test_empty_record_returns_no_changes() -> None:
    assert [] == RecentChanges().of(LIST, 0, 10)


def test_large_change_records_only_writer_and_time() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, *(add(f"{number:04} {'text' * 30}") for number in range(4_000)))
    mesh.update("a", LIST, add("milk"))
    found = changes(mesh, "a")

    assert [False, False] == [change.is_known for change in found]
    assert [mesh["a"].replica.replica_id] * 2 == [writer for change in found for writer in change.replica_ids]
    assert 10_000 > mesh["a"].replica.recent._younger_bytes  # the elements themselves are not retained
