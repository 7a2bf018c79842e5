"""Voter handoff before a removal from the voter list: the requester always gets an outcome."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import REMOVAL_KEY
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import LevelTimeout
from tests.unit.crdtmesh.replication.quorum.test_writes import cut, voting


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
