"""Which links are held back for a check of the disks, and what passes meanwhile."""

from collections import deque

import pytest

from crdtmesh.links.frames import Channel
from crdtmesh.links.greeting import PlainGreeter
from crdtmesh.node.members.admitted_links import AdmittedLinks
from crdtmesh.replication.options import ReplicationOptions
from simulations.restarts.mesh import RestartingMesh
from tests.unit.crdtmesh.replication.mesh import STOCK, increment


class Side:
    def __init__(self, mesh: RestartingMesh, name: str) -> None:
        self.sent: deque[bytes] = deque()
        self.admitted: list[str] = []
        succession = mesh.replicas[name].succession
        self.links = AdmittedLinks(
            succession, PlainGreeter(), send=self._send, admit=self.admitted.append, refuse=pytest.fail
        )

    def _send(self, peer: str, channel: Channel, payload: bytes) -> bool:
        self.sent.append(payload)
        return True


def sides(*, has_folded: bool) -> tuple[Side, Side]:
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=1)
    mesh.join("a")
    mesh.join("b")
    mesh.update("a", STOCK, increment())
    if has_folded:
        mesh.start("a")
    mesh.heal()
    return Side(mesh, "a"), Side(mesh, "b")


def link(a: Side, b: Side) -> None:
    a.links.meets("b", b.links.capabilities())
    b.links.meets("a", a.links.capabilities())
    a.links.link_up("b")
    b.links.link_up("a")


def test_link_needs_no_check_in_a_mesh_that_has_folded_nothing() -> None:
    a, b = sides(has_folded=False)
    link(a, b)
    assert ["b"] == a.admitted
    assert not a.sent


def test_link_to_version_0_3_0_needs_no_check() -> None:
    a, _ = sides(has_folded=True)
    a.links.meets("b", ())
    a.links.link_up("b")
    assert ["b"] == a.admitted
    assert not a.sent


def test_nothing_passes_before_the_check_and_state_may_overtake_the_verdict() -> None:
    a, b = sides(has_folded=True)
    link(a, b)
    assert not a.links.passes("b", Channel.REPLICATION, b"early")
    for _ in range(2):
        b.links.passes("a", Channel.CONTROL, a.sent.popleft())
        a.links.passes("b", Channel.CONTROL, b.sent.popleft())
    assert [] == a.admitted
    assert a.links.passes("b", Channel.REPLICATION, b"state")
    assert not a.links.passes("b", Channel.CONTROL, b.sent.popleft())
    assert ["b"] == a.admitted
    assert a.links.link_down("b")
    assert not b.links.link_down("a")
