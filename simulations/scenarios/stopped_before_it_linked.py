"""Under `voters_max`, a voter stops in order just after the only candidate has started, and before the two have linked.

The voter saw no reachable candidate, and kept its vote although a running node could have taken it.
"""

import contextlib

from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    plan = RunPlan(seed=1, nodes=4, faulty_ns=0, workload=WorkloadPlan(clients=0), voters_max=3)
    with contextlib.closing(Run(plan)) as mesh:
        mesh.start()
        cluster = mesh.cluster
        voters = cluster.nodes["n1"].all_voters()
        (candidate,) = set(cluster.names) - voters
        voter = cluster.nodes[min(voters)]
        paths = [(voter.name, candidate), (candidate, voter.name)]
        cluster.nodes[candidate].stop()
        mesh.advance(2)
        cluster.network.cut(paths)
        cluster.restart(candidate)
        mesh.advance(0.5)
        voter.stop()
        mesh.advance(1.25)
        cluster.network.heal(paths)
        mesh.advance(2.25)  # sooner than an absent voter is replaced
        after = cluster.nodes[candidate].all_voters()
        is_handed_over = after == voters - {voter.name} | {candidate}
        return [] if is_handed_over else [f"after {voter.name} has stopped, {sorted(after)} vote"]
