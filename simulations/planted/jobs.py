"""Planted bugs of jobs: each disables one rule of `crdtmesh.runtime.durable.jobs`."""

from collections.abc import Hashable, Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.durable.jobs import slots
from crdtmesh.runtime.durable.jobs.agreement import JobAgreement
from crdtmesh.runtime.durable.jobs.attempts import Attempts
from crdtmesh.runtime.durable.jobs.cache import JobVersions
from crdtmesh.runtime.durable.jobs.failover import Failover
from crdtmesh.runtime.durable.jobs.jobs import Jobs
from crdtmesh.runtime.durable.jobs.ready import ReadyJobs
from crdtmesh.runtime.durable.jobs.records import Job, Kind
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.durable.jobs.submissions import Submissions
from crdtmesh.runtime.kernel.crash_blame import CrashBlame
from crdtmesh.runtime.model.objects import Host
from crdtmesh.runtime.standing.lease_view import LeaseView
from crdtmesh.sdk.host.job_turns import JobHandlers
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.flows import job_stories
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, JobPlan, RunPlan


def start_jobs_before_catching_up(patch: Patch) -> None:
    """Violates: a node that has just started or returned waits for a majority before it starts jobs.

    Its jobs may have ended elsewhere meanwhile.
    """
    patch.setattr(LeaseView, "may_run_own_work", property(lambda self: True))


def overlook_jobs_without_a_record(patch: Patch) -> None:
    """Violates: a job's call implies its first version, also at another node and after a restart."""
    patch.setattr(JobStore, "_implied", lambda self, name: None)


def take_over_jobs_of_a_live_owner(patch: Patch) -> None:
    """Violates: a job stays with its recorded owner while that node lives, whatever the hash says."""
    # Only the first attempt is taken, or the nodes would take the job from each other forever.
    patch.setattr(Failover, "is_orphan", lambda self, job: job.run.is_running and job.attempt == 1)


def take_over_jobs_right_after_healing(patch: Patch) -> None:
    """Violates: a node takes over a job only for a failure that it saw while caught up and a majority confirms."""
    patch.setattr(Failover, "_has_failed", lambda self, node: self._lease.is_current and self.is_missing(node))


def cancel_the_local_jobs_of_other_nodes(patch: Patch) -> None:
    """Violates: only the owner of a job that was accepted without a majority decides its outcome."""
    patch.setattr(Failover, "is_protected", lambda self, job: False)


def take_over_the_local_jobs_of_non_voters(patch: Patch) -> None:
    """Violates: an outcome that a non-voter has reported is as final as a voter's."""
    patch.setattr(Failover, "_is_member", lambda self, node: node in self._lease.voters)


def never_take_over_jobs(patch: Patch) -> None:
    """Violates: another node continues the jobs of an owner that stays away."""
    patch.setattr(Failover, "is_successor", lambda self, job: False)


def let_the_survivor_of_two_wait(patch: Patch) -> None:
    """Violates: the survivor of exactly two voters runs all open jobs."""
    patch.setattr(Jobs, "_may_start_as_survivor", lambda self, job: False)


def start_chosen_job_ids_unclaimed(patch: Patch) -> None:
    """Violates: an id that may exist elsewhere is claimed under a ballot before its job starts."""
    original = Submissions._first_version
    patch.setattr(Submissions, "_first_version", lambda self, job, *, is_new: original(self, job, is_new=True))


def report_job_outcomes_unconfirmed(patch: Patch) -> None:
    """Violates: an owner reports an outcome only after a majority has confirmed it."""
    patch.setattr(JobAgreement, "_decides_alone", lambda self, job: job.node == self._here and job.is_claimed)


def cancel_jobs_without_a_ballot(patch: Patch) -> None:
    """Violates: a cancellation is a compare-and-set, which finds an outcome that its node has not received yet."""
    original = JobAgreement._decides_alone

    def decides_alone(self: JobAgreement, job: Job) -> bool:
        return (job.is_claimed and self.cancellation(job) is not None) or original(self, job)

    patch.setattr(JobAgreement, "_decides_alone", decides_alone)


