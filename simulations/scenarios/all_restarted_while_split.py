"""Every node restarts while the mesh is partitioned in halves.

Afterwards no node is alone, and none remembers the other half. Discovery must therefore continue after a node has found
a peer. When only isolated nodes tried their endpoints, the halves never rejoined.
"""

import contextlib

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.world.partitions import PARTITIONS


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=4, faulty_ns=0))) as mesh:
        return _restart_split(mesh)


def _restart_split(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    split = PARTITIONS["halves"](cluster.names)
    cluster.network.cut(split)
    for name in cluster.names:
        cluster.crash(name, wipe=False)
    mesh.advance(1)
    for name in cluster.names:
        cluster.restart(name)
    mesh.advance(20)
    cluster.network.heal(split)
    mesh.heal()
    return mesh.verdict(mesh.settle()).failures
