"""An instance that deletes itself, under partitions and crashes; and turns that outlast their state."""

import pytest

from crdtmesh.common.entry_keys import DEADLINE_PREFIX
from crdtmesh.common.levels import OPERATION_METADATA, WRITE_LEVEL_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.registry.instances import registration_key
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.workflow import Invocation, Workflow
from gossip.timers import NEVER_NS
from tests.unit.crdtmesh.runtime.cluster import Cluster, answer
from tests.unit.crdtmesh.runtime.durable.helpers import later, restart
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Node, definition

CART = ActorAddress(SYSTEM, "cart")
ANN = ActorAddress(SYSTEM, "ann", "cart")
KEY = EntryKey(SYSTEM, state_key(ANN), "LWWRegister")
DELETES = TurnEffects(deletes_instance=True)


def template(**changes):
    return definition(CART, **{"kind": Kind.UNNAMED, "is_stateful": True, "state_type": "shop.Cart", **changes})


def begin(node, metadata=None, actor=ANN):
    return node.call(actor, "echo", timeout_ms=60_000, extra=metadata and CallExtra(metadata, None))


def state_at(node):
    entry = node.replica.read(KEY)
    return None if entry is None else opaque.from_plain(opaque.current(entry.store)).data.decode()


def is_recorded(node):
    return node.runtime.instances.is_recorded(ANN)


def run(mesh, seconds):
    for _ in range(2 * seconds):
        mesh.advance(500)


def turn(cluster, name, text="", did=None, metadata=None):
    call = begin(cluster.nodes[name], metadata)
    cluster.deliver()
    answer(cluster.hosts[name], text, did)
    cluster.deliver()
    return call


@pytest.fixture
def cluster():
    made = Cluster(template())
    run(made, 3)
    turn(made, "a", "m")
    return made


def shop(**changes):
    node = Node()
    host = node.connect(template(**changes))
    begin(node)
    answer(host, "m")
    return node, host


@pytest.mark.parametrize("metadata", [None, {WRITE_LEVEL_METADATA: "local"}])
def test_record_and_reply_wait_until_a_majority_has_the_deletion(cluster, metadata):
    a = cluster.nodes["a"]
    cluster.hold("ab", "ac")
    call = turn(cluster, "a", did=DELETES, metadata=metadata)
    assert a.outcome(call) is None
    assert is_recorded(a)
    cluster.release("ab")
    a.reply(call)
    assert not is_recorded(a)
    assert not is_recorded(cluster.nodes["b"])


