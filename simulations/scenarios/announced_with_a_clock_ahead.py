"""A node announces its actors with its clock an hour ahead, loses its disk, and restarts in a partition.

Announcements are ordered by timestamp, so the new announcement looks older than the previous process's. When peers kept
the old announcement, the node's actors got no calls and its subscribers no messages for an hour.
"""

import contextlib

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run

HOUR_MS = 3_600_000


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        return _announce_twice(mesh)


def _announce_twice(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    late, *others = cluster.names
    paths = [path for other in others for path in ((late, other), (other, late))]
    cluster.jump_clock(late, HOUR_MS)
    mesh.start()
    mesh.advance(10)
    cluster.crash(late, wipe=True)
    cluster.jump_clock(late, -HOUR_MS)
    cluster.network.cut(paths)
    cluster.restart(late)
    mesh.advance(5)
    cluster.network.heal(paths)
    mesh.heal()
    return mesh.verdict(mesh.settle()).failures
