"""Entry numbers, which rows on disk may still refer to after the entry is gone."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.levels import voters_key
from crdtmesh.replication.log.checkpoint import JOB_PREFIX
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.voter_lists import VoterLists
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.replication.state.entries.packing import write_row
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from tests.unit.crdtmesh.replication.mesh import Mesh, add, remove


def make(table: ShardEntries, key: str) -> Entry:
    return table.make(EntryName(key, "ORSet"), registry.get("ORSet"))


def test_entry_recreated_before_settle_gets_its_old_number() -> None:
    table = ShardEntries("shop", ReplicaTable())
    milk, eggs = make(table, "milk"), make(table, "eggs")
    table.drop(milk)
    assert [0] == table.dropped
    assert 2 == make(table, "bread").number
    assert 0 == make(table, "milk").number
    assert ([], ["milk"]) == (table.dropped, [entry.name.key for entry in table.returned])
    assert (-1, 1) == (milk.number, eggs.number)


def test_number_of_a_dropped_entry_is_reused_only_after_settle() -> None:
    table = ShardEntries("shop", ReplicaTable())
    table.drop(make(table, "milk"))
    table.settle()
    assert ([], []) == (table.dropped, table.returned)
    assert [0, 1] == [make(table, key).number for key in ("bread", "milk")]


def test_recreated_entry_that_is_taken_back_counts_as_dropped_again() -> None:
    table = ShardEntries("shop", ReplicaTable())
    table.drop(make(table, "milk"))
    table.drop_unused(make(table, "milk"))
    assert ([0], []) == (table.dropped, table.returned)
    table.drop_unused(make(table, "eggs"))
    assert 1 == make(table, "bread").number


def test_entry_that_is_dropped_twice_reserves_only_one_number() -> None:
    table = ShardEntries("shop", ReplicaTable())
    table.drop(make(table, "milk"))
    table.drop(make(table, "milk"))
    assert ([0], []) == (table.dropped, table.returned)


def test_voter_lists_are_found_among_other_entries_until_they_are_empty() -> None:
    mesh = Mesh("a")
    mesh.update("a", EntryKey("_mesh", "actors/x", "ORSet"), add("milk"))
    for system in ("homes", "shops"):
        mesh.update("a", voters_key(system), add(f"node of {system}"))
    assert {"node of homes", "node of shops"} == everyone(mesh)
    mesh.update("a", voters_key("homes"), remove("node of homes"))
    assert {"node of shops"} == everyone(mesh)
    mesh["a"].sync()
    mesh.restart("a")
    assert {"node of shops"} == everyone(mesh)


def test_view_of_a_repacked_entry_has_a_new_version_after_each_change():
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=1))
    key, views = EntryKey("_mesh", f"{JOB_PREFIX}1", "ORSet"), []
    for element in ("milk", "eggs"):
        mesh.update("a", key, add(element))
        mesh.settle()
        views.append(mesh["a"].replica.peek(key))
    assert [PackedEntry, PackedEntry] == [type(view) for view in views]
    assert views[0].version < views[1].version


def rows_of(*keys: str) -> list[bytes]:
    data_type = registry.get("ORSet")
    return [write_row(EntryName(key, "ORSet"), data_type, data_type.bottom(), ReplicaTable()) for key in keys]


def test_bulk_restored_rows_keep_their_numbers_and_leave_gaps_free() -> None:
    table = ShardEntries("shop", ReplicaTable())
    assert table.restore_rows((0, 1), rows_of("a", "b"))
    assert table.restore_rows((4, 7), rows_of("c", "d"))
    table.restored()
    assert [("a", 0), ("b", 1), ("c", 4), ("d", 7)] == [(name.key, number) for name, number in table.names()]
    assert [6, 5, 3, 2, 8] == [make(table, str(number)).number for number in range(5)]


@pytest.mark.parametrize("numbers", [(0, 2), (5, 10_000_000)])
def test_bulk_restore_declines_numbers_that_are_taken_or_out_of_bounds(
    numbers: tuple[int, int],
) -> None:
    table = ShardEntries("shop", ReplicaTable())
    assert table.restore_rows((0,), rows_of("a"))
    assert not table.restore_rows(numbers, rows_of("b", "c"))
    assert 1 == len(table)


@pytest.mark.parametrize("keys", [("b", "b"), ("b", "a")])
def test_one_name_under_two_numbers_is_refused(keys: tuple[str, str]) -> None:
    table = ShardEntries("shop", ReplicaTable())
    assert table.restore_rows((0,), rows_of("a"))
    with pytest.raises(ValueError, match="same name"):
        table.restore_rows((1, 2), rows_of(*keys))


def everyone(mesh: Mesh) -> frozenset[str]:
    replica = mesh["a"].replica
    return VoterLists(replica._kernel).everyone()


def test_names_are_listed_in_order_from_any_position_while_entries_change() -> None:
    table = ShardEntries("shop", ReplicaTable())

    def keys(prefix: str = "", after: tuple[str, str] = ("", "")) -> list[str]:
        return [name.key for name, _ in table.sorted_names(prefix, after)]

    milk = make(table, "milk")
    make(table, "eggs")
    table.make(EntryName("milk", "PNCounter"), registry.get("PNCounter"))
    assert ["eggs", "milk", "milk"] == keys()
    make(table, "bread")
    assert ["bread", "eggs", "milk", "milk"] == keys()
    assert ["milk"] == keys(after=("milk", "ORSet"))
    assert ["milk", "milk"] == keys("m", ("eggs", "ORSet"))
    rest = table.sorted_names(after=("bread", "ORSet"))
    table.drop(milk)
    make(table, "apples")
    assert ["eggs", "milk"] == [name.key for name, _ in rest]
    assert ["apples", "bread", "eggs", "milk"] == keys()
