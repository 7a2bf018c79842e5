"""A start reads finished jobs from their rows, and finds what decoding them would find."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.errors import ErrorCode
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster, store_legacy_job
from tests.unit.crdtmesh.runtime.durable.jobs.reply_actions_helpers import Shop
from tests.unit.crdtmesh.runtime.mesh import CALLER


def loaded(node):
    """Loads the jobs from decoded entries and then from rows. Returns the second store and the ids that it decoded."""
    for shard in node.replica._systems:
        for number in shard.entries.numbers():
            shard.entries.numbered(number)
    expected = JobStore(node.runtime.jobs._kernel, None, node.runtime.finished_tasks)
    backlog = expected.load()
    for shard in node.replica._systems:
        for entry in list(shard.entries):
            shard.entries.repack(entry)
    store = JobStore(node.runtime.jobs._kernel, None, node.runtime.finished_tasks)
    assert backlog == store.load()
    assert expected._sizes == store._sizes
    assert expected.results_bytes == store.results_bytes
    assert expected.marked_running == store.marked_running
    return store, list(store._cache._records)


def fail(cluster):
    host, number = cluster.turns["a"][-1]
    host.answer([], [(number, "no funds", ErrorCode.HANDLER_ERROR)])
    cluster.run(250)


@pytest.mark.parametrize("names", ["a", "abc"])
@pytest.mark.parametrize("result", [b"", b"final:ballot: reply:", bytes(1_000)], ids=["empty", "like keys", "long"])
def test_finished_job_is_not_decoded_and_its_result_is_counted_exactly(names, result):
    cluster = Cluster(names)
    cluster.submit("a")
    cluster.run(250)
    assert ["j1"] == loaded(cluster["a"])[1]
    cluster.finish(cluster.job("a").node, result)
    cluster.run(500)
    for node in cluster.nodes.values():
        store, decoded = loaded(node)
        assert [] == decoded
        assert len(result) == store.results_bytes


def test_dead_letter_is_decoded_only_once_it_is_retried():
    cluster = Cluster("a")
    cluster.submit("a")
    cluster.run(250)
    fail(cluster)
    assert [] == loaded(cluster["a"])[1]
    cluster.lose_hosts("a")
    cluster.runtime("a").calls.retry(CALLER, 99, "j1")
    store, decoded = loaded(cluster["a"])
    assert ["j1"] == decoded
    assert not store.find("j1").job.is_final


def test_finished_job_is_decoded_only_while_a_reply_action_is_unanswered():
    shop = Shop("a")
    shop.pay()
    shop.finish("a")
    shop.replies()
    node = shop["a"]
    assert [] == loaded(node)[1]
    (reply,) = node.runtime.jobs._store.find("j1").replies
    unanswered = reply._replace(generation=0).operation
    node.replica.update(records.key_of("j1"), [unanswered], ticket=None, wall_ms=node.wall_ms)
    assert ["j1"] == loaded(node)[1]


@pytest.mark.parametrize("value", ["text", 7, None, [], ["x"] * 30])
def test_record_with_a_malformed_version_is_left_to_the_decoder(value):
    node = Cluster("a")["a"]
    put = Operation("put", (records.FINAL + records.BALLOT, value))
    node.replica.update(records.key_of("j1"), [put], ticket=None, wall_ms=node.wall_ms)
    assert 0 == loaded(node)[0].results_bytes


def test_job_in_the_legacy_format_is_decoded():
    cluster = Cluster("a")
    cluster.lose_hosts("a")
    store_legacy_job(cluster["a"])
    assert ["j1"] == loaded(cluster["a"])[1]
