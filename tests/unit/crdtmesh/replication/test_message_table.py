"""One row for each kind of message: how it is read, and who takes it."""

from __future__ import annotations

from crdtmesh.replication import replay
from crdtmesh.replication.messages import Kind, header
from crdtmesh.replication.outputs import Rejected, SendTo
from crdtmesh.replication.push.fragments import WHOLE
from crdtmesh.replication.receiver import FORMS
from tests.unit.crdtmesh.replication.mesh import Mesh, connected


def test_every_kind_is_read_and_taken() -> None:
    replica = Mesh("a")["a"].replica
    assert set(Kind) - {Kind.PUSH_RESET} == set(FORMS), "PUSH_RESET has no body"
    assert set(Kind) - {Kind.TAKEOVER} == set(replica._receiver._takers), "TAKEOVER stands in the log alone"


def test_rows_of_the_log_are_read_as_between_peers() -> None:
    assert replay.FORMS.items() <= FORMS.items()


def test_what_stands_in_the_log_alone_is_refused_by_its_name() -> None:
    mesh = connected("ab")
    mesh.deliver("a", SendTo("b", WHOLE + header(Kind.TAKEOVER, mesh.options.shards, "shop")))
    mesh["b"].flush()
    assert [("undecodable", "TAKEOVER is not a valid message between peers")] == [
        (event.reason, event.detail) for event in mesh["b"].of(Rejected)
    ]
