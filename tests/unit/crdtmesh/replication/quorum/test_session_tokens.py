"""Session tokens: a read at another node waits until it has what an earlier answer showed."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.errors import TokenInvalid
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import LevelTimeout
from crdtmesh.replication.quorum.session_tokens import token_of
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import told


def await_token(mesh: Mesh, name: str, token: bytes, ticket: str) -> None:
    mesh[name].replica.await_token(token, ticket=ticket, timeout_ns=5_000_000_000, now_ns=mesh.now_ns)


def test_read_waits_until_the_events_of_its_token_are_applied() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    token = mesh["a"].replica.token(LIST)
    await_token(mesh, "b", token, "read")
    assert [] == mesh["b"].committed
    mesh.drain()
    assert ["read"] == mesh["b"].committed
    assert ("milk",) == mesh.value("b", LIST)


def test_token_whose_events_are_applied_waits_only_for_the_disk() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    await_token(mesh, "a", mesh["a"].replica.token(LIST), "read")
    mesh["a"].flush()
    assert [] == mesh["a"].committed
    mesh["a"].sync()
    assert ["read"] == mesh["a"].committed


def test_token_without_events_is_reached_at_once() -> None:
    mesh = Mesh("ab")
    await_token(mesh, "b", mesh["a"].replica.token(LIST), "read")
    mesh["b"].flush()
    assert ["read"] == mesh["b"].committed
    assert [] == mesh["b"].replica.systems(), "a token does not create a system"


def test_token_of_an_update_with_unknown_outcome_holds_only_the_nodes_own_events() -> None:
    mesh = Mesh("abc")
    mesh.connect("a", "b")
    mesh.update("b", LIST, add("eggs"))
    mesh.drain()
    await_token(mesh, "c", token_of(mesh["a"].replica.unsure_token(LIST)), "eggs")
    mesh.update("a", LIST, add("milk"))
    await_token(mesh, "c", token_of(mesh["a"].replica.unsure_token(LIST)), "milk")
    mesh["c"].flush()
    assert ["eggs"] == mesh["c"].committed
    mesh.connect_all()
    mesh.settle()
    assert ["eggs", "milk"] == mesh["c"].committed


def test_read_times_out_if_its_token_is_not_reached() -> None:
    mesh = Mesh("ab", compacts=False)  # without the checks of ended runs, no other timer is armed
    mesh.update("a", LIST, add("milk"))
    await_token(mesh, "b", mesh["a"].replica.token(LIST), "read")
    assert mesh.now_ns + 5_000_000_000 == mesh["b"].replica.next_deadline_ns()
    mesh.advance(5)
    mesh["b"].flush()
    assert [LevelTimeout("read", 0, 1)] == told(mesh, "b", "read")


def test_token_outlives_the_node_that_made_it() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    token = mesh["a"].replica.token(LIST)
    mesh.restart("c")
    await_token(mesh, "c", token, "read")
    mesh["c"].flush()
    assert ["read"] == mesh["c"].committed


@pytest.mark.parametrize("token", [b"", b"\x00", b"x" * 40, b"\xc1\xc1"])
def test_malformed_token_is_refused(token: bytes) -> None:
    mesh = Mesh("a")
    with pytest.raises(TokenInvalid) as refused:
        await_token(mesh, "a", token, "read")
    assert "not_applied" == refused.value.outcome


def test_token_of_a_cluster_with_other_shards_is_refused_and_leaves_no_replica_id() -> None:
    mesh, other = Mesh("a"), Mesh("b", options=ReplicationOptions(shards=2), seed=2)
    mesh.update("a", LIST, add("eggs"))
    other.update("b", LIST, add("milk"))
    with pytest.raises(TokenInvalid):
        await_token(mesh, "a", other["b"].replica.token(LIST), "read")
    strange = Mesh("b", seed=3)
    strange.update("b", LIST, add("milk"))
    await_token(mesh, "a", strange["b"].replica.token(LIST), "read")
    assert 1 == mesh["a"].replica.summary()[0].replica_ids


def test_token_of_a_nonexistent_shard_is_refused() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    token = mesh["a"].replica.token(LIST)
    table = ReplicaTable()
    reader = Reader(token, table)
    version, shards, system, _, applied = (
        reader.integer(),
        reader.integer(),
        reader.text(),
        reader.integer(),
        reader.context(),
    )
    writer = Writer(table)
    writer.integer(version)
    writer.integer(shards)
    writer.text(system)
    writer.integer(shards)
    writer.context(applied)
    with pytest.raises(TokenInvalid):
        await_token(mesh, "a", writer.finish(), "read")


def test_client_that_keeps_the_latest_token_for_each_prefix_reads_all_its_writes() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    kept = {}
    for name, element in (("a", "milk"), ("b", "eggs")):
        mesh.update(name, LIST, add(element))
        text = mesh[name].replica.session_token(LIST)
        kept[text.partition(".")[0]] = text
    for beginning, text in kept.items():
        await_token(mesh, "b", token_of(text), beginning)
    mesh["b"].sync()
    assert [text.partition(".")[0] for text in kept.values()][1:] == mesh["b"].committed, "b still lacks a's write"
    mesh.drain()
    assert sorted(kept) == sorted(map(str, mesh["b"].committed))
    assert ("eggs", "milk") == mesh.value("b", LIST)


def test_token_prefix_stays_the_same_while_the_disk_does() -> None:
    mesh = Mesh("a")
    beginnings = []
    for disk_id in ("0a0b", "0a0b", "0c0d", "", ""):
        replica = mesh.new_replica("a")
        replica.load((), disk_id=disk_id)
        beginnings.append(replica.session_token(LIST).partition(".")[0])
    assert beginnings[0] == beginnings[1]
    assert 4 == len(set(beginnings)), "another or unnamed disk gets a new prefix, because it may hold less data"


@pytest.mark.parametrize("text", ["", "3-0a0b", "3-0a0b.not base64!", "3.é"])
def test_text_without_a_token_is_refused(text: str) -> None:
    mesh = Mesh("a")
    with pytest.raises(TokenInvalid):
        await_token(mesh, "a", token_of(text), "read")
