"""Planted bugs of jobs: each is one of their rules left out (`runtime.durable.jobs.jobs`)."""

from collections.abc import Sequence
from dataclasses import replace

from crdtmesh.runtime.durable.jobs.jobs import Jobs
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCall
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import JobPlan, RunPlan
from simulations.world.scheduler import MILLISECOND_NS


def follow_a_keeper_that_lives(patch: Patch) -> None:
    """A job is its keeper's while that one lives, wherever it would be by the hash."""

    def inherits(self: Jobs, job: Job, now_ns: int) -> bool:
        del now_ns
        return self._hosts.has_host(job.actor)

    patch.setattr(Jobs, "_inherits", inherits)


def clear_a_job_before_it_has_run(patch: Patch) -> None:
    """The call of a job is kept until its answer is."""

    def begin(self: Jobs, job: str, call: ScheduledCall, host: object) -> None:
        original(self, job, call, host)  # type: ignore[arg-type]
        self._schedules.clear(call.key, wall_ms=self._kernel.wall_ms)

    original = Jobs._begin
    patch.setattr(Jobs, "_begin", begin)


def keep_no_count_of_who_is_gone(patch: Patch) -> None:
    """Others follow a keeper that does not come back."""
    patch.setattr(Jobs, "_inherits", lambda self, job, now_ns: False)


def jobs_all_the_time(plan: RunPlan) -> RunPlan:
    """Clients that hardly pause, with little beside them."""
    workload = replace(plan.workload, clients=1, padding=0, levels=0.0, overload_clients=0)
    jobs = JobPlan(clients=2, think_ns_mean=500 * MILLISECOND_NS)
    return replace(
        plan, jobs=jobs, workload=workload, messages=None, flows=None, state=None, blackbox=None, hostile=None
    )


PLANTED: Sequence[Planted] = (
    Planted(follow_a_keeper_that_lives, jobs_all_the_time, first=16),
    Planted(clear_a_job_before_it_has_run, jobs_all_the_time),
    Planted(keep_no_count_of_who_is_gone, jobs_all_the_time, first=2),
)
"""All of them."""
