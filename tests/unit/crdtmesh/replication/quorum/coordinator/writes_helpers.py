"""What `test_writes` shares with other tests."""

from __future__ import annotations

from collections.abc import Iterable

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Event
from tests.unit.crdtmesh.replication.mesh import Mesh


def voting(names: Iterable[str], *, options: ReplicationOptions | None = None) -> Mesh:
    """A settled mesh whose nodes are all voters and have reconciled."""
    mesh = Mesh(names, options=options)
    mesh.connect_all()
    mesh.drain()
    mesh.enlist(*mesh.nodes)
    for node in mesh.nodes.values():
        node.events.clear()
    return mesh


def cut(mesh: Mesh, left: str, right: str) -> None:
    for a in left:
        for b in right:
            mesh.disconnect(a, b)


def told(mesh: Mesh, name: str, ticket: str) -> list[Event]:
    return [event for event in mesh[name].events if getattr(event, "ticket", None) == ticket]
