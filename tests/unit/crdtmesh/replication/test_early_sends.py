"""Which messages leave a node before its own commit."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LEVEL_TIMEOUT_NS, PRICE, STOCK, Mesh, connected, increment, kind_of


def prepared(key: EntryKey = PRICE, options: ReplicationOptions | None = None) -> tuple[Mesh, Ballot]:
    """Returns the voters a, b and c with the non-voter d, and a ballot that they have promised to a."""
    mesh = connected("abcd", options)
    mesh.enlist("a", "b", "c")
    mesh.update("a", STOCK, increment())
    mesh.settle()
    mesh.prepare("a", key, ticket="prepare")
    mesh.drain()
    ballot = mesh.ballot("a", "prepare")
    assert ballot is not None
    return mesh, ballot


def write(mesh: Mesh, ballot: Ballot, value: str = "new", key: EntryKey = PRICE) -> None:
    replica = mesh["a"].replica
    update = Update(key, [Operation("set", (value,))], is_linearizable=True, early_under=ballot)
    run = replica.apply(update, wall_ms=mesh.wall_ms).event
    replica.acknowledge(
        value, key, run, level=MAJORITY, timeout_ns=LEVEL_TIMEOUT_NS, now_ns=mesh.now_ns, ballots={key: ballot}
    )


def deliver_unsynced(mesh: Mesh) -> set[Kind]:
    """Delivers what a sends without a sync, and returns the kinds of these messages."""
    mesh["a"].flush()
    sent = mesh.take_sent("a")
    for message in sent:
        mesh.deliver("a", message)
    return {kind_of(message) for message in sent}


def test_voters_get_a_write_before_the_commit_and_non_voters_after_it() -> None:
    mesh, ballot = prepared()
    write(mesh, ballot)
    assert {Kind.PUSH, Kind.ACCEPT} == deliver_unsynced(mesh)
    assert ["new", "new", "new", None] == mesh.values(PRICE)

    mesh.drain()
    assert "new" == mesh.value("d", PRICE)


def test_write_that_a_voter_has_accepted_is_acknowledged_only_after_the_local_commit() -> None:
    mesh, ballot = prepared()
    write(mesh, ballot)
    deliver_unsynced(mesh)
    for voter in "bc":
        mesh[voter].sync()
        for message in mesh.take_sent(voter):
            mesh.deliver(voter, message)
    mesh["a"].flush()
    assert "new" not in mesh["a"].committed

    mesh["a"].sync()
    assert "new" in mesh["a"].committed


@pytest.mark.parametrize("is_increment_first", [True, False])
def test_crdt_update_in_the_same_commit_holds_back_both_writes(is_increment_first: bool) -> None:
    mesh, ballot = prepared()
    steps = [lambda: mesh.update("a", STOCK, increment()), lambda: write(mesh, ballot)]
    for step in steps if is_increment_first else reversed(steps):
        step()
    assert set() == deliver_unsynced(mesh)

    mesh.drain()
    assert "new" in mesh["a"].committed


def test_write_after_a_crdt_update_waits_only_for_the_commit_of_that_update() -> None:
    mesh, ballot = prepared()
    mesh.update("a", STOCK, increment())
    mesh["a"].flush()
    write(mesh, ballot)
    assert set() == deliver_unsynced(mesh)

    first, _ = mesh["a"].unsynced
    mesh["a"].replica.persisted(first.seq, now_ns=mesh.now_ns)
    deliver_unsynced(mesh)
    assert 2 == mesh.value("b", STOCK)
    assert "new" == mesh.value("b", PRICE)


def test_crdt_update_after_an_early_write_waits_for_its_commit() -> None:
    mesh, ballot = prepared()
    write(mesh, ballot)
    deliver_unsynced(mesh)
    mesh.update("a", STOCK, increment())
    mesh.now_ns += SECOND_NS // 50  # past the batching of pushes
    mesh["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert set() == deliver_unsynced(mesh)


def test_unstored_push_of_a_peer_does_not_hold_back_a_write() -> None:
    mesh, ballot = prepared()
    mesh.advance(0.02)
    mesh.update("b", STOCK, increment())
    mesh["b"].sync()
    for message in mesh.take_sent("b"):
        mesh.deliver("b", message)
    assert not mesh["a"].replica.is_settled
    write(mesh, ballot)
    assert {Kind.PUSH, Kind.ACCEPT} == deliver_unsynced(mesh)


def test_write_of_the_mesh_system_waits_for_the_commit() -> None:
    key = PRICE._replace(system=MESH_SYSTEM)
    mesh, ballot = prepared(key)
    write(mesh, ballot, key=key)
    assert set() == deliver_unsynced(mesh)


def test_write_under_a_ballot_of_another_run_waits_for_the_commit() -> None:
    mesh, ballot = prepared()
    write(mesh, ballot._replace(replica_id=b"r" * 16))
    assert set() == deliver_unsynced(mesh)


def test_write_waits_for_the_commit_if_pushes_follow_a_tree() -> None:
    mesh, ballot = prepared(options=ReplicationOptions(push_interval_ns=SECOND_NS // 10))
    write(mesh, ballot)
    assert set() == deliver_unsynced(mesh)


def test_prepare_and_responses_wait_for_the_commit_of_an_early_write() -> None:
    mesh, ballot = prepared()
    write(mesh, ballot)
    deliver_unsynced(mesh)
    mesh.read_at("b", PRICE, level="all", ticket="read")
    mesh["b"].sync()
    for message in mesh.take_sent("b"):
        mesh.deliver("b", message)
    assert set() == deliver_unsynced(mesh)

    mesh.prepare("a", PRICE._replace(key="other"), ticket="other")
    assert set() == deliver_unsynced(mesh)


def test_peer_that_has_missed_an_early_write_does_not_get_the_next_before_that_commit() -> None:
    mesh, ballot = prepared()
    mesh.disconnect("a", "c")
    write(mesh, ballot, "first")
    deliver_unsynced(mesh)
    mesh.connect("a", "c")
    write(mesh, ballot, "second")
    deliver_unsynced(mesh)
    assert mesh.value("c", PRICE) is None
