"""A new job starts, or is transferred, in the event that stores it."""

import pytest

from crdtmesh.runtime.durable.jobs.attempts import Attempts
from crdtmesh.runtime.durable.jobs.first_step import FirstStep
from crdtmesh.runtime.durable.jobs.records import key_of
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def written(cluster, name="a"):
    """Returns how many dots a node knows in the shard of the job."""
    shard = cluster[name].replica._systems.find_for(key_of("j1"))
    return 0 if shard is None else len(shard.known)


@pytest.mark.stand_in
@pytest.mark.parametrize("has_host", [True, False])
def test_one_event_stores_the_same_job_as_the_queue_does_with_two(monkeypatch, has_host):
    def submit():
        cluster = Cluster()
        if not has_host:
            cluster.lose_hosts("a")
            cluster.deliver()
        before = written(cluster)
        cluster.submit("a")
        return cluster.job("a"), written(cluster) - before

    job, dots = submit()
    monkeypatch.setattr(FirstStep, "_is_ordinary", lambda self, job: False)
    queued_job, queued_dots = submit()
    assert queued_job == job
    assert dots < queued_dots


def test_first_attempt_is_counted_after_a_crash_of_the_node():
    cluster = Cluster("a")
    cluster.submit("a")
    cluster.deliver()
    cluster.hosts["a"] = []
    restart(cluster["a"], now_ns=cluster["a"].now_ns)
    cluster.add_host("a")
    cluster.run(15_000)
    assert 2 == cluster.job("a").attempt


@pytest.mark.stand_in
def test_job_whose_turn_is_not_admitted_waits_without_an_attempt(monkeypatch):
    cluster = Cluster("a")
    with monkeypatch.context() as patch:
        patch.setattr(Attempts, "begin", lambda *_, **options: False)
        cluster.submit("a")
        assert 0 == cluster.job("a").attempt
    cluster.run(2_000)
    assert [1] == cluster.started()
    assert 1 == cluster.job("a").attempt


def test_new_job_does_not_take_a_freed_slot_from_a_waiting_one(monkeypatch):
    cluster = Cluster("a", limits=(("echo", 1),))
    for job in ("running", "waiting"):
        cluster.submit("a", job)
    cluster.deliver()
    with monkeypatch.context() as patch:  # the result and the submission arrive in one loop iteration
        patch.setattr(cluster["a"], "flush", lambda: None)
        cluster.finish("a")
    cluster.submit("a", "new")
    assert cluster.job("a", "waiting").run.is_running
    assert not cluster.job("a", "new").run.is_running


@pytest.mark.parametrize("first", [{}, {"priority": "0"}, {"priority": "1"}])
def test_jobs_that_arrive_together_start_by_their_priorities(monkeypatch, first):
    cluster = Cluster("a", limits=(("echo", 1),))
    with monkeypatch.context() as patch:
        patch.setattr(cluster["a"], "flush", lambda: None)
        patch.setattr(cluster["a"], "reply", lambda call: None)
        cluster.submit("a", "j1", **first)
        cluster.submit("a", "j2", priority="2")
    cluster.runtime("a").seal()  # so the start is in the same commit as the submissions
    assert [False, True] == [cluster.job("a", job).run.is_running for job in ("j1", "j2")]


def test_lone_job_with_a_priority_needs_no_more_events_than_one_without():
    cluster = Cluster("a")
    cluster.submit("a", "plain")
    cluster.submit("a", "urgent", priority="5")
    assert cluster.job("a", "urgent").run.is_running
    plain, urgent = [cluster["a"].replica.read(cluster.job("a", job).call_key).version for job in ("plain", "urgent")]
    assert plain == urgent
