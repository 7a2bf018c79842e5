"""Jobs of a node that refuses connections, while gossip still lists it as alive."""

import pytest

from crdtmesh.common.silence import Silence
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.jobs import records
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def crash_non_voter_with_a_job(*, is_local):
    cluster = Cluster("abcd", voters="abc")
    cluster.run(5_000)
    cluster.submit("d")
    cluster.run(0)
    cluster.isolate("d")
    job = cluster.job("a")._replace(is_local=is_local)
    cluster["a"].replica.apply(Update(records.key_of(job.id), records.operations(job)), wall_ms=cluster["a"].wall_ms)
    for name in "abc":
        offers = {other: cluster[other].runtime.reports.offers() for other in cluster.nodes if other != name}
        cluster.runtime(name).remote_offers_changed(offers)
        cluster.runtime(name).peer_silent("d", Silence(cluster[name].now_ns, is_refused=True))
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize(("is_local", "attempts"), [(False, 2), (True, 1)])
def test_job_is_taken_over_after_the_lease_unless_its_owner_may_have_decided_it_alone(is_local, attempts):
    cluster = crash_non_voter_with_a_job(is_local=is_local)
    cluster.run(2_000)
    assert [0, 0, 0, 1] == cluster.started()
    cluster.run(2_500)
    assert attempts == sum(cluster.started())
