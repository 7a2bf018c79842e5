"""The runtime skips a replicated key that is malformed, instead of stopping the node."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.registry import instances
from crdtmesh.runtime.state.history import offsets
from crdtmesh.runtime.turns.deduplication import piped_results
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import Node

STATE = EntryKey("shop", "totals", "LWWRegister")
LABEL = records.label_of(Ballot(7, bytes(16)))


def store(node, key, operations):
    node.replica.apply(Update(key, operations), wall_ms=node.wall_ms)
    node.flush()


@pytest.mark.parametrize(
    "label",
    [LABEL[:-1] + "g", LABEL[:-1], LABEL[:-2], LABEL + "00", records.BALLOT + "f" * 48],
    ids=["not hex", "odd length", "short", "long", "counter out of range"],
)
@pytest.mark.parametrize("is_final", [False, True])
def test_job_ends_although_a_version_has_a_malformed_ballot(label, is_final):
    cluster = Cluster()
    cluster.submit("a")
    cluster.run(1_000)
    owner = cluster.job("a").node
    version = cluster.job(owner)._replace(label=label, is_final=is_final)
    store(cluster[owner], records.key_of("j1"), records.operations(version))
    cluster.run(1_000)
    cluster.finish(owner)
    cluster.run(1_000)
    assert {b"done"} == cluster.outcomes()
    assert label != cluster.job(owner).label


@pytest.mark.parametrize("digits", ["0g", "abc", "é0"])
def test_piped_result_with_a_malformed_owner_is_ignored(digits):
    node = Node()
    results = piped_results.PipedResults(node.runtime._kernel, node.runtime._scheduler.work)
    for owner, is_swept in [(digits, False), ("0a", True)]:
        key = STATE._replace(key=f"{STATE.key}{piped_results._MARK}{owner}-turn")
        store(node, key, [Operation("set", (b"result",))])
        results.changed(key)
        assert is_swept == (results.next_ns() is not None)


@pytest.mark.parametrize("suffix", ["0g.1", "abc.1", "0a.g", "0a", "0a.1.2"])
def test_offset_with_a_malformed_key_is_ignored(suffix):
    node = Node()
    places = offsets.with_delivery(b"", offsets.EventDelivery(bytes(12), 1, 0, 3), life=1)
    moved = offsets.offset_key(STATE, places, b"\x01" * 12, 2)
    store(node, moved, [Operation("set", (5,))])
    store(node, moved._replace(key=f"{STATE.key}{offsets.PLACES_MARK}1.{suffix}"), [Operation("set", (9,))])
    assert {(bytes(12), 1): 3, (b"\x01" * 12, 2): 5} == offsets.all_offsets(node.replica, STATE, places)


@pytest.mark.parametrize("prefix", [instances.SPAWNED_PREFIX, instances.NAMESAKE_PREFIX])
def test_record_of_an_instance_with_another_type_is_ignored(prefix):
    node = Node()
    key = EntryKey(MESH_SYSTEM, f"{prefix}shop\x1fcart", "LWWMap")
    store(node, key, [Operation("put", ("field", 1))])
    node.advance(10)
    assert [] == node.runtime.instances.losing_writes(key)
