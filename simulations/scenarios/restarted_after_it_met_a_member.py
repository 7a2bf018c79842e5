"""A new node links to a member, crashes before the voter list arrives, and restarts in a partition.

It had forgotten the member, and bootstrapped a mesh of its own. There it ran a delayed call on an empty state.
"""

import contextlib

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run

_STEP_S = 0.000_2


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        members = list(cluster.names)
        name = cluster.join()
        assert name is not None
        while not (cluster.nodes[name].is_ready and cluster.nodes[name].replica.lease.linked_peers()):
            mesh.advance(_STEP_S)
        for member in members:
            cluster.crash(member, wipe=False)
        mesh.advance(0.5)
        cluster.crash(name, wipe=False)
        cluster.restart(name)
        mesh.advance(30)
        if voters := cluster.nodes[name].replica.voter_list().voters:
            return [f"{name} has the voters {voters}, although it has received no list"]
        for member in members:
            cluster.restart(member)
        mesh.advance(20)
        return [] if name in cluster.nodes[members[0]].replica.voter_list().voters else [f"{name} did not join"]
