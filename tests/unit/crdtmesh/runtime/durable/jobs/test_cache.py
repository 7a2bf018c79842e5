"""A record that the store caches without decoding it equals the record that is stored."""

import pytest

from crdtmesh.replication.log.checkpoint import entry_records
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.store import JobStore
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def check(cluster):
    for node in cluster.nodes.values():
        jobs = node.runtime.jobs
        fresh = JobStore(jobs._kernel, None, node.runtime.finished_tasks)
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


def test_packed_record_is_decoded_once_and_read_again_when_it_changes():
    cluster = Cluster("a")
    cluster.submit("a", delay_ms=1_000)
    store, job = cluster["a"].runtime.jobs._store, cluster.job("a")
    for key in (records.key_of("j1"), job.call_key):
        shard = cluster["a"].replica._systems.find_for(key)
        entry = shard.entries.find(key[1:])
        entry.is_dirty = False
        list(entry_records(shard, entry, 1))  # as a checkpoint does
        assert isinstance(cluster["a"].replica.peek(key), PackedEntry)
    assert store.find("j1") is store.find("j1")
    cluster.run(1_500)
    assert cluster.job("a").run.is_running
    check(cluster)
    cluster.finish("a")
    assert {b"done"} == cluster.outcomes()


def test_change_is_seen_if_the_record_was_packed_since_it_was_cached():
    cluster = Cluster("a")
    cluster.submit("a", delay_ms=1_000)
    store, replica, key = cluster["a"].runtime.jobs._store, cluster["a"].replica, records.key_of("j1")
    entries = replica._systems.find_for(key).entries
    entry = entries.find(key[1:])
    job = store.find("j1").job

    entries.repack(entry)
    replica.update(key, records.operations(job._replace(priority=7)), ticket=None, wall_ms=job.asked_ms)

    assert 7 == store.find("j1").job.priority


@pytest.mark.stand_in
def test_older_ended_jobs_are_packed_and_keep_their_results(monkeypatch):
    monkeypatch.setattr("crdtmesh.runtime.durable.jobs.store.ENDED_DECODED", 2)
    cluster = Cluster("a")
    for number in range(4):
        cluster.submit("a", f"j{number}")
        cluster.deliver()
        cluster.finish("a", b"%d" % number)
        cluster.deliver()
    views = [cluster["a"].replica.peek(records.key_of(f"j{number}")) for number in range(4)]
    assert [True, True, False, False] == [isinstance(view, PackedEntry) for view in views]
    assert [b"0", b"1", b"2", b"3"] == [cluster.outcome("a", f"j{number}") for number in range(4)]
