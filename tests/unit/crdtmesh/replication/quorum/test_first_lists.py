"""The first voter list: new nodes bootstrap immediately, unless they have already met an existing mesh."""

import pytest

from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import NON_VOTERS_KEY, voters_key
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import ReplicationOptions
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, kind_of, remove
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut
from tests.unit.crdtmesh.replication.quorum.voter_lists_helpers import work


def start(mesh: Mesh, *names: str) -> None:
    """Nodes that have found no others yet: each is the only one on its list."""
    for name in names:
        if name not in mesh.nodes:
            mesh.nodes[name] = type(mesh["a"])(name, mesh.new_replica(name))
        mesh.update(name, voters_key("_mesh"), add(name))
        mesh[name].sync()  # there is no peer to send it to


def started(names: str) -> Mesh:
    """Returns new nodes of a mesh that expects three nodes."""
    mesh = Mesh(names, options=ReplicationOptions(expected_nodes=3))
    start(mesh, *names)
    return mesh


def link(mesh: Mesh, left: str, right: str) -> None:
    for a in left:
        for b in right:
            mesh.connect(a, b)


def tell(mesh: Mesh) -> None:
    """Delivers only the messages that a new link exchanges immediately, and drops all others."""
    for _ in range(2):
        for name, node in mesh.nodes.items():
            node.sync(now_ns=mesh.now_ns)
            for message in mesh.take_sent(name):
                if kind_of(message) in {Kind.TELL, Kind.MARK, Kind.TOLD}:
                    mesh.deliver(name, message)


def acknowledges(mesh: Mesh, name: str) -> bool:
    """Whether a write at majority is confirmed."""
    ticket = f"write {mesh.now_ns}"
    mesh.acknowledge(name, LIST, add(ticket), level="majority", ticket=ticket)
    work(mesh)
    return ticket in mesh[name].committed


def joined_too_early() -> Mesh:
    """Returns a mesh in which d and e have had links to a, b and c, but do not know their voter list."""
    mesh = started("abc")
    mesh.connect_all()
    work(mesh)
    assert acknowledges(mesh, "a")
    start(mesh, "d", "e")
    link(mesh, "de", "abc")
    tell(mesh)
    cut(mesh, "de", "abc")
    assert [["d"], ["e"]] == [mesh[name].replica.voters("shop") for name in "de"]
    mesh.connect("d", "e")
    work(mesh)
    return mesh


def test_new_nodes_partitioned_from_a_mesh_do_not_bootstrap_another() -> None:
    mesh = joined_too_early()
    assert ["d", "e"] == mesh["d"].replica.voters("shop")
    assert not acknowledges(mesh, "d")
    mesh.restart("d")
    mesh.connect("d", "e")
    assert not acknowledges(mesh, "d")
    assert set("abc") == mesh["d"].replica.voter_list().awaited
    assert acknowledges(mesh, "a")

    link(mesh, "de", "abc")
    work(mesh)
    assert all(acknowledges(mesh, name) for name in "ad")


def test_new_node_that_has_met_a_mesh_does_not_bootstrap_another_with_a_node_that_has_not() -> None:
    mesh = started("abc")
    mesh.connect_all()
    work(mesh)
    start(mesh, "d", "e")
    link(mesh, "d", "abc")
    tell(mesh)
    cut(mesh, "d", "abc")
    mesh.connect("d", "e")
    work(mesh)
    assert not any(acknowledges(mesh, name) for name in "de")
    assert set("abc") == mesh["d"].replica.voter_list().awaited

    link(mesh, "de", "abc")
    work(mesh)
    assert all(acknowledges(mesh, name) for name in "ade")


@pytest.mark.slow
def test_operator_lets_new_nodes_bootstrap_without_a_mesh_that_is_gone() -> None:
    mesh = joined_too_early()
    voters = Voters("d", mesh["d"].replica, wall_ms=lambda: mesh.wall_ms)
    assert set("abcde") == voters.everyone(), "status lists a, b and c as missing voters"
    for name in "abc":
        assert ["_mesh"] == voters.remove(name)
        work(mesh)
    assert set("de") == voters.everyone()
    assert all(acknowledges(mesh, name) for name in "de")

    assert ("a", "b", "c") == mesh.value("e", NON_VOTERS_KEY)
    link(mesh, "de", "abc")  # they rejoin anyway
    work(mesh)
    for name in "abc":
        Voters(name, mesh[name].replica, wall_ms=lambda: mesh.wall_ms).changed("_mesh")
    work(mesh)
    assert [None] * 5 == mesh.values(NON_VOTERS_KEY)
    assert all(acknowledges(mesh, name) for name in "abcde")


@pytest.mark.parametrize("is_listed", [False, True])
def test_new_nodes_bootstrap_at_once_even_if_one_has_crashed_permanently(is_listed: bool) -> None:
    mesh = started("abc")
    mesh.connect_all()
    tell(mesh)
    if is_listed:
        mesh.update("c", voters_key("_mesh"), add("c"))
        mesh["c"].sync()
        for message in mesh.take_sent("c"):
            mesh.deliver("c", message)
    cut(mesh, "c", "ab")
    del mesh.nodes["c"]
    assert is_listed == ("c" in mesh["a"].replica.voters("shop"))
    assert acknowledges(mesh, "a")


def test_new_nodes_wait_for_the_last_voter_of_a_mesh_that_got_smaller() -> None:
    mesh = started("abc")
    mesh.connect_all()
    work(mesh)
    assert acknowledges(mesh, "a")
    for name in "bc":
        mesh.update("a", voters_key("_mesh"), remove(name))
        cut(mesh, name, "".join(set(mesh.nodes) - {name}))
        del mesh.nodes[name]
    start(mesh, "d", "e")
    link(mesh, "d", "e")
    link(mesh, "a", "de")
    tell(mesh)
    for _ in range(20):  # a's list arrives, but neither its value nor its catch-up confirmation
        for name, node in mesh.nodes.items():
            node.sync(now_ns=mesh.now_ns)
            for message in mesh.take_sent(name):
                if name != "a" or (b"shop" not in message.payload and kind_of(message) is not Kind.TOLD):
                    mesh.deliver(name, message)
        mesh.advance(0.3)
    assert ["a", "d", "e"] == mesh["d"].replica.voters("_mesh")
    cut(mesh, "a", "de")
    assert not acknowledges(mesh, "d")
    link(mesh, "a", "de")
    work(mesh)
    assert acknowledges(mesh, "d")


def test_lone_new_node_satisfies_a_level_of_one_voter_but_not_majority() -> None:
    mesh = started("a")
    mesh.acknowledge("a", LIST, add("milk"), level="to(1)", ticket="one")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="majority")
    work(mesh)
    assert ["one"] == mesh["a"].committed
