"""The outcome of a job that a non-voter has accepted without a majority."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import NON_VOTERS_KEY
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.jobs import records
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def cluster_with_a_non_voter():
    cluster = Cluster("abcd", voters="abc")
    cluster["d"].replica.apply(Update(NON_VOTERS_KEY, [Operation("add", ("d",))]), wall_ms=cluster["d"].wall_ms)
    cluster.run(5_000)
    return cluster


def leak_an_offline_job(cluster):
    """Starts a job at the isolated `d`, and lets the voters learn of it over a link that is too brief for a lease."""
    cluster.isolate("d")
    cluster.run(3_000)
    cluster.submit("d")
    cluster.link("d", "a")
    cluster.run(1_000)
    cluster.isolate("d")
    cluster.run(5_000)
    assert cluster.job("b").is_local


@pytest.mark.slow
def test_outcome_of_an_absent_non_voter_is_not_replaced():
    cluster = cluster_with_a_non_voter()
    leak_an_offline_job(cluster)
    cluster.finish("d", b"offline")
    cluster.run(15_000)
    assert b"offline" == cluster.outcome("d")
    assert [0, 0, 0, 1] == cluster.started()
    cluster.heal()
    cluster.run(1_000)
    assert {b"offline"} == cluster.outcomes()


@pytest.mark.slow
def test_offline_job_is_taken_over_once_its_non_voter_is_removed():
    cluster = cluster_with_a_non_voter()
    leak_an_offline_job(cluster)
    cluster.run(10_000)
    assert 0 == sum(cluster.started()[:3])
    for name in "abc":
        cluster[name].replica.succession.removed = frozenset("d")
    cluster.run(2_000)
    assert 1 == sum(cluster.started()[:3])


def test_connected_non_voter_reports_an_outcome_only_after_a_majority_has_it():
    cluster = cluster_with_a_non_voter()
    cluster.submit("d")
    cluster.run(0)
    # The node has a majority again, but has not yet cleared the job's flag.
    job = cluster.job("d")._replace(is_local=True)
    cluster["d"].replica.apply(Update(records.key_of(job.id), records.operations(job)), wall_ms=cluster["d"].wall_ms)
    cluster.finish("d")
    cluster["d"].flush()
    assert cluster.outcome("d") is None
    cluster.run(0)
    assert {b"done"} == cluster.outcomes()