def confirm_job_outcomes_under_old_ballots(patch: Patch) -> None:
    """Violates: voters refuse an outcome under a ballot that is lower than their promise."""
    original = Replica.acknowledge

    def acknowledge(self: Replica, ticket: Hashable, *arguments: Any, **options: Any) -> None:
        if isinstance(ticket, tuple) and ticket[0] == "job":
            options["ballots"] = {}
        original(self, ticket, *arguments, **options)

    patch.setattr(Replica, "acknowledge", acknowledge)


def overwrite_a_proposed_job_outcome(patch: Patch) -> None:
    """Violates: a compare-and-set adopts an outcome that it finds, because a majority may have confirmed it."""
    original = JobAgreement._next_version

    def next_version(self: JobAgreement, record: JobVersions) -> Job | None:
        if self.cancellation(record.job) is not None and not record.job.is_final:
            record = record._replace(job=record.job._replace(ending=None))
        return original(self, record)

    patch.setattr(JobAgreement, "_next_version", next_version)


def free_a_slot_before_its_handler_has_ended(patch: Patch) -> None:
    """Violates: a cancelled handler occupies its slot until it has really ended."""

    def busy(host: Host, kind: Kind) -> int:
        return sum(turn.caller is not None for each in host.concurrent.get(kind, ()) for turn in each.in_flight)

    patch.setattr(slots, "_busy", busy)
    acquire = JobHandlers._acquire  # a Python host enforces the limit too, which would hide the bug
    patch.setattr(JobHandlers, "_acquire", lambda self, context, limit: acquire(self, context, None))


def stall_the_queue_after_a_cancelled_job(patch: Patch) -> None:
    """Violates: the queue is woken when a cancelled handler has ended."""
    original = Attempts.take_freed
    patch.setattr(Attempts, "take_freed", lambda self: original(self)[:0])
    patch.setattr(ReadyJobs, "kinds", property(lambda self: ()))  # the periodic check would hide the bug


def blame_every_job_for_a_crash(patch: Patch) -> None:
    """Violates: a host's crash is blamed on a job only if it was the only job there, or the only suspect."""
    original = Attempts._crashed

    def crashed(self: Attempts, jobs: Sequence[tuple[JobVersions, Job]]) -> None:
        for record, job in jobs:
            original(self, [(record, job)])

    patch.setattr(Attempts, "_crashed", crashed)
    patch.setattr(CrashBlame, "hosts_with_suspect", lambda self: [])
    patch.setattr(CrashBlame, "host_lost", lambda self, host: None)


def mistake_an_unused_lease_for_isolation(patch: Patch) -> None:
    """Violates: a majority may take over every job that one of its nodes has accepted."""
    patch.setattr(LeaseView, "lacks_majority", property(lambda self: not self.is_current))


def _only(plan: RunPlan, jobs: JobPlan, faults: FaultPlan, **changes: Any) -> RunPlan:
    """Returns the plan with these jobs and faults, and almost no other load or faults."""
    workload = replace(plan.workload, clients=1, think_ns_mean=5 * SECOND_NS, padding=0, turns=0.0, overload_clients=0)
    others = dict.fromkeys(("messages", "flows", "state", "actors", "blackbox", "hostile", "payload_loss"))
    quiet = {"datagrams": PathShape(), "segments": PathShape(), "disk": DiskShape(), "stays_down": False}
    return replace(plan, jobs=jobs, workload=workload, faults=faults, **{**others, **quiet, **changes})


def short_jobs(plan: RunPlan) -> RunPlan:
    """Biases a run to many short jobs, so that cancellations and repeated submissions race with their ends."""
    jobs = JobPlan(think_ns_mean=100 * MILLISECOND_NS, job_ns_max=10 * MILLISECOND_NS, limit=16, cancels=0.8)
    return _only(plan, jobs, FaultPlan(), faulty_ns=7 * SECOND_NS, nodes=3, hostless=0)


