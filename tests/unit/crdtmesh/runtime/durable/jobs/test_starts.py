"""A job has no record until it needs one, and a node lists the starts of such jobs in one entry."""

import pytest

from crdtmesh.runtime.durable.jobs import starts
from crdtmesh.runtime.durable.jobs.records import key_of
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def has_record(cluster, job="j1", name="a"):
    return cluster[name].replica.peek(key_of(job)) is not None


def with_a_listed_start(names):
    """Returns a cluster in which the job "j1" has waited for the only slot, and now runs at the node a."""
    cluster = Cluster(names, limits=(("echo", 1),))
    for name in names[1:]:
        cluster.lose_hosts(name)
    cluster.deliver()
    for job in ("first", "j1"):
        cluster.submit("a", job)
    cluster.deliver()
    cluster.finish("a")
    cluster.run(250)
    assert not has_record(cluster)
    return cluster


def test_every_node_sees_a_listed_start_and_the_outcome():
    cluster = with_a_listed_start("abc")
    assert [(1, True)] * 3 == [(cluster.job(name).attempt, cluster.job(name).run.is_running) for name in "abc"]
    cluster.finish("a", b"result")
    cluster.run(250)
    assert {b"result"} == cluster.outcomes()


def test_listed_start_counts_as_an_attempt_after_a_crash():
    cluster = with_a_listed_start("a")
    cluster.hosts["a"] = []
    restart(cluster["a"], now_ns=cluster["a"].now_ns)
    cluster.add_host("a")
    cluster.run(15_000)
    assert 2 == cluster.job("a").attempt


def test_takeover_counts_a_listed_start_and_removes_the_list_afterwards():
    cluster = with_a_listed_start("abc")
    cluster.add_host("b")
    cluster.isolate("a")
    cluster.run(20_000)
    assert ("b", 2) == (cluster.job("b").node, cluster.job("b").attempt)
    cluster.announce()
    cluster.deliver()
    assert cluster["c"].replica.peek(starts.key_of("a")) is None


@pytest.mark.parametrize("terms", [{"is_new": False}, {"delay_ms": 1_000}])
def test_job_with_a_chosen_id_or_a_delay_has_a_record(terms):
    cluster = Cluster("a")
    cluster.submit("a", **terms)
    assert has_record(cluster)


def test_job_has_a_record_beside_the_previous_release():
    cluster = Cluster()
    upgrade = cluster["a"].runtime.upgrade
    upgrade.is_latched, upgrade.older = False, ("c",)
    cluster.submit("a")
    assert has_record(cluster)


@pytest.mark.parametrize("lag_ms", [-5_000, 5_000])
def test_job_that_a_retry_has_also_stored_elsewhere_has_one_outcome(lag_ms):
    """The earlier of the two calls wins, and only the first node's call implies a version."""
    cluster = Cluster()
    cluster["b"].wall_ms -= lag_ms
    cluster.submit("a")
    cluster.submit("b", is_new=False)
    cluster.run(2_000)
    for name in "abc":
        for index in range(len(cluster.turns[name])):
            cluster.finish(name, name.encode(), index)
    cluster.run(2_000)
    (outcome,) = cluster.outcomes()
    assert outcome in (b"a", b"b", b"c")
