"""A replica's explanation of one key."""

from __future__ import annotations

from crdtmesh.replication.explain.explanation import INTERVALS_MAX
from crdtmesh.replication.outputs import EntryKey, Explanation, Writer
from crdtmesh.replication.state.entries.keyspace import shard_number
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove


def explain(mesh: Mesh, node: str, key: EntryKey = LIST) -> Explanation:
    return mesh[node].replica.explain(key)


def test_explanation_lists_dots_and_last_events_per_replica_id_including_removals() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"), add("eggs"))
    mesh.drain()
    mesh.update("b", LIST, remove("milk"))
    mesh.drain()
    found = explain(mesh, "a")
    a, b = mesh["a"].replica.replica_id, mesh["b"].replica.replica_id
    writers = {writer.replica_id: writer for writer in found.writers}
    assert Writer(a, ((2, 2),), 1, 2, ((1, 2),), ((1, 2),), 0) == writers[a]
    assert Writer(b, (), 0, 1, ((1, 1),), ((1, 1),), 0) == writers[b]
    assert ("eggs",) == found.value
    assert a == found.own_replica_id
    assert shard_number(LIST.key, 16) == found.shard


def test_fingerprints_are_equal_only_for_equal_states() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    same = explain(mesh, "a").fingerprint
    assert same == explain(mesh, "b").fingerprint
    mesh.update("a", LIST, add("eggs"))
    assert same != explain(mesh, "a").fingerprint


def test_deleted_entry_has_no_state_but_still_lists_its_writers() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"), remove("milk"))
    found = explain(mesh, "a")
    assert (False, None, b"") == (found.found, found.value, found.fingerprint)
    assert [2] == [writer.last for writer in found.writers]


def test_explanation_of_an_unwritten_key_has_only_its_shard() -> None:
    mesh = Mesh("a")
    found = explain(mesh, "a", STOCK)
    assert (False, 0, ()) == (found.found, found.version, found.writers)
    assert shard_number(STOCK.key, 16) == found.shard


def test_explaining_changes_nothing() -> None:
    mesh = Mesh("a")
    explain(mesh, "a", EntryKey("nobody", "has", "ORSet"))
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    explain(mesh, "a", STOCK)
    explain(mesh, "a", EntryKey("shop", "other", "PNCounter"))
    assert ["shop"] == mesh["a"].replica.systems()
    assert [] == mesh["a"].replica.take_outgoing()


def test_explanation_of_scattered_dots_is_bounded() -> None:
    mesh = Mesh("a")
    other = EntryKey("shop", "{list}2", "ORSet")
    for number in range(3 * INTERVALS_MAX):
        mesh.update("a", EntryKey("shop", "{list}1", "ORSet"), add(number))
        mesh.update("a", other, add(number))
    [writer] = explain(mesh, "a", other).writers
    assert INTERVALS_MAX == len(writer.live)
    assert 3 * INTERVALS_MAX == writer.live_count
    assert 6 * INTERVALS_MAX == writer.last
