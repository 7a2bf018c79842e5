"""An addition arrives during a shard transfer whose sender knows that the addition was removed.

C adds milk. A receives it, removes it and trims both events from its index. B has neither event and gets a shard
transfer from A. Neither has a basket, so none is sent. Then C's late push reaches B. The contexts that B adopts at the
end mark both events as applied, so B must remove the milk; otherwise only an audit would find the difference.
"""

from crdtmesh.replication.options import ReplicationOptions
from simulations.scenarios.by_hand import ManualMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = ManualMesh("a", "b", "c", options=ReplicationOptions(shards=1))
    mesh.update("c", "basket", "ORSet", "add", "milk")
    mesh.deliver("c", "a")
    mesh.update("a", "basket", "ORSet", "remove", "milk")
    mesh.update("a", "stock", "PNCounter", "increment", 1)
    mesh.lose("a", "b")
    mesh.lose("a", "c")
    mesh.forget("a")
    mesh.request_repair("b", "a")
    mesh.deliver("b", "a")  # b's digest
    mesh.deliver("a", "b")
    mesh.deliver("b", "a")  # b's applied set, which is below a's trim point
    mesh.tick("a")  # a offers the shard
    mesh.deliver("a", "b")
    mesh.tick("b")  # b has compared the bucket hashes
    mesh.deliver("c", "b")
    problems = []
    if mesh.value("b", "basket", "ORSet") != ("milk",):
        problems.append(f"expected the late push at b, got {mesh.value('b', 'basket', 'ORSet')!r}")
    while mesh.waiting("a", "b") or mesh.waiting("b", "a"):
        mesh.deliver("b", "a")
        mesh.deliver("a", "b")
    if mesh.value("b", "stock", "PNCounter") != 1:
        problems.append(f"expected the shard at b, got stock {mesh.value('b', 'stock', 'PNCounter')!r}")
    if mesh.value("b", "basket", "ORSet") is not None:
        problems.append(f"b reads {mesh.value('b', 'basket', 'ORSet')!r}, which was removed")
    return problems
