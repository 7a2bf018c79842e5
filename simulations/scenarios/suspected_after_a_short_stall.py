"""A node stalls until its peers suspect it. It must refute that, so that nobody declares it dead.

Random runs miss a node that never refutes: once it has lost a link, its changed tags announce it as alive again.
"""

import contextlib

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0)))) as mesh:
        mesh.start()
        mesh.advance(10)
        mesh.cluster.pause("n2", 3 * SECOND_NS)
        mesh.advance(30)
        changes = {str(each.change) for each in mesh.cluster.history.conclusions}
        if "died" in changes or not {"suspected", "refuted"} <= changes:
            return [f"expected a refuted suspicion and no death, got {sorted(changes)}"]
        return []
