"""A third node joins a mesh of two voters while one of them is down, so two of three nodes run without a majority.

No schedule runs until that voter is back, and then the latest occurrence must run. The checker demanded an occurrence
before the voter was started again, and so never started it.
"""

import contextlib

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.plan import MessagePlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.world.partitions import around


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    plan = RunPlan(
        seed=1,
        nodes=3,
        faulty_ns=8 * SECOND_NS,
        stays_down=True,
        workload=WorkloadPlan(clients=0),
        messages=MessagePlan(parts=("schedules",)),
    )
    with contextlib.closing(Run(plan)) as mesh:
        paths = around("n2", mesh.cluster.names)
        mesh.cluster.network.cut(paths)
        mesh.start()
        mesh.run_faulty_phase()
        mesh.heal()
        mesh.cluster.network.heal(paths)
        return mesh.verdict(mesh.settle()).failures
