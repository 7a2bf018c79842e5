"""Clients that subscribe to topics and leave cause no check of the instances that have timers."""

import asyncio
from unittest.mock import patch

import pytest

from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.schedules.timer_registry import SLICE, TimerRegistry
from crdtmesh.runtime.events import OffersChanged
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.topics.subscribers import Topic
from crdtmesh.sdk import Context, System, timer
from crdtmesh.testing import simulated
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node

system = System(SYSTEM)


@system.actor("device", unnamed=True, state=dict)
class Device:
    @timer(every=3_600)
    def check(self, ctx: Context[dict]) -> None:
        ctx.state["is_checked"] = True


async def visit(cluster, **options):
    messages = cluster.client("n1").subscribe(SYSTEM, "news", **options)
    first = asyncio.ensure_future(anext(messages))
    await asyncio.sleep(1)
    await cluster.client("n2").publish(SYSTEM, "news", "welcome", keep=bool(options))
    assert "welcome" == (await first).value
    await messages.aclose()
    await asyncio.sleep(1)


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_visit_rechecks_no_instance_at_any_node(cluster):
    await cluster.client().invoke(SYSTEM, "first", "check", parent="device")
    await asyncio.sleep(3)
    with patch.object(TimerRegistry, "owners_changed") as timer_scan:
        with patch.object(Lifecycle, "owners_changed") as activation_scan:
            await visit(cluster)
        await visit(cluster, name="reader")
    assert 0 == timer_scan.call_count
    assert 0 == activation_scan.call_count


@pytest.mark.long
@pytest.mark.slow
@simulated(system, seeds=1)
async def test_many_readers_share_announcements_when_they_come_and_go(cluster):
    client, topics = cluster.client("n1"), [f"user-{number}" for number in range(64)]
    await client.invoke(SYSTEM, "first", "check", parent="device")
    streams = [client.subscribe(SYSTEM, topic, name="reader") for topic in topics]
    with patch.object(Announcer, "announce", autospec=True, side_effect=Announcer.announce) as announce:
        firsts = [asyncio.ensure_future(anext(stream)) for stream in streams]
        await asyncio.sleep(1)
        await asyncio.gather(*(cluster.client("n2").publish(SYSTEM, each, each, keep=True) for each in topics))
        assert topics == [message.value for message in await asyncio.gather(*firsts)]
        await asyncio.gather(*(stream.aclose() for stream in streams))
        await asyncio.sleep(1)
    assert announce.call_count < len(topics) // 2


@pytest.mark.long
@pytest.mark.slow
@simulated(system, seeds=1)
async def test_burst_of_different_topics_is_announced_in_batches_when_they_come_and_go(cluster):
    client, topics = cluster.client("n1"), [f"user-{number}" for number in range(400)]
    await client.invoke(SYSTEM, "first", "check", parent="device")
    streams = [client.subscribe(SYSTEM, topic) for topic in topics]
    firsts = []
    with patch.object(Announcer, "announce", autospec=True, side_effect=Announcer.announce) as announce:
        for stream in streams:
            firsts.append(asyncio.ensure_future(anext(stream)))
            await asyncio.sleep(0.001)
        await asyncio.sleep(0.1)
    await asyncio.gather(*(cluster.client("n2").publish(SYSTEM, each, each) for each in topics))
    assert topics == [message.value for message in await asyncio.gather(*firsts)]
    assert announce.call_count < 300

    with patch.object(Announcer, "announce", autospec=True, side_effect=Announcer.announce) as announce:
        for stream in streams:
            await stream.aclose()
            await asyncio.sleep(0.001)
        await asyncio.sleep(0.1)
    assert 0 < announce.call_count < 300


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_crowded_node_announces_a_new_subscriber_without_delay(cluster):
    client, publisher = cluster.client("n1"), cluster.client("n2")
    await publisher.invoke(SYSTEM, "first", "check", parent="device")
    firsts = [asyncio.ensure_future(anext(client.subscribe(SYSTEM, "crowd"))) for _ in range(600)]
    await asyncio.sleep(1)
    for topic in "room", "reply":
        firsts.append(asyncio.ensure_future(anext(client.subscribe(SYSTEM, topic))))
        await asyncio.sleep(0.02)
    for topic in "reply", "room", "crowd":
        await publisher.publish(SYSTEM, topic, 1)
    _, missed = await asyncio.wait(firsts, timeout=1)
    assert set() == missed


def test_subscriptions_of_one_pass_share_an_announcement():
    runtime = Node().runtime
    for subscriber in range(10):
        runtime.subscribe(subscriber, Topic(SYSTEM, f"user-{subscriber}"))
    assert [OffersChanged()] == runtime.take_events()
    for subscriber in range(10):
        runtime.unsubscribe(subscriber)
    assert [OffersChanged()] == runtime.take_events()
    assert [] == runtime.take_events()


def test_scan_continues_after_another_change_and_takes_new_instances_first():
    node = Node()
    new, *known = [ActorAddress(SYSTEM, f"{number:04}", "device") for number in range(SLICE + 2)]
    registry = TimerRegistry(node.replica)
    for instance in known:
        registry.remember(instance, wall_ms=node.wall_ms)
    registry = TimerRegistry(node.replica)
    registry.owners_changed()
    assert known[:-1] == list(registry.take_candidates())

    registry.spawned(new)
    registry.owners_changed()

    assert [new, known[-1], known[0]] == list(registry.take_candidates())[:3]
