"""Two new nodes link to a mesh of three, and are partitioned together before they learn the voter list.

The three confirm a value. `expected_nodes` is 3. When the new nodes created their own voter list and formed a quorum
from it, their majority reads returned no value.
"""

import contextlib
from dataclasses import replace

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import MESH_SYSTEM
from simulations.runs.majority_reads import KEY, read
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    plan = RunPlan(seed=1, nodes=3, faulty_ns=0)
    with contextlib.closing(Run(replace(plan, replication=replace(plan.replication, expected_nodes=3)))) as mesh:
        return _join(mesh)


def _join(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    first = list(cluster.names)
    new = [name for name in (cluster.join(), cluster.join()) if name is not None]
    while not all(set(first) <= _linked(mesh, name) for name in new):
        mesh.advance(0.001)
    split = [path for a in first for b in new for path in ((a, b), (b, a))]
    cluster.network.cut(split)
    if any(set(first) & set(cluster.nodes[name].replica.voters(MESH_SYSTEM)) for name in new):
        return ["the nodes already know the voters: the partition began too late"]
    mesh.advance(20)
    writer = cluster.nodes[first[0]]
    writer.replica.update(KEY, [Operation("add", ("milk",))], ticket=None, wall_ms=writer.wall_ms())
    early = {name: read(mesh, name) for name in (first[0], *new)}
    cluster.network.heal(split)
    mesh.advance(20)
    late = {name: read(mesh, name) for name in cluster.names}
    return [
        *([] if early.pop(first[0]) == ("milk",) else ["two new nodes block the majority of the other nodes"]),
        *(
            f"{name} reads {value!r} without the nodes that it had met"
            for name, value in early.items()
            if value != "nothing"
        ),
        *(f"{name} reads {value!r} in the end" for name, value in late.items() if value != ("milk",)),
    ]


def _linked(mesh: Run, name: str) -> set[str]:
    node = mesh.cluster.nodes[name]
    return {link.peer for link in node.links.links()} if node.is_ready else set()
