import random

from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Reconciled
from crdtmesh.replication.replica import Replica
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, after_load


def _replica() -> Replica:
    return after_load(
        Replica(ReplicationOptions(), node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1_000)
    )


def _founder() -> Replica:
    replica = _replica()
    replica.bootstrap.create_mesh(wall_ms=0)
    return replica


def test_bootstrapping_node_becomes_a_voter_of_each_system_at_its_first_entry() -> None:
    voters = Voters("a", _founder(), wall_ms=lambda: 0)

    voters.changed("shops")

    assert ["a"] == voters.of("shops")


def test_node_registers_in_systems_that_were_written_before_there_were_voters() -> None:
    replica = _replica()
    voters = Voters("a", replica, wall_ms=lambda: 0)
    replica.update(LIST, [add("milk")], ticket=None, wall_ms=0)
    voters.changed(LIST.system)
    assert [] == voters.of(LIST.system)

    replica.bootstrap.create_mesh(wall_ms=0)
    voters.changed(MESH_SYSTEM)

    assert ["a"] == voters.of(LIST.system)


def test_node_without_known_voters_does_not_register_after_catching_up() -> None:
    voters = Voters("a", _replica(), wall_ms=lambda: 0)

    voters.caught_up(MESH_SYSTEM)

    assert [] == voters.of(MESH_SYSTEM)


def test_node_with_peers_becomes_a_voter_once_it_has_caught_up() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.enlist("b")
    voters = Voters("a", mesh["a"].replica, wall_ms=lambda: mesh.wall_ms)
    voters.changed("shops")

    assert [] == voters.of("shops")

    voters.caught_up("shops")

    assert ["a"] == voters.of("shops")


def test_leaving_node_does_not_register_when_it_catches_up() -> None:
    voters = Voters("a", _founder(), wall_ms=lambda: 0)
    voters.caught_up("shops")
    voters.leave()
    voters.remove("a")

    voters.caught_up("shops")

    assert [] == voters.of("shops")


def test_repeated_notifications_do_not_change_the_voter_list() -> None:
    replica = _founder()
    voters = Voters("a", replica, wall_ms=lambda: 0)
    voters.changed("shops")
    events = replica.summary()[0].events

    voters.caught_up("shops")
    voters.changed("shops")

    assert events == replica.summary()[0].events


def test_node_removed_during_a_partition_votes_again_after_catching_up() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist(*"abc")
    replica = mesh["c"].replica
    voters = Voters("c", replica, wall_ms=lambda: mesh.wall_ms)
    voters.caught_up(MESH_SYSTEM)
    assert replica.is_reconciled
    for peer in "ab":
        mesh.disconnect(peer, "c")
    Voters("a", mesh["a"].replica, wall_ms=lambda: mesh.wall_ms).remove("c")
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh["c"].events.clear()

    mesh.connect_all()
    mesh.settle()
    voters.entry_changed(voters_key(MESH_SYSTEM))
    assert not replica.is_reconciled, "the removed node must catch up before it counts again"
    mesh.settle()
    assert [Reconciled()] == mesh["c"].of(Reconciled)
    voters.caught_up(MESH_SYSTEM)
    mesh.drain()
    assert replica.is_reconciled
    assert ["a", "b", "c"] == mesh["a"].replica.voters("shop")


def test_non_voter_is_not_listed_and_not_waited_for() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist(*"ab")
    laptop = Voters("c", mesh["c"].replica, wall_ms=lambda: mesh.wall_ms, votes=False)
    assert frozenset("c") == mesh["a"].replica._quorum.recovery.unlisted

    laptop.caught_up(MESH_SYSTEM)
    laptop.caught_up("shops")
    mesh.settle()

    assert ["a", "b"] == mesh["c"].replica.voters("shops")
    assert frozenset() == mesh["a"].replica._quorum.recovery.unlisted
    mesh.acknowledge("c", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    assert ["write"] == mesh["c"].committed


def test_voter_that_becomes_a_non_voter_removes_itself_from_the_lists() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.enlist(*"ab")

    def start(name: str, *, votes: bool) -> None:
        replica = mesh[name].replica
        Voters(name, replica, wall_ms=lambda: mesh.wall_ms, votes=votes).caught_up(MESH_SYSTEM)

    start("b", votes=False)
    mesh.settle()
    assert ["a"] == mesh["a"].replica.voters("shops")

    start("a", votes=False)
    mesh.settle()
    assert ["a"] == mesh["b"].replica.voters("shops"), "the last voter stays on the list"

    start("b", votes=True)
    mesh.settle()
    assert ["a", "b"] == mesh["a"].replica.voters("shops")


def test_removal_deletes_a_node_from_all_voter_lists() -> None:
    replica = _founder()
    for name in ("a", "b"):
        Voters(name, replica, wall_ms=lambda: 0).caught_up("shops")
    voters = Voters("a", replica, wall_ms=lambda: 0)

    assert ["shops"] == voters.remove("b")
    assert [] == voters.remove("b")
    assert ["a"] == voters.of("shops")


def test_node_that_removes_the_last_voter_replaces_it() -> None:
    """This happens if a backup of a lost mesh is restored under another name.

    Otherwise no node could become a voter.
    """
    replica = _founder()
    Voters("a", replica, wall_ms=lambda: 0).caught_up("shops")
    voters = Voters("b", replica, wall_ms=lambda: 0)

    assert {"shops", MESH_SYSTEM} == {*voters.replace("a")}
    assert (["b"], ["b"]) == (voters.of("shops"), voters.of(MESH_SYSTEM))


def test_removed_node_is_not_enrolled_until_it_has_registered_again() -> None:
    # An issuer renews only the certificates of enrolled nodes.
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist(*"abc")
    issuer, removed = (Voters(name, mesh[name].replica, wall_ms=lambda: mesh.wall_ms) for name in "ac")
    for peer in "ab":
        mesh.disconnect(peer, "c")
    assert "c" in issuer.enrolled()

    issuer.remove("c")
    assert "c" not in issuer.enrolled()
    mesh.connect_all()
    assert "c" not in issuer.enrolled()
    mesh.settle()
    assert "c" not in issuer.enrolled()

    removed.caught_up(MESH_SYSTEM)
    mesh.settle()
    assert "c" in issuer.enrolled()
