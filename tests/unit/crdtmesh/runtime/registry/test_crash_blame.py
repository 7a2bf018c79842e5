"""A host's crash is blamed on one task, whichever kinds of tasks share the host."""

import pytest

from crdtmesh.runtime.durable.jobs.records import JobPhase
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import ECHO, TYPE_URL


@pytest.mark.parametrize(("poison", "job_phase"), [(b"call", JobPhase.DONE), (b"j1", JobPhase.FAILED)])
def test_only_the_task_that_crashes_its_host_becomes_a_dead_letter(poison, job_phase):
    cluster = Cluster("a")
    node = cluster["a"]
    cluster.submit("a")
    node.call(ECHO, "echo", b"call", extra=later(node, 0))
    for _ in range(40):
        node.advance(30_000)
        (host,) = cluster.hosts["a"]
        turns = host.take()
        if any(turn.payload == poison for turn in turns):
            cluster.lose_hosts("a")
            cluster.add_host("a")
        else:
            host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])

    assert [poison] == [letter.call.payload for letter in node.runtime.dead_letters]
    assert job_phase == cluster.job("a").phase
