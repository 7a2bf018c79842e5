"""Voter handoff before a removal from the voter list: the requester always gets an outcome."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import REMOVAL_KEY
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import LevelTimeout, ReadAt
from tests.unit.crdtmesh.replication.mesh import STOCK, increment, kind_of
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, voting


def test_handoff_is_preempted_by_the_next_handoff() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    for ticket in ("first", "second"):
        mesh["a"].replica.take_over(ticket, timeout_ns=SECOND_NS, now_ns=mesh.now_ns)
    mesh.drain()
    assert [("first", True)] == [(event.ticket, event.is_preempted) for event in mesh["a"].of(LevelTimeout)]
    mesh.advance(2)
    mesh.drain()
    assert ["first", "second"] == [event.ticket for event in mesh["a"].of(LevelTimeout)]


def test_handoff_does_not_wait_for_updates_that_a_peer_made_after_its_response() -> None:
    mesh = voting("ab")

    def delayed_push():
        mesh.update("b", STOCK, increment())
        mesh["b"].sync()
        [push] = mesh.take_sent("b")
        return push

    def exchange_without_repairs():
        for name in "abab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                if kind_of(message) is not Kind.REPAIR:
                    mesh.deliver(name, message)

    earlier = delayed_push()
    mesh["a"].replica.take_over("handoff", timeout_ns=10 * SECOND_NS, now_ns=mesh.now_ns)
    exchange_without_repairs()
    delayed_push()
    mesh.advance(2)
    exchange_without_repairs()
    assert [] == mesh["a"].of(ReadAt)

    mesh.deliver("b", earlier)
    mesh["a"].sync()

    assert ["handoff"] == [event.ticket for event in mesh["a"].of(ReadAt)]


def test_voter_confirms_a_removal_that_was_retried_while_it_was_catching_up() -> None:
    # The voter has queued both requests. If each restarted the catch-up for itself, neither would ever be answered.
    mesh = voting("ab")
    mesh.prepare("a", REMOVAL_KEY, ticket="prepare")
    mesh.drain()
    ballot = mesh.ballot("a", "prepare")
    for ticket in ("first", "retry"):
        mesh.write_under("a", REMOVAL_KEY, ballot, Operation("set", (ticket,)), ticket=ticket)
        mesh["a"].sync()
    for _ in range(20):  # `drain` would not return if the catch-up restarted forever
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                mesh.deliver(name, message)
    assert ["first", "retry"] == mesh["a"].committed
