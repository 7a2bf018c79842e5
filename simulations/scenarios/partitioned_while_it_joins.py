"""Two single-node meshes yield to a third node, and are partitioned from it just as they register as voters.

The third node has not seen their registrations, and grants a seat to anna as the only voter it knows. The other two are
two of three. If they counted toward quorum as soon as they yielded, they would grant the seat to bert. Instead they
wait to catch up with what the third node had when it learned the new list, and their callers get no majority.
"""

import contextlib

from crdtmesh.replication.levels import MESH_SYSTEM
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.runs.stories import first_staged
from simulations.world.partitions import around, between


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    return first_staged(_attempt)


def _attempt(seed: int) -> list[str] | None:
    """Returns the violations, or None if a registration reached the first node before the partition."""
    with contextlib.closing(Run(RunPlan(seed=seed, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        first, *others = cluster.names
        split = [path for name in cluster.names for path in around(name, cluster.names)]
        cluster.network.cut(split)
        cluster.restart(first)
        mesh.advance(3)
        for name in others:
            cluster.restart(name)
        mesh.advance(3)
        cluster.network.heal(split)
        _cut_when_seated(mesh, first, others)
        mesh.advance(3)
        if not cluster.nodes[first].replica.bootstrap.is_sole_voter:
            return None
        replies = [take(mesh, first, None, "anna"), take(mesh, others[0], None, "bert")]
        cluster.network.heal(around(first, cluster.names))
        mesh.advance(20)
        replies += [take(mesh, name, "anna", "anna") for name in cluster.names]
        expected = [(True, "anna"), "timeout", *[(True, "anna")] * 3]
        return [] if replies == expected else [f"the seat was anna's, but the replies were {replies}"]


def _cut_when_seated(mesh: Run, first: str, others: list[str]) -> None:
    """Partitions each other node from the first before the first sees its voter registration."""
    left = set(others)
    while left:
        mesh.advance(0.0005)
        for name in sorted(left):
            if {first, name} <= set(mesh.cluster.nodes[name].replica.voters(MESH_SYSTEM)):
                mesh.cluster.network.cut(between([name], [first]))
                left.remove(name)
