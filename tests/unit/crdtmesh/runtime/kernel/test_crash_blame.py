"""A host's crash is blamed on one task, whichever kinds of tasks share the host."""

from functools import partialmethod

import pytest

from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.durable.jobs.records import JobPhase
from crdtmesh.runtime.durable.jobs.slots import Slots
from crdtmesh.runtime.topics.consumers import Balancer
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.messages.consumer_groups_helpers import send
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import TOPIC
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


@pytest.mark.sampled(2)
@pytest.mark.slow
@pytest.mark.stand_in
@pytest.mark.parametrize("worker", ["a", "b"])
@pytest.mark.parametrize(("poison", "job_phase"), [(b"7", JobPhase.DONE), (b"j1", JobPhase.FAILED)])
def test_message_from_a_peer_and_a_local_job_are_not_blamed_for_each_other(monkeypatch, worker, poison, job_phase):
    # One of the two nodes delivers the topic, so one of the two workers gets the message from its peer.
    monkeypatch.setattr(Balancer, "offer", partialmethod(offer_only, Balancer.offer, worker))
    monkeypatch.setattr(Slots, "_loads", lambda *_: [])
    cluster = Cluster("ab", channels=(Channel(TOPIC, "echo"),))
    cluster.run(6_000)
    cluster.submit(worker)
    send(cluster["a"], 7)
    succeeded = []
    for _ in range(20):
        for node in cluster.nodes.values():
            node.advance(30_000)
        cluster.run(2_000)
        (host,) = cluster.hosts[worker]
        turns, host.queue = host.queue, []
        if any(turn.payload == poison for turn in turns):
            cluster.lose_hosts(worker)
            cluster.add_host(worker)
        else:
            succeeded += [turn.payload for turn in turns]
            host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
        cluster.deliver()

    assert [poison] == [letter.call.payload for letter in cluster[worker].runtime.dead_letters]
    assert [*{b"7", b"j1"} - {poison}] == succeeded
    assert job_phase == cluster.job(worker).phase


def offer_only(balancer, offer, node, consumers, *, now_ns):
    return offer(balancer, [each for each in consumers if each.node == node], now_ns=now_ns)
