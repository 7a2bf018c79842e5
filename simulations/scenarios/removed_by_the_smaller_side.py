"""Two of five nodes are partitioned, and their operator removes the other three from the voter list.

The larger side confirms a value. When a removal needed no majority, the two nodes formed a quorum of their own list,
and their majority reads returned no value.
"""

import contextlib

from crdtmesh.crdts.core.operations import Operation
from simulations.runs.majority_reads import KEY, read
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=5, faulty_ns=0))) as mesh:
        return _remove(mesh)


def _remove(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    few, many = cluster.names[:2], cluster.names[2:]
    split = [path for a in few for b in many for path in ((a, b), (b, a))]
    cluster.network.cut(split)
    for name in many:
        cluster.nodes[few[0]].remove(name)
        mesh.advance(10)
    writer = cluster.nodes[many[0]]
    writer.replica.update(KEY, [Operation("add", ("milk",))], ticket=None, wall_ms=writer.wall_ms())
    replies = {name: read(mesh, name) for name in (many[0], few[0])}
    cluster.network.heal(split)
    mesh.advance(20)
    late = read(mesh, few[0])
    return [
        *([] if replies[many[0]] == ("milk",) else ["three of five nodes did not form a majority"]),
        *([] if replies[few[0]] == "nothing" else [f"two of five read {replies[few[0]]!r} by themselves"]),
        *([] if late == ("milk",) else [f"they read {late!r} in the end"]),
    ]
