"""A node announces its actors with its clock an hour ahead, loses its disk, and restarts in a partition.

Announcements are ordered by timestamp, so the new announcement looks older than the previous process's. When peers kept
the old announcement, the node's actors got no calls and its subscribers no messages for an hour.
"""

import contextlib
from collections.abc import Sequence

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run

HOUR_MS = 3_600_000


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=5, faulty_ns=0))) as mesh:
        return _announce_twice(mesh)


def _announce_twice(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    late, witness, *unaware = cluster.names
    mesh.start()
    mesh.advance(5)

    cluster.network.cut(_paths_of(unaware, cluster.names))
    cluster.crash(late, wipe=False)
    cluster.jump_clock(late, HOUR_MS)
    cluster.restart(late)
    mesh.advance(5)

    # A node with an empty disk announces again until it counts toward quorum, which would hide the fault. So it joins
    # through a majority that lacks the old announcement, and receives that announcement only afterwards.
    cluster.crash(late, wipe=True)
    cluster.jump_clock(late, -HOUR_MS)
    cluster.network.heal(_paths_of(unaware, cluster.names))
    cluster.network.cut(_paths_of([witness], cluster.names))
    cluster.restart(late)
    mesh.advance(10)

    cluster.network.heal(_paths_of([witness], cluster.names))
    mesh.heal()
    return mesh.verdict(mesh.settle()).failures


def _paths_of(group: Sequence[str], names: Sequence[str]) -> list[tuple[str, str]]:
    return [(source, target) for source in names for target in names if (source in group) != (target in group)]
