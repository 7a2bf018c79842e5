"""An isolated node with a slow disk grants a seat (a register) to bert, then meets a mesh in which anna holds it.

It yields before its write is synced. If the pending write continued, the mesh's voters would confirm the event although
bert's value lost there, and bert would be told that he holds the seat.
"""

import contextlib
from dataclasses import replace

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.runs.stories import first_staged
from simulations.world.partitions import around


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    return first_staged(_attempt)


def _attempt(seed: int) -> list[str] | None:
    """Returns the violations, or None if the node did not yield during the write."""
    with contextlib.closing(Run(RunPlan(seed=seed, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        first, *_, last = cluster.names
        replies = [take(mesh, first, None, "anna")]
        cluster.crash(last, wipe=True)
        split = around(last, cluster.names)
        cluster.network.cut(split)
        cluster.restart(last)
        mesh.advance(5)
        cluster.network.heal(split)
        mesh.advance(1)  # they find each other while the write waits for the disk
        disk = cluster.disk_of(last)
        shape, disk.shape = disk.shape, replace(disk.shape, sync_ns_min=2 * SECOND_NS, sync_ns_max=2 * SECOND_NS)
        mesh.scheduler.after(SECOND_NS, lambda: setattr(disk, "shape", shape))
        bootstrap = cluster.nodes[last].replica.bootstrap
        was_alone = bootstrap.is_sole_voter
        replies.append(take(mesh, last, None, "bert"))
        if not was_alone or bootstrap.is_sole_voter:
            return None
        mesh.advance(20)
        replies += [take(mesh, name, "anna", "anna") for name in cluster.names]
        expected = [(True, "anna"), "timeout", *[(True, "anna")] * 3]
        return [] if replies == expected else [f"the seat was anna's, but the replies were {replies}"]
