"""A node removes an expired entry while it lacks an earlier update of it.

A adds milk to a basket with a TTL, then bread, whose expiry replaces the first. B receives the bread but not the milk,
and the basket expires. If B removed the basket now, it would remove the bread and the only expiry. The milk would then
arrive in a basket that never expires, on every node.
"""

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.expiry.expiry import GRACE_MS, TAKEOVER_MS
from simulations.scenarios.by_hand import ManualMesh

TTL_MS = 1_000


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = ManualMesh("a", "b", options=ReplicationOptions(shards=1))
    mesh.update("a", "basket", "ORSet", "add", "milk", ttl_ms=TTL_MS)
    mesh.lose("a", "b")
    mesh.update("a", "basket", "ORSet", "add", "bread", ttl_ms=TTL_MS)
    mesh.deliver("a", "b")
    problems = []
    if mesh.value("b", "basket", "ORSet") != ("bread",):
        problems.append(f"expected the bread alone at b, got {mesh.value('b', 'basket', 'ORSet')!r}")
    mesh.wall_ms += TTL_MS + GRACE_MS + 2 * TAKEOVER_MS
    _remove(mesh, "b")
    mesh.deliver("b", "a")  # the entry has not expired by a's clock yet
    mesh.settle()
    for name in ("a", "b"):
        mesh.tick(name)
        if mesh.value(name, "basket", "ORSet") is not None:
            problems.append(f"{name} shows {mesh.value(name, 'basket', 'ORSet')!r}, which has expired")
    mesh.wall_ms += 2 * TAKEOVER_MS
    for name in ("a", "b"):
        _remove(mesh, name)
    mesh.settle()
    for name, replica in mesh.replicas.items():
        left = [view.key.key for shard in replica._systems for view in shard.entries.sorted()]
        if left:
            problems.append(f"{name} still holds {left!r}")
    return problems


def _remove(mesh: ManualMesh, name: str) -> None:
    """Makes a node remove expired entries by simulating memory pressure, because `ManualMesh` drops voter polls."""
    mesh.tick(name)
    mesh.replicas[name].relieve()
    mesh.tick(name)
