"""Majorities while the voter list changes: nodes join, and disks are lost."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.node.data.backups import OWN_ROWS
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.levels import voters_key
from crdtmesh.replication.log.checkpoint import PEERS_KEY
from crdtmesh.replication.options import SHARDS_DEFAULT
from crdtmesh.replication.outputs import SendTo
from crdtmesh.replication.quorum import messages as lw
from crdtmesh.replication.state.entries.events import EntryName
from tests.unit.crdtmesh.replication.mesh import LIST, PRICE, Mesh, add, kind_of, remove
from tests.unit.crdtmesh.replication.quorum.coordinator.reads_helpers import read_of
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, told, voting
from tests.unit.crdtmesh.replication.quorum.voter_lists_helpers import work


def join(mesh: Mesh, *names: str) -> None:
    """Registers nodes on the voter list, as they do once they have met a peer."""
    for name in names:
        mesh.update(name, voters_key("_mesh"), add(name))
    work(mesh)


def holders(mesh: Mesh, value: PlainValue) -> list[str]:
    return [name for name in mesh.nodes if mesh.value(name, LIST) == value]


def test_confirmation_from_a_disk_that_was_later_lost_does_not_count() -> None:
    mesh = voting("abcde")
    cut(mesh, "a", "cde")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    cut(mesh, "a", "b")
    mesh.restart("b", keep_disk=False)
    for peer in "cde":
        mesh.connect("b", peer)
    work(mesh)
    assert mesh["b"].replica.is_reconciled, "it has caught up with c, d and e, which lack the write"

    mesh.connect("a", "c")
    for _ in range(20):  # before the others learn of it
        for name in "ac":
            mesh[name].sync(now_ns=mesh.now_ns)
            for message in mesh.take_sent(name):
                if message.peer in "ac":
                    mesh.deliver(name, message)
        mesh.advance(0.1)
    assert ["a", "c"] == holders(mesh, ("milk",))
    assert [] == mesh["a"].committed, "only two of the five voters have the write"


def test_two_disks_that_were_lost_at_once_do_not_vouch_for_each_other() -> None:
    mesh = voting("abcde")
    cut(mesh, "abc", "de")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    assert ["write"] == mesh["a"].committed
    for name in "bc":
        mesh.restart(name, keep_disk=False)
    for a, b in ("bc", "bd", "be", "cd", "ce"):
        mesh.connect(a, b)
        mesh.drain()
    work(mesh)
    mesh.read_at("d", LIST, level="majority", ticket="early")
    mesh.drain()
    assert [] == told(mesh, "d", "early"), "only d and e count toward quorum"

    for peer in "bcde":
        mesh.connect("a", peer)
    work(mesh)
    mesh.read_at("d", LIST, level="majority", ticket="late")
    mesh.drain()
    assert ("milk",) == read_of(mesh, "d", "late").view.value()


def test_too_many_lost_disks_are_reported_and_their_nodes_count_again_after_removal() -> None:
    mesh = voting("abc")
    for name in "bc":
        mesh.restart(name, keep_disk=False)
    for a, b in ("ab", "ac", "bc"):
        mesh.connect(a, b)
    work(mesh)
    assert not mesh["b"].replica.is_reconciled, "writes that only b and c had confirmed are lost"
    assert {"b", "c"} == mesh["b"].replica.voter_list().lost

    for name in "bc":
        mesh.update("a", voters_key("_mesh"), remove(name))
    mesh["a"].sync(now_ns=mesh.now_ns)
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    for name in "bc":  # as a node does as soon as it sees that it was taken off
        mesh[name].replica.reconcile()
    work(mesh)
    join(mesh, *"bc")

    assert all(mesh[name].replica.is_reconciled for name in "abc")
    assert set() == mesh["b"].replica.voter_list().lost


def test_two_new_nodes_and_a_voter_that_missed_a_write_are_no_majority() -> None:
    mesh = voting("abc")
    for name in "de":
        mesh.nodes[name] = type(mesh["a"])(name, mesh.new_replica(name))
    cut(mesh, "ab", "c")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    assert ["write"] == mesh["a"].committed
    for a, b in ("cd", "ce", "de"):
        mesh.connect(a, b)
    work(mesh)
    join(mesh, *"de")
    mesh.read_at("c", LIST, level="majority", ticket="early")
    mesh.drain()
    assert [] == told(mesh, "c", "early")

    for a, b in ("ac", "bc", "ad", "bd"):
        mesh.connect(a, b)
    mesh.settle()
    mesh.advance(0.5)
    mesh.settle()
    assert ("milk",) == read_of(mesh, "c", "early").view.value()


def test_two_new_nodes_count_toward_quorum_after_joining_a_single_voter() -> None:
    mesh = Mesh("abc")
    join(mesh, "a")
    mesh.connect_all()
    work(mesh)
    join(mesh, *"bc")
    assert [True] * 3 == [mesh[name].replica.is_reconciled for name in "abc"]


def test_write_that_waits_while_the_list_changes_is_confirmed_under_the_next_one() -> None:
    mesh = voting("abc")
    mesh.nodes["d"] = type(mesh["a"])("d", mesh.new_replica("d"))
    for peer in "bcd":
        cut(mesh, "a", peer)
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    for peer in "abc":
        mesh.connect("d", peer)
    join(mesh, "d")
    assert [] == mesh["a"].committed
    mesh.connect("a", "b")
    mesh.settle()
    assert ["write"] == mesh["a"].committed


def test_nodes_that_were_all_restored_from_backups_count_again() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.settle()
    for name in "abc":
        rows = mesh[name].disk.state
        rows[PEERS_KEY] = OWN_ROWS[PEERS_KEY](rows[PEERS_KEY], name)
        mesh.restart(name)
    mesh.connect("a", "b")
    work(mesh)
    assert [False, False] == [mesh[name].replica.is_reconciled for name in "ab"], "c may have newer data"
    mesh.connect("a", "c")
    mesh.connect("b", "c")
    work(mesh)
    assert [True] * 3 == [mesh[name].replica.is_reconciled for name in "abc"]
    assert ["a", "b", "c"] == holders(mesh, ("milk",))


def test_coordinator_still_refuses_its_own_preempted_write_after_the_voter_list_changes() -> None:
    mesh = voting("abc")
    mesh.prepare("a", PRICE, ticket="low")
    mesh.drain()
    low = mesh.ballot("a", "low")
    assert low is not None
    cut(mesh, "b", "ac")
    mesh.prepare("c", PRICE, ticket="high")
    mesh.drain()
    assert mesh.ballot("c", "high") is not None
    cut(mesh, "a", "c")
    mesh.write_under("a", PRICE, low, Operation("set", (1,)), ticket="write")
    mesh.drain()
    mesh.update("a", voters_key("_mesh"), remove("c"))
    mesh.connect("a", "b")
    work(mesh)
    assert [] == mesh["a"].committed


def test_removed_older_node_gets_no_response_until_it_is_listed_again() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="all", ticket="write")
    mesh.settle()
    question = lw.Read(
        mesh.shard("a", LIST).number, lw.plain_request_number(7), EntryName(*LIST[1:]), CausalContext(ReplicaTable())
    )
    payload = wire.header(wire.Kind.READ, SHARDS_DEFAULT, LIST.system) + body_of(
        ReplicaTable(), lw.READ.write, question
    )

    def answers() -> int:
        return sum(name == "a" and kind_of(message) is wire.Kind.HAS for name, message in mesh.drain())

    mesh.deliver("c", SendTo("a", b"\0" + payload))
    assert 1 == answers()
    mesh.update("a", voters_key("_mesh"), remove("c"))
    mesh.deliver("c", SendTo("a", b"\0" + payload))
    assert 0 == answers()
    mesh.update("b", voters_key("_mesh"), add("c"))
    assert 1 == answers()


def test_request_number_contains_the_configuration_id() -> None:
    assert 0xFFFF_FFFF == lw.configuration_id_of(lw.request_number(0xFFFF_FFFF, 7))
    assert 0 == lw.configuration_id_of(lw.request_number(0, 1 << 58))
    assert lw.request_number(1, 7) != lw.request_number(1, 8)
    assert lw.NUMBER_MAX >= lw.request_number(0xFFFF_FFFF, -1)
    assert lw.configuration_id_of(lw.plain_request_number(1 << 59 | 7)) is None
