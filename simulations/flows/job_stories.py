"""Directed runs for the rules of jobs whose situations random faults seldom produce.

Each takes a seed and returns the broken guarantees, by the checks of the random runs and by its own expectation.
"""

import contextlib
from collections.abc import Iterator

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.testing.cluster.world.network import Path
from simulations.flows.job_history import Order
from simulations.flows.jobs import JobWork
from simulations.runs.plan import JobPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run


@contextlib.contextmanager
def open_job_story(seed: int, nodes: int, hostless: int = 0, *, non_voters: int = 0) -> Iterator[tuple[Run, JobWork]]:
    """Yields a mesh without clients, in which all nodes are current."""
    plan = RunPlan(
        seed=seed,
        nodes=nodes,
        hostless=hostless,
        non_voters=non_voters,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        jobs=JobPlan(clients=0, limit=8),
        replication=ReplicationOptions(expected_nodes=nodes - non_voters),
    )
    with contextlib.closing(Run(plan)) as run:
        run.start()
        run.advance(4)
        yield run, next(each for each in run.workloads if isinstance(each, JobWork))


def _between(node: str, *others: str) -> list[Path]:
    return [path for other in others for path in ((node, other), (other, node))]


def job_verdict(run: Run, work: JobWork, *once: Order) -> list[str]:
    """Returns the broken guarantees; each of these jobs must have run exactly once."""
    wrong = [f"{job.id} ran on {[each.node for each in job.executions]}" for job in once if len(job.executions) != 1]
    return [*run.cluster.breakages, *work.verdict(was_fault_free=False), *wrong]


def isolated_node_returns_during_long_jobs(seed: int) -> list[str]:
    """A node that has seen all others die regains a majority before it learns that the jobs' owner is alive."""
    with open_job_story(seed, 3) as (run, work):
        network = run.cluster.network
        network.cut(_between("n3", "n1", "n2"))
        run.advance(12)
        jobs = [work.submit("n1", work_ms=18_000) for _ in range(8)]
        run.advance(2)
        network.heal(_between("n3", "n2"))
        run.advance(10)
        network.heal(_between("n3", "n1"))
        run.advance(15)
        return job_verdict(run, work, *jobs)


def local_job_reaches_the_majority(seed: int) -> list[str]:
    """A node of a minority accepts a job. Another node carries it to the majority, where a client cancels it."""
    with open_job_story(seed, 5) as (run, work):
        network, majority = run.cluster.network, ("n3", "n4", "n5")
        network.cut([*_between("n1", *majority), *_between("n2", *majority)])
        run.advance(3)
        job = work.submit("n1", work_ms=3_000)
        run.advance(1)
        network.cut(_between("n1", "n2"))
        network.heal(_between("n2", *majority))
        run.advance(5)
        work.endpoint.send(work.endpoint.cancel, "n3", job)
        work.endpoint.send(work.endpoint.result, "n1", job)
        run.advance(2)
        stalled = [] if any(each.node == "n1" for each in job.reports) else ["the isolated node reported no outcome"]
        network.heal(_between("n1", "n2", *majority))
        run.advance(10)
        return job_verdict(run, work, job) + stalled


def non_voter_reports_and_fails(seed: int) -> list[str]:
    """A non-voter accepts a job offline, which reaches the majority. It reports the outcome, and crashes for long."""
    with open_job_story(seed, 4, non_voters=1) as (run, work):
        network, others = run.cluster.network, ("n1", "n2", "n3")
        network.cut(_between("n4", "n2", "n3"))
        run.advance(3)
        job = work.submit("n4", work_ms=2_000)
        run.advance(1)
        network.cut(_between("n4", "n1"))
        work.endpoint.send(work.endpoint.result, "n4", job)
        run.advance(2)
        stalled = [] if job.reports else ["the isolated non-voter reported no outcome"]
        run.cluster.crash("n4", wipe=False)
        run.advance(25)
        network.heal(_between("n4", *others))
        run.cluster.restart("n4")
        run.advance(5)
        return job_verdict(run, work, job) + stalled


def idle_node_submits_to_a_dead_worker(seed: int) -> list[str]:
    """A node without a host has not needed its lease for a minute. It passes jobs to a worker that has just died."""
    with open_job_story(seed, 3, hostless=1) as (run, work):
        run.advance(66)
        run.cluster.network.cut(_between("n1", "n2", "n3"))
        run.cluster.crash("n1", wipe=False)
        for _ in range(6):
            work.submit("n3", work_ms=10)
        run.advance(30)
        return job_verdict(run, work)
