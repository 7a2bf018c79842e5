"""Activations and unfinished jobs learn of a transferred change before the delayed `Changed` event arrives."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import Changed, ChangesDelayed
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.jobs import records
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster as JobCluster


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
