"""What the runtime handles at once after a large shard transfer, and what it handles in steps."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import Changed, ChangesDelayed
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable import scheduler
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.state.durable_calls import CallDetails, DurableCall, stored_call
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster as JobCluster
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, STOCK_KEY, TYPE_URL, Node


@pytest.mark.parametrize(("added", "turns"), [(TILL_KEY.key, 0), ("another", 1)])
def test_turn_waits_for_a_majority_only_if_the_transfer_added_its_state(added, turns):
    mesh = Cluster()
    mesh.leave_to("a")
    mesh.call("a")
    mesh.hosts["a"].run_all()  # the activation has a ballot, and no state
    mesh.deliver()
    mesh.hold("ab", "ac")
    mesh.nodes["a"].runtime.changes_delayed(ChangesDelayed(TILL_KEY.system, lambda key: int(key.key == added)))
    mesh.call("a")
    assert turns == len(mesh.hosts["a"].take())


def test_job_does_not_start_if_the_transfer_has_postponed_it():
    cluster = JobCluster("a")
    node = cluster["a"]
    cluster.submit("a", delay_ms=1_000)
    job = cluster.job("a")
    key, postponed = records.key_of(job.id), job._replace(due_ms=job.due_ms + 2_000)
    stored = node.replica.read(job.call_key).value()
    moved = (postponed.call_key, [Operation("set", (stored,))])
    node.replica.apply(Update(key, records.operations(postponed), [moved]), wall_ms=node.wall_ms)
    versions = {event.key: event.version for event in node.replica.take_events() if isinstance(event, Changed)}
    cluster.runtime("a").changes_delayed(ChangesDelayed(key.system, lambda each: versions.get(each, 0)))
    cluster.run(2_000)
    assert [0] == cluster.started()
    cluster.run(2_000)
    assert [1] == cluster.started()


def transfer(node, parts):
    """Changes outbox calls, and reports them as a large shard transfer does."""
    node.replica.apply(Update(STOCK_KEY, [Operation("increment")], companions=parts), wall_ms=node.wall_ms)
    node.replica.take_events()
    node.runtime.changes_delayed(ChangesDelayed(STOCK_KEY.system, lambda _: 0, {key: 1 for key, _ in parts}))


def outbox_call(number, due_ms):
    call = stored_call(ECHO, "echo", TYPE_URL, b"%d" % number, {}, STOCK, CallDetails())
    return DurableCall(due_ms, str(number), call).part(STOCK_KEY)


@pytest.mark.stand_in
def test_transferred_outbox_calls_are_handled_in_steps_and_run_oldest_first(monkeypatch):
    monkeypatch.setattr(scheduler, "TRANSFERRED_PER_TICK", 2)
    node = Node()
    host = node.connect()
    transfer(node, [outbox_call(number, node.wall_ms - 10 + number) for number in range(6)])
    node.advance(1)
    assert [] == host.take()
    for _ in range(2):
        node.advance(1)
    assert list(range(6)) == [int(turn.payload) for turn in host.take()]


def test_lookup_sees_transferred_outbox_calls_and_their_removal_at_once():
    node = Node()
    index = node.runtime._scheduler.index
    key, operations = outbox_call(0, node.wall_ms + 1_000)
    transfer(node, [(key, operations)])
    assert (key,) == index.keys(id_of(key))
    transfer(node, [(key, [Operation("clear")])])
    assert () == index.keys(id_of(key))


def test_lookup_sees_a_transferred_call_of_a_client_at_once():
    node = Node()
    call = stored_call(ECHO, "echo", TYPE_URL, b"", {}, None, CallDetails())
    now_ms = node.wall_ms
    key, _ = node.runtime._scheduler.schedules.add(now_ms + 60_000, call, wall_ms=now_ms, now_ms=now_ms)
    node.replica.take_events()
    node.runtime.changes_delayed(ChangesDelayed(key.system, lambda _: 0, client_calls=[key]))
    assert (key,) == node.runtime._scheduler.index.keys(id_of(key))
