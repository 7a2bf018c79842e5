"""Voter handoff before a removal from the voter list: the requester always gets an outcome."""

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
