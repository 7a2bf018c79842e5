"""Which shard a key belongs to, and what a system shares."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import SYSTEMS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.keyspace import co_located, shard_number
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove


@pytest.mark.parametrize(
    ("key", "decides"),
    [
        ("plain", "plain"),
        ("cart/{alice}", "alice"),
        ("{alice}/{bob}", "alice"),
        ("{}cart", "{}cart"),
        ("cart}{alice", "cart}{alice"),
        ("cart{", "cart{"),
        ("a{b{c}d", "b{c"),
    ],
)
def test_first_non_empty_hash_tag_selects_the_shard(key: str, decides: str) -> None:
    assert decides == co_located(key)


def test_shard_of_a_key_never_changes_between_versions() -> None:
    """These values are fixed, because changing them would separate every existing cluster from its data."""
    assert [1, 13, 3] == [shard_number(key, 16) for key in ("stock", "list", "cart/{alice}")]
    assert shard_number("alice", 16) == shard_number("cart/{alice}", 16)


def test_keys_spread_evenly() -> None:
    counts = [0] * 16
    for number in range(16_000):
        counts[shard_number(f"key{number}", 16)] += 1
    assert 850 < min(counts)
    assert 1150 > max(counts)


def test_two_types_under_one_key_share_a_shard() -> None:
    mesh = Mesh("a")
    mesh.update("a", EntryKey("shop", "milk", "PNCounter"), increment())
    mesh.update("a", EntryKey("shop", "milk", "ORSet"), add("fresh"))
    assert 1 == len(list(mesh["a"].replica._systems))


def test_a_flush_of_many_shards_is_one_row_and_one_message() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.drain()
    rows = len(mesh["a"].disk.log)
    for number in range(64):
        mesh.update("a", EntryKey("shop", f"key{number}", "ORSet"), add(1))
    mesh["a"].sync()
    assert 1 == len(mesh["a"].disk.log) - rows
    assert 1 == len(mesh.take_sent("a"))


def test_peers_with_another_number_of_shards_refuse_each_other() -> None:
    mesh = Mesh("ab")
    other = Mesh("b", options=ReplicationOptions(shards=4))
    mesh.nodes["b"] = other["b"]
    mesh.connect_all()
    mesh.update("a", STOCK, increment())
    mesh.update("b", STOCK, increment())
    mesh.drain()
    assert ["shard_count"] * 2 == [mesh.rejections(name)[0] for name in "ab"]
    assert [1, 1] == mesh.values(STOCK)


@pytest.mark.parametrize("log_rows", [1, 1000])
def test_data_with_another_number_of_shards_is_refused(log_rows: int) -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=4, checkpoint_log_rows=log_rows))
    for number in range(3):
        mesh.update("a", LIST, add(number))
        mesh["a"].sync()
    again = Mesh("a")
    with pytest.raises(CorruptRecord, match="the data has 4; set shards=4"):
        again["a"].replica.load(mesh["a"].disk.load())


def test_updates_that_do_nothing_leave_neither_entries_nor_systems() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    for number in range(SYSTEMS_MAX + 1):
        key = EntryKey(f"typo-{number}", "k", "PNCounter")
        with pytest.raises(InvalidOperation):
            mesh.update("a", key, increment(-1))
        mesh.update("a", key._replace(type_name="ORSet"), remove("milk"))
        nothing = [(key, [increment(0)]), (key._replace(type_name="ORSet"), [remove("milk")])]
        assert replica.apply(Update(*nothing[0], nothing[1:]), wall_ms=mesh.wall_ms).event is None
    assert [] == replica.systems()
    mesh.update("a", STOCK, increment())
    mesh.update("a", LIST, remove("milk"))
    assert 1 == sum(len(shard.entries) for shard in replica._systems)


def _typos(mesh: Mesh, count: int) -> None:
    """Creates `count` systems with one entry each, and empties those entries."""
    for number in range(count):
        key = EntryKey(f"typo-{number}", "k", "ORSet")
        mesh.update("a", key, add("milk"))
        mesh.update("a", key, remove("milk"))
        mesh.drain()


@pytest.mark.slow
def test_empty_systems_do_not_count_toward_the_system_limit() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    _typos(mesh, SYSTEMS_MAX + 10)
    mesh.update("a", STOCK, increment())
    mesh.drain()

    assert [1, 1] == mesh.values(STOCK)
    assert [[], []] == [mesh.rejections(name) for name in "ab"]


@pytest.mark.slow
def test_system_that_does_not_fit_in_a_digest_is_still_repaired() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    _typos(mesh, SYSTEMS_MAX + 10)
    mesh.disconnect("a", "b")
    late = EntryKey("typo-3", "k", "ORSet")
    mesh.update("a", late, add("late"))
    mesh.update("b", EntryKey("zoo", "k", "ORSet"), add("lion"))
    mesh.connect("a", "b")
    mesh.settle()

    assert [("late",), ("late",)] == mesh.values(late)
    assert [("lion",), ("lion",)] == mesh.values(EntryKey("zoo", "k", "ORSet"))
    assert [[], []] == [mesh.rejections(name) for name in "ab"]


def test_systems_with_entries_are_bounded() -> None:
    mesh = Mesh("a")
    for number in range(SYSTEMS_MAX):
        mesh.update("a", EntryKey(f"system-{number}", "k", "ORSet"), add("milk"))
    with pytest.raises(LimitExceeded, match="delete all entries of a system"):
        mesh.update("a", STOCK, increment())
    mesh.update("a", EntryKey("system-7", "k", "ORSet"), remove("milk"))
    mesh.update("a", STOCK, increment())
    with pytest.raises(LimitExceeded, match="delete all entries of a system"):
        mesh.update("a", EntryKey("one-more", "k", "ORSet"), add("milk"))
