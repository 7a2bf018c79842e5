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
        job = work.submit("n1", work_ms=10)
        mesh.advance(1)
        endpoint.send(endpoint.result, "n3", job)
        mesh.advance(1)
        cluster.crash("n1", wipe=False)
        cluster.restart("n2")
        mesh.advance(0.2)
        job.delay_ms = 2_000  # n2 has bootstrapped by then, and claims the job under a higher ballot than n1 had
        endpoint.send(endpoint.submit, "n2", job)
        mesh.advance(4)
        cluster.network.heal(around("n2", cluster.names))
        mesh.advance(12)
        cluster.restart("n1")
        mesh.advance(5)
        violations = job_verdict(mesh, work)
        results = [report.outcome for report in job.reports]
        if len(job.executions) != 2 or len(results) != 4 or len(set(results[1:])) != 1:
            violations.append(f"the job ran {len(job.executions)} times, and the nodes reported {results}")
        return violations
