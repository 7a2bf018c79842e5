"""Two of five voters lose their disks while a third is down.

Only the node that is down still has a value that a majority confirmed, so no quorum may form until it is back. When a
node counted toward quorum after meeting any one peer, the two empty nodes vouched for each other, and majority reads
lost the value.
"""

import contextlib

from crdtmesh.crdts.core.operations import Operation
from simulations.runs.majority_reads import KEY, read
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=5, faulty_ns=0))) as mesh:
        return _lose_disks(mesh)


def _lose_disks(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    first, *lost = cluster.names[:3]
    others = cluster.names[3:]
    split = [path for a in (first, *lost) for b in others for path in ((a, b), (b, a))]
    cluster.network.cut(split)
    writer = cluster.nodes[first]
    writer.replica.update(KEY, [Operation("add", ("milk",))], ticket=None, wall_ms=writer.wall_ms())
    if read(mesh, first) != ("milk",):
        return ["three of five nodes did not form a majority"]
    for name in (first, *lost):
        cluster.crash(name, wipe=name != first)
    cluster.network.heal(split)
    for name in lost:
        cluster.restart(name)
    mesh.advance(10)
    early = {name: read(mesh, name) for name in (*lost, *others)}
    cluster.restart(first)
    mesh.advance(10)
    late = {name: read(mesh, name) for name in cluster.names}
    return [
        *(f"{name} reads {value!r} while only {first} can know" for name, value in early.items() if value != "nothing"),
        *(f"{name} reads {value!r} in the end" for name, value in late.items() if value != ("milk",)),
    ]
