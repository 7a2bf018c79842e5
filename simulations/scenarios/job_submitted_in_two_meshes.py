"""One job id is submitted to a mesh, and to a new node that has bootstrapped its own mesh in a partition.

Both sides are a majority of their own, so both run the job and report a result. This is the documented limit for an id
that is submitted on both sides of a partition. After the single node has yielded, all nodes must keep the same result,
and the job must not run again. The checker knew that limit only for a job that was accepted without a majority.
"""

import contextlib

from simulations.flows.job_stories import job_verdict
from simulations.flows.jobs import JobWork
from simulations.runs.plan import JobPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.world.partitions import around


def run() -> list[str]:
    """Returns the violations."""
    plan = RunPlan(seed=1, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0), jobs=JobPlan(clients=0))
    with contextlib.closing(Run(plan)) as mesh:
        work = next(each for each in mesh.workloads if isinstance(each, JobWork))
        endpoint, cluster = work.endpoint, mesh.cluster
        cluster.network.cut(around("n2", cluster.names))
        mesh.start()
        cluster.crash("n2", wipe=False)
        mesh.advance(4)
        cluster.restart("n2")
        mesh.advance(0.5)  # n2 is still searching, so it claims the job later, under the higher ballot
        job = work.submit("n1", work_ms=10)
        endpoint.send(endpoint.submit, "n2", job)
        mesh.advance(3)
        endpoint.send(endpoint.result, "n3", job)
        mesh.advance(1)
        cluster.network.heal(around("n2", cluster.names))
        mesh.advance(15)
        violations = job_verdict(mesh, work)
        results = [report.outcome for report in job.reports]
        if len(job.executions) != 2 or len(results) != 4 or len(set(results[1:])) != 1:
            violations.append(f"the job ran {len(job.executions)} times, and the nodes reported {results}")
        return violations
