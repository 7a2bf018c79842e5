"""What `test_expiry` shares with other tests."""

from __future__ import annotations

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.expiry.expiry import GRACE_MS, TAKEOVER_MS
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add

GRACE_S = GRACE_MS / 1000
TAKEOVER_S = TAKEOVER_MS / 1000


def put(mesh: Mesh, name: str, element: str, ttl_s: float | None = 10, *, key: EntryKey = LIST) -> None:
    ttl_ms = None if ttl_s is None else int(ttl_s * 1000)
    mesh[name].replica.apply(Update(key, [add(element)], ttl_ms=ttl_ms), wall_ms=mesh.wall_ms)


def removed(mesh: Mesh) -> dict[str, int]:
    return {name: node.replica.counters()["expiry.removed"] for name, node in mesh.nodes.items()}


def pass_by(mesh: Mesh, seconds: float) -> None:
    """Advances time, and lets the voters confirm the removal of expired entries."""
    mesh.advance(seconds)
    mesh.drain()
    mesh.advance(0)
    mesh.drain()


def connected(*names: str, options: ReplicationOptions | None = None) -> Mesh:
    mesh = Mesh(names, options=options)
    mesh.connect_all()
    mesh.enlist(*names)
    mesh.drain()
    return mesh


def expired_in_a_cut(mesh: Mesh, seconds: float = 10 + GRACE_S + 2 * TAKEOVER_S) -> None:
    """Lets an entry expire while `a` is partitioned from the others."""
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.disconnect("a", "c")
    mesh.advance(seconds)
    mesh.drain()


def rejoined(mesh: Mesh) -> None:
    mesh.connect("a", "b")
    mesh.connect("a", "c")
    mesh.settle()
    for _ in range(20):
        pass_by(mesh, 2)
