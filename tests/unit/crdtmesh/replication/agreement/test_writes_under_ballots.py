"""Writes under ballots, among voters that restart and preempt each other."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import LevelTimeout
from crdtmesh.replication.quorum.coordinator.coordinator import WIDEN_PART
from tests.unit.crdtmesh.replication.mesh import LEVEL_TIMEOUT_NS, PRICE, Mesh
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, told, voting


def price(value: int) -> Operation:
    return Operation("set", (value,))


def promised(mesh: Mesh, name: str, ticket: str) -> Ballot:
    mesh.prepare(name, PRICE, ticket=ticket)
    mesh.drain()
    ballot = mesh.ballot(name, ticket)
    assert ballot is not None
    return ballot


def test_write_of_a_lower_ballot_is_refused_also_by_a_voter_that_has_crashed_since() -> None:
    mesh = voting("abc")
    first = promised(mesh, "a", "first")
    cut(mesh, "a", "bc")
    mesh.write_under("a", PRICE, first, price(1), ticket="write")
    mesh.drain()
    assert promised(mesh, "b", "second") > first
    mesh.restart("c")
    mesh.connect_all()
    mesh.settle()
    mesh.advance()
    mesh.drain()
    assert [LevelTimeout("write", 1, 2, is_preempted=True)] == told(mesh, "a", "write")


def test_voter_that_has_lost_its_disk_promises_again_what_a_majority_had_promised() -> None:
    mesh = voting("abc")
    first = promised(mesh, "a", "first")
    for peer in "ab":
        mesh.disconnect(peer, "c")
    mesh.restart("c", keep_disk=False)
    for peer in "ab":
        mesh.connect(peer, "c")
    mesh.settle()
    assert first == mesh["c"].replica._quorum.promises.of(PRICE)


def test_write_takes_effect_although_one_of_three_voters_promised_a_higher_ballot() -> None:
    mesh = voting("abc")
    first = promised(mesh, "a", "first")
    cut(mesh, "b", "ac")
    mesh.prepare("b", PRICE, ticket="second")
    mesh.drain()
    mesh.connect("a", "b")
    mesh.write_under("a", PRICE, first, price(1), ticket="write")
    mesh.drain()
    mesh.advance(1)
    mesh.drain()
    assert "write" in mesh["a"].committed


@pytest.mark.slow
def test_write_that_its_own_node_refuses_is_decided_without_waiting() -> None:
    mesh = voting("abc")
    first = promised(mesh, "a", "first")
    cut(mesh, "a", "bc")
    mesh.prepare("a", PRICE, ticket="second")
    mesh.drain()
    mesh.restart("a")  # only its own promise of the higher ballot remains
    mesh.connect_all()
    mesh.settle()
    assert first < mesh["a"].replica._quorum.promises.of(PRICE)

    mesh.write_under("a", PRICE, first, price(1), ticket="write")
    mesh.drain()

    assert "write" in mesh["a"].committed


def test_write_is_preempted_if_only_an_unreachable_voter_could_break_the_tie() -> None:
    """Of four voters two confirm, one has promised a higher ballot that nobody uses, and one has left permanently."""
    mesh = voting("abcd")
    first = promised(mesh, "a", "first")
    cut(mesh, "d", "abc")
    cut(mesh, "b", "ac")
    mesh.prepare("b", PRICE, ticket="second")
    mesh.drain()
    mesh.advance(LEVEL_TIMEOUT_NS / SECOND_NS)  # b has timed out
    mesh.drain()
    for peer in "ac":
        mesh.connect(peer, "b")
    mesh.write_under("a", PRICE, first, price(1), ticket="write")
    mesh.drain()
    assert [] == told(mesh, "a", "write")
    mesh.advance(LEVEL_TIMEOUT_NS / SECOND_NS / WIDEN_PART)
    mesh.drain()
    assert [LevelTimeout("write", 2, 3, is_preempted=True)] == told(mesh, "a", "write")
    assert promised(mesh, "a", "third") > first


def test_two_simultaneous_proposers_get_their_promises_one_after_the_other() -> None:
    mesh = voting("ab")
    mesh.prepare("a", PRICE, ticket="a")
    mesh.prepare("b", PRICE, ticket="b")
    for _ in range(200):
        mesh.drain()
        mesh.advance(0.005)
    ballots = [mesh.ballot(name, name) for name in "ab"]
    assert None not in ballots
    assert ballots[0] != ballots[1]


def test_prepare_fetches_the_value_that_a_majority_has() -> None:
    mesh = voting("abc")
    mesh.write_under("a", PRICE, promised(mesh, "a", "first"), price(1), ticket="write")
    mesh["a"].sync()
    for message in mesh.take_sent("a"):
        if message.peer == "b":
            mesh.deliver("a", message)
    promised(mesh, "c", "second")
    assert 1 == mesh.value("c", PRICE)
