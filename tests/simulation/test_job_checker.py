"""The job checker does not believe that a node lacked a majority if the simulated network shows otherwise."""

import contextlib

import pytest

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.flows.jobs import JobWork
from simulations.runs.plan import JobPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run


@pytest.mark.stand_in
@pytest.mark.parametrize("is_isolated", [False, True])
def test_outcome_counts_as_local_only_if_its_node_was_isolated(monkeypatch, is_isolated):
    # Every node claims that it accepted its jobs without a majority.
    finish = JobStore.finish
    monkeypatch.setattr(JobStore, "finish", lambda self, record, job: finish(self, record, job._replace(is_local=True)))
    plan = RunPlan(
        seed=1,
        nodes=3,
        faulty_ns=0,
        segments=PathShape(delay_ns_max=10 * MILLISECOND_NS, duplication=0.1, bytes_per_s=1_000_000),
        disk=DiskShape(sync_ns_max=20 * MILLISECOND_NS),
        workload=WorkloadPlan(clients=0),
        jobs=JobPlan(clients=0),
        replication=ReplicationOptions(expected_nodes=3),
    )
    with contextlib.closing(Run(plan)) as run:
        run.start()
        run.advance(12)
        if is_isolated:
            run.cluster.network.cut([("n1", "n2"), ("n1", "n3")])
            run.advance(15)
        work = next(each for each in run.workloads if isinstance(each, JobWork))
        job = work.submit("n1", work_ms=10)
        run.advance(1)
        work.endpoint.send(work.endpoint.result, "n1", job)
        run.advance(1)
    assert [is_isolated] == [report.is_local for report in job.reports]