def one_slot(plan: RunPlan) -> RunPlan:
    """Biases a run to a queue in front of a single slot."""
    jobs = JobPlan(think_ns_mean=SECOND_NS, job_ns_max=8 * SECOND_NS, limit=1)
    return _only(plan, jobs, FaultPlan(), faulty_ns=12 * SECOND_NS, hostless=plan.nodes - 1)


def long_jobs(plan: RunPlan) -> RunPlan:
    """Biases a run to jobs that take a few seconds, on three nodes without faults."""
    jobs = JobPlan(think_ns_mean=SECOND_NS, job_ns_max=3 * SECOND_NS, cancels=0.0)
    return _only(plan, jobs, FaultPlan(), faulty_ns=10 * SECOND_NS, nodes=3, hostless=0)


def poison_jobs(plan: RunPlan) -> RunPlan:
    """Biases a run to jobs that sometimes crash the only host, without other faults."""
    jobs = JobPlan(think_ns_mean=2 * SECOND_NS, job_ns_max=10 * SECOND_NS, poison=0.1)
    return _only(plan, jobs, FaultPlan(), hostless=plan.nodes - 1)


def jobs_in_partitions(plan: RunPlan) -> RunPlan:
    """Biases a run to long jobs, while nodes are isolated until the others have taken over."""
    jobs = JobPlan(think_ns_mean=SECOND_NS, job_ns_max=20 * SECOND_NS, limit=8)
    return _only(plan, jobs, FaultPlan(takeovers=2), faulty_ns=60 * SECOND_NS, hostless=0)


def queued_jobs_in_crashes(plan: RunPlan) -> RunPlan:
    """Biases a run to queues at nodes that crash, and stay down until the others have run their jobs."""
    jobs = JobPlan(think_ns_mean=SECOND_NS, job_ns_max=6 * SECOND_NS, limit=1)
    faults = FaultPlan(crashes=2, disk_losses=0.0, all_at_once=0.0, down_ns_max=40 * SECOND_NS)
    return _only(plan, jobs, faults, faulty_ns=60 * SECOND_NS, hostless=0)


def an_owner_stays_down(plan: RunPlan) -> RunPlan:
    """Biases a run to a node that is killed while it runs jobs, and returns only after they have ended."""
    return _only(plan, JobPlan(think_ns_mean=SECOND_NS), FaultPlan(), stays_down=True, hostless=0)


def one_of_two_stays_down(plan: RunPlan) -> RunPlan:
    """Like `an_owner_stays_down`, in a mesh of two nodes."""
    return replace(an_owner_stays_down(plan), nodes=2)


PLANTED: Sequence[Planted] = (
    Planted(blame_every_job_for_a_crash, poison_jobs),
    Planted(cancel_jobs_without_a_ballot, short_jobs, first=2),
    Planted(cancel_the_local_jobs_of_other_nodes, history=job_stories.local_job_reaches_the_majority),
    Planted(confirm_job_outcomes_under_old_ballots, short_jobs, first=2),
    Planted(free_a_slot_before_its_handler_has_ended, one_slot),
    Planted(let_the_survivor_of_two_wait, one_of_two_stays_down),
    Planted(mistake_an_unused_lease_for_isolation, history=job_stories.idle_node_submits_to_a_dead_worker),
    Planted(never_take_over_jobs, an_owner_stays_down),
    Planted(overlook_jobs_without_a_record, queued_jobs_in_crashes),
    Planted(overwrite_a_proposed_job_outcome, short_jobs),
    Planted(report_job_outcomes_unconfirmed, jobs_in_partitions),
    Planted(stall_the_queue_after_a_cancelled_job, one_slot),
    Planted(start_chosen_job_ids_unclaimed, short_jobs, first=2),
    Planted(start_jobs_before_catching_up, queued_jobs_in_crashes),
    Planted(take_over_jobs_of_a_live_owner, long_jobs),
    Planted(take_over_jobs_right_after_healing, history=job_stories.isolated_node_returns_during_long_jobs),
    Planted(take_over_the_local_jobs_of_non_voters, history=job_stories.non_voter_reports_and_fails),
)
"""The bugs of this module."""
