"""A record that the store caches without decoding it equals the record that is stored."""

import pytest

from crdtmesh.runtime.durable.jobs.store import JobStore
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def check(cluster):
    for node in cluster.nodes.values():
        jobs = node.runtime.jobs
        fresh = JobStore(jobs._kernel, None)
        record = fresh.find("j1")
        assert record == jobs._store.find("j1")
        if record is not None:
            assert fresh.call_of(record.job) == jobs._store.call_of(record.job)


@pytest.mark.parametrize("names", ["a", "abc"])
@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize("outcome", [b"done", "cancelled"])
def test_cached_record_and_call_equal_the_stored_ones_at_every_step(names, is_new, outcome):
    cluster = Cluster(names)
    steps = [
        lambda: cluster.submit("a", is_new=is_new, priority="3", ttl="60000"),
        lambda: cluster.run(250),
        lambda: cluster.cancel("a") if outcome == "cancelled" else cluster.finish("a"),
        lambda: cluster.run(250),
    ]
    for step in steps:
        step()
        check(cluster)
    assert {outcome} == cluster.outcomes()
