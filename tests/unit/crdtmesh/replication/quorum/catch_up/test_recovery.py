"""A voter that catches up does not wait for events that its peer no longer has."""

from crdtmesh.replication.messages import Kind
from tests.unit.crdtmesh.replication.mesh import STOCK, increment
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import voting
from tests.unit.crdtmesh.replication.transfer.sender_helpers import step


def test_voter_counts_again_if_its_peer_loses_the_listed_events_with_its_disk():
    mesh = voting("ab")
    mesh.restart("a")
    mesh.update("b", STOCK, increment())
    mesh["b"].sync()
    mesh.connect("a", "b")
    for _ in range(5):
        step(mesh, lost=frozenset({Kind.REPAIR}))
    assert not mesh["a"].replica.is_reconciled
    mesh.restart("b", keep_disk=False)
    mesh.connect("a", "b")
    for _ in range(10):
        mesh.drain()
        mesh.advance()
    assert mesh["a"].replica.is_reconciled