def test_record_stays_if_the_state_is_written_again_before_the_confirmation(cluster):
    cluster.hold("ab", "ac")
    calls = [turn(cluster, "a", did=DELETES), turn(cluster, "a", "t")]
    cluster.release("ab")
    cluster.release("ac")
    assert [b"m", b"t"] == [cluster.nodes["a"].reply(call).payload for call in calls]
    run(cluster, 12)
    assert [("t", True)] * 3 == [(state_at(node), is_recorded(node)) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_deletion_that_loses_to_another_node_deletes_nothing(cluster):
    cluster.cut("ab", "ac")
    call = turn(cluster, "a", did=DELETES)
    turn(cluster, "b", "t")
    cluster.join("ab", "ac")
    run(cluster, 15)
    assert Outcome.NOT_APPLIED == cluster.nodes["a"].failure(call).outcome
    assert [("mt", True)] * 3 == [(state_at(node), is_recorded(node)) for node in cluster.nodes.values()]


def test_turn_that_is_given_back_before_the_deletion_is_applied_fails_as_undone():
    node, host = shop()
    begin(node)
    queued = begin(node)
    host.answer([], [(host.take()[1].number, "given back", ErrorCode.NO_HOST)])
    assert ErrorCode.UNDONE == node.failure(queued).code


def fail_after_the_deletion(cluster):
    """Node a deletes the instance, and is gone before it learns that a majority has the marker."""
    cluster.hold("ba", "ca")
    turn(cluster, "a", did=DELETES, metadata={OPERATION_METADATA: "close"})
    cluster.cut("ab", "ac")
    assert is_recorded(cluster.nodes["b"])


@pytest.mark.slow
def test_other_nodes_end_an_instance_whose_node_failed_after_the_deletion(cluster):
    fail_after_the_deletion(cluster)
    run(cluster, 13)
    assert [False, False] == [is_recorded(cluster.nodes[name]) for name in "bc"]


def test_retry_at_another_node_ends_the_instance_before_it_gets_the_result(cluster):
    fail_after_the_deletion(cluster)
    b = cluster.nodes["b"]
    call = begin(b, {OPERATION_METADATA: "close"})
    cluster.deliver()
    assert [] == cluster.hosts["b"].take()
    assert b"m" == b.reply(call).payload
    assert not is_recorded(b)
    assert b.history(KEY).ballot > cluster.nodes["a"].history(KEY).ballot  # the marker was written back


@pytest.mark.slow
def test_successor_regains_a_record_that_was_removed_concurrently(cluster):
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    cluster.hold("ba", "ca")
    turn(cluster, "a", did=DELETES)
    confirmations = cluster.late["ba"][:]
    cluster.hold("ab", "ac")
    begin(b)
    cluster.advance(400)
    cluster.advance(400)
    answer(cluster.hosts["b"], "t")
    cluster.deliver()
    assert "t" == state_at(b)
    cluster.late["ba"], rest = confirmations, cluster.late["ba"][len(confirmations) :]
    cluster.release("ba")
    assert not is_recorded(a)
    assert is_recorded(b)
    cluster.late["ba"] = rest
    for way in ("ba", "ca", "ab", "ac"):
        cluster.release(way)
    run(cluster, 13)
    assert [("t", True)] * 3 == [(state_at(node), is_recorded(node)) for node in cluster.nodes.values()]


@pytest.mark.slow
def test_deleted_instance_leaves_nothing_once_its_operation_id_has_expired():
    node, host = shop()
    begin(node, {OPERATION_METADATA: "close"})
    answer(host, "", DELETES)
    restart(node, now_ns=node.now_ns)
    for _ in range(59):
        node.advance(10_000)
    assert node.replica.written(KEY) is not None
    for _ in range(40):
        node.advance(10_000)
    assert node.replica.written(KEY) is None
    assert [] == list(node.replica.keys("_mesh", DEADLINE_PREFIX))


def test_first_turn_of_a_successor_outlasts_the_removal_of_the_marker():
    node, host = shop()
    begin(node)
    answer(host, "", DELETES)
    call = begin(node)
    run(node, 3)
    assert node.replica.written(KEY) is None
    answer(host, "t")
    assert b"t" == node.reply(call).payload
    assert ("t", True) == (state_at(node), is_recorded(node))


def test_successor_survives_the_relay_of_the_outbox_calls_of_a_deletion(cluster):
    a = cluster.nodes["a"]
    effect = Invocation(ANN._replace(name="bert"), "echo", TYPE_URL, b"", True, None, {}, a.wall_ms + 60_000, ())
    cluster.hold("ab", "ac")
    turn(cluster, "a", did=DELETES._replace(workflow=Workflow([effect], None, None)))
    begin(a)
    cluster.release("ab")
    answer(cluster.hosts["a"], "t")
    cluster.deliver()
    assert "t" == state_at(a)
    assert 1 == len([key for key in a.replica.outbox_calls() if a.replica.read(key)])


@pytest.mark.parametrize(
    ("changes", "cause"),
    [({"is_available": True}, "at a majority"), ({"history_ms": 60_000}, "history")],
)
def test_node_refuses_a_deletion_and_keeps_the_state(changes, cause):
    node, host = shop(**changes)
    call = begin(node)
    answer(host, "", DELETES)
    assert cause in node.failure(call).message
    assert Outcome.NOT_APPLIED == node.failure(call).outcome
    assert ("m", True) == (state_at(node), is_recorded(node))


# --- writes that are concurrent with the end


def leftovers(cluster):
    """Returns the kinds of the entries in `_mesh` that name the instance, at any node."""
    keys = [key for node in cluster.nodes.values() for key in node.replica.keys("_mesh", "") if node.replica.read(key)]
    return {key.key.partition("\x1f")[0] for key in keys if "\x1fann" in key.key}


def delete_without_a(**changes):
    """Node a creates the instance, and is partitioned before any push. Node b then creates and deletes it."""
    cluster = Cluster(template(**changes))
    run(cluster, 3)
    begin(cluster.nodes["a"])
    cluster.deliver()
    cluster.cut("ab", "ac")
    answer(cluster.hosts["a"], "m")
    run(cluster, 1)
    assert [True, False] == [is_recorded(cluster.nodes[name]) for name in "ab"]
    turn(cluster, "b", "m")
    cluster.nodes["b"].reply(turn(cluster, "b", did=DELETES))
    run(cluster, 1)
    return cluster


@pytest.mark.sampled(2)
@pytest.mark.slow
@pytest.mark.parametrize("changes", [{}, {"timers": (("echo", 3_600_000),)}, {"ttl_ms": 3_600_000}], ids=str)
@pytest.mark.parametrize("absent_s", [0, 90])
def test_record_of_a_missing_voter_does_not_revive_a_deleted_instance(changes, absent_s):
    cluster = delete_without_a(**changes)
    run(cluster, absent_s)
    cluster.join("ab", "ac")
    run(cluster, 15)
    assert set() == leftovers(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("has_majority", [True, False])
def test_tombstone_causes_no_work_while_a_voter_is_away(has_majority):
    cluster = delete_without_a()
    if not has_majority:
        cluster.cut("bc")
    run(cluster, 70)
    for node in cluster.nodes["b"], cluster.nodes["c"]:
        assert NEVER_NS == node.runtime.reports.next_work_ns()
    assert DEADLINE_PREFIX.partition("\x1f")[0] in leftovers(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("spawner", ["current", "slow clock"])
def test_instance_that_is_spawned_after_its_deletion_outlasts_the_tombstone(spawner):
    cluster = delete_without_a()
    c = cluster.nodes["c"]
    c.runtime.instances.spawn([ANN], wall_ms=1 if spawner == "slow clock" else c.wall_ms)
    run(cluster, 15)
    cluster.join("ab", "ac")
    run(cluster, 15)
    assert all(map(is_recorded, cluster.nodes.values()))
    assert {"spawned"} == leftovers(cluster)


@pytest.mark.slow
def test_timers_that_are_registered_concurrently_with_the_end_are_stopped():
    cluster = Cluster(template(timers=(("echo", 3_600_000),)))
    run(cluster, 3)
    turn(cluster, "a", "m")
    run(cluster, 1)
    assert "timed" in leftovers(cluster)
    c = cluster.nodes["c"]
    cluster.hold("ca", "cb")
    c.replica.update(registration_key(ANN), [Operation("enable")], ticket=None, wall_ms=c.wall_ms)
    turn(cluster, "a", did=DELETES)
    cluster.release("ca")
    cluster.release("cb")
    run(cluster, 15)
    assert set() == leftovers(cluster)


# --- turns that outlast their state


def test_turn_on_a_single_writer_state_that_expiry_removes_names_that_cause():
    node, host = shop(ttl_ms=2_000)
    call = begin(node)
    run(node, 5)
    answer(host, "t")
    assert "expired while this call ran" in node.failure(call).message
    assert state_at(node) is None


def test_turn_on_a_set_that_expiry_removes_stores_no_fragment():
    node = Node()
    host = node.connect(template(state_type="crdtmesh.v1.ORSet", ttl_ms=2_000))
    node.call(ANN, "add", b"milk")
    host.run_all()
    read, write = node.call(ANN, "echo", timeout_ms=60_000), node.call(ANN, "add", b"tea", timeout_ms=60_000)
    run(node, 5)
    host.run_all()
    node.reply(read)
    assert (ErrorCode.UNDONE, Outcome.NOT_APPLIED) == node.failure(write)[1:3]
    assert node.value(KEY._replace(type_name="ORSet")) is None
    node.call(ANN, "add", b"jam")
    host.run_all()
    assert {"jam"} == set(node.value(KEY._replace(type_name="ORSet")))


def test_durable_call_whose_set_expired_during_its_turn_is_retried():
    node = Node()
    host = node.connect(template(state_type="crdtmesh.v1.ORSet", ttl_ms=2_000))
    node.call(ANN, "add", b"milk")
    host.run_all()
    node.call(ANN, "add", b"tea", extra=later(node, 1))
    run(node, 5)
    host.run_all()
    assert node.value(KEY._replace(type_name="ORSet")) is None
    run(node, 6)
    host.run_all()
    assert {"tea"} == set(node.value(KEY._replace(type_name="ORSet")))


def test_turn_on_a_counter_that_expiry_removes_commits():
    node = Node()
    host = node.connect(template(state_type="crdtmesh.v1.PNCounter", ttl_ms=2_000))
    node.call(ANN, "increment", b"5")
    host.run_all()
    call = node.call(ANN, "increment", b"2", timeout_ms=60_000)
    run(node, 5)
    host.run_all()
    node.reply(call)
    assert 7 == node.value(KEY._replace(type_name="PNCounter"))  # the write holds this replica's whole total


@pytest.mark.parametrize("is_expiry", [True, False], ids=["expired", "deleted by a user"])
def test_turn_fails_only_if_the_other_node_that_emptied_its_set_did_so_for_expiry(is_expiry):
    cluster = Cluster(template(state_type="crdtmesh.v1.ORSet", ttl_ms=5_000))
    a, b, key = cluster.nodes["a"], cluster.nodes["b"], KEY._replace(type_name="ORSet")
    run(cluster, 3)
    a.update(key, "add", "milk")
    call = a.call(ANN, "add", b"tea", timeout_ms=60_000)
    if is_expiry:
        run(cluster, 6)
        b.update(key, "add", "jam")
    else:
        cluster.deliver()
        b.update(key, "clear", ttl_ms=0)
    cluster.deliver()
    cluster.hosts["a"].run_all()
    assert {"jam" if is_expiry else "tea"} == set(a.value(key))
    assert a.outcome(call) is not None
