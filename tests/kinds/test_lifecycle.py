"""The timers, schedules and subscriptions of each kind of actor after a restart, a release, a stop or a deletion."""

import asyncio
from contextlib import suppress
from typing import NamedTuple

import pytest

from crdtmesh.cli.actors import rebuild
from crdtmesh.edge.grpc_api.durable import durable_calls
from crdtmesh.sdk import ActorRef, CallError, PeerLost, follows, timer
from crdtmesh.ui import work
from tests.kinds.actors import (
    PERIOD_S,
    RUNS,
    SYSTEM,
    Called,
    MovedTopic,
    RenamedSubscriber,
    Subject,
    release,
    simulate,
    triggered,
)
from tests.kinds.lives import TTL_S, Instance, all_instances, survey, system_of
from tests.kinds.table import KINDS, PER_NODE, Feature, Kind, works

RELEASES = {
    "usual": lambda kinds: release(triggered(), kinds),
    "renamed": lambda kinds: release(triggered(suffix="_renamed"), kinds, suffix="-renamed"),
    "faster": lambda kinds: release(triggered(PERIOD_S // 2), kinds),
    "moved": lambda kinds: release(MovedTopic, kinds),
    "other method": lambda kinds: release(RenamedSubscriber, kinds),
    "bare": lambda kinds: release(Called, kinds),
}


class Life(NamedTuple):
    """The first release, the further releases and requests, and how often a timer then runs in one period."""

    first: str
    steps: list[str]
    occurrences: int = 1


LIVES = {
    "spawn": Life("usual", ["spawn"]),
    "restart": Life("usual", ["call", "schedule", "usual"]),
    "rename": Life("usual", ["call", "schedule", "renamed"]),
    "rollback": Life("usual", ["call", "schedule", "renamed", "usual"]),
    "moved topic": Life("usual", ["call", "moved"]),
    "new triggers": Life("bare", ["call", "usual", "call"]),
    "removed triggers": Life("usual", ["call", "bare"], occurrences=0),
    "shorter period": Life("usual", ["call", "faster"], occurrences=2),
    "stop and call": Life("usual", ["call", "stop", "call"]),
    "delete": Life("usual", ["call", "delete"]),
    "delete and call": Life("usual", ["call", "delete", "call"]),
    "delete and spawn": Life("usual", ["call", "delete", "spawn"]),
}


async def take_step(cluster, actors, step):
    if step in RELEASES:
        for node in cluster.names:
            cluster.restart(node, RELEASES[step]([actor.kind for actor in actors]))
            await cluster.recover()
        return
    for actor in actors:
        if step == "call":
            await actor.invoke("add")
        elif step == "schedule":
            if works(Feature.SCHEDULE, actor.kind):
                await actor.request("schedule", "note", "schedule", cron=f"@every {PERIOD_S}s")
        else:
            await actor.request(step)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("nodes", [pytest.param(1, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.long)])
@pytest.mark.parametrize("life", LIVES.values(), ids=LIVES)
def test_triggers_follow_the_life_of_each_kind(life, nodes):
    has_per_node = nodes == 1 and {"spawn", "delete"}.isdisjoint(life.steps)
    kinds = [*KINDS, PER_NODE] if has_per_node else KINDS

    async def scenario(cluster):
        client = cluster.client()
        actors = [Subject(client, kind) for kind in kinds]
        await cluster.advance(1)
        for step in life.steps:
            await take_step(cluster, actors, step)
        await cluster.advance(10)
        RUNS.clear()
        await client.publish(SYSTEM, "news", "early message")  # before a timer activates the actors
        await cluster.advance(PERIOD_S)
        await client.publish(SYSTEM, "news", "message")
        await client.publish(SYSTEM, "news", "durable message", keep=True)
        assert [] == await cluster.dead_letters()

    simulate(scenario, RELEASES[life.first](kinds), nodes)

    counts = dict.fromkeys(("timer", "cron"), life.occurrences)
    counts |= dict.fromkeys(("early message", "message", "durable message"), min(1, life.occurrences))
    counts["schedule"] = life.steps.count("schedule")
    existing = [kind for kind in kinds if not (kind.is_instance and life.steps[-1] == "delete")]
    expected = {(kind.name, trigger): count for kind in existing for trigger, count in counts.items() if count}
    expected.pop((PER_NODE.name, "schedule"), None)
    assert expected == dict(RUNS)


@pytest.mark.slow
def test_status_shows_a_schedule_until_it_is_stored():
    kind = Kind("single-writer", is_instance=True)

    async def warnings(client):
        return [each for each in (await client.status()).warnings if "cron schedules" in each]

    async def scenario(cluster):
        actor = Subject(cluster.client("n1"), kind)
        cluster.stop("n2")
        cluster.stop("n3")
        await cluster.advance(10)
        await actor.request("spawn")
        await cluster.advance(20)
        (warning,) = await warnings(actor.client)
        assert f"{SYSTEM}/{kind.name} on_cron" in warning
        await cluster.recover()
        await cluster.advance(20)
        assert [] == await warnings(actor.client)
        await cluster.advance(PERIOD_S)
        assert 1 == actor.runs("cron")

    simulate(scenario, release(triggered(), [kind]), nodes=3)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(("later", "action"), [("renamed", "on_message"), ("other method", "on_news")])
def test_backlog_of_each_kind_is_found_by_its_listed_action_after_a_release(later, action):
    kinds = [*KINDS, PER_NODE]

    async def scenario(cluster):
        client = cluster.client()
        actors = [Subject(client, kind) for kind in kinds]
        await take_step(cluster, actors, "call")
        for kind in kinds:
            await client.pause_calls(SYSTEM, kind.parent or kind.name)
        await client.publish(SYSTEM, "news", "message", keep=True)
        await take_step(cluster, actors, later)
        await cluster.advance(3)
        assert len(kinds) == (await work.calls(client.unary, {"action": action}, 100))["count"]

    simulate(scenario, RELEASES["usual"](kinds), nodes=1)


class Stuck(Called):
    @follows("ledger", from_start=True)
    def on_event(self, ctx, event):
        raise ValueError("no price")


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["", "-renamed"])
def test_rebuild_finds_the_failing_event_of_each_kind_among_other_work(suffix, monkeypatch):
    monkeypatch.setattr(durable_calls, "ROWS_MAX", 2)
    kinds = [kind for kind in KINDS if works(Feature.PROJECTION, kind)]

    async def scenario(cluster):
        client = cluster.client()
        await client.invoke(SYSTEM, "ledger", "add")
        cluster.restart("n1", release(Stuck, kinds, suffix))
        await asyncio.sleep(20)
        for kind in kinds:
            assert "no price" in await rebuild._stuck(client, ActorRef(SYSTEM, kind.name + suffix))

    simulate(scenario, release(Stuck, kinds), nodes=1)


# --- every way in with every way out


def whole(instances):
    return {each: each.parts for each in instances}


async def end_all(cluster, instances):
    """Deletes instances, and waits until all that have a ttl have expired."""
    await asyncio.gather(*[each.end(cluster.client("n1")) for each in instances])
    await cluster.advance(TTL_S)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "during a call"])
def test_instance_begins_ends_and_returns_whole(is_busy):
    instances = all_instances()

    async def scenario(cluster):
        client = cluster.client(timeout=30)
        await asyncio.gather(*[each.begin(client) for each in instances])
        await Instance("single-writer", "spawn", "expiry").request(client.invoke, "add")  # or its ttl would begin later
        expiry = asyncio.ensure_future(asyncio.sleep(TTL_S - 1))
        assert whole(instances) == await survey(cluster, instances)
        await expiry
        calls = [asyncio.ensure_future(each.request(client.invoke, "work", 2)) for each in instances if is_busy]
        await cluster.advance(0.5)
        await asyncio.gather(*[each.end(client) for each in instances], *calls)
        await cluster.advance(6)  # the activations outlast this
        assert [] == await client.instances(SYSTEM)
        returning = [each for each in instances if each.way_in == "call"]
        await asyncio.gather(*[each.begin(client) for each in returning])
        assert whole(returning) == await survey(cluster, instances)

    simulate(scenario, system_of(instances), nodes=1)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("is_partitioned", [False, True], ids=["together", "in a partition"])
def test_namesakes_begin_and_end_whole(is_partitioned):
    firsts = all_instances()
    twins = [each._replace(is_twin=True) for each in firsts]
    if is_partitioned:  # a minority cannot write a single-writer state
        twins = [each for each in twins if each.family != "single-writer" or each.way_in == "spawn"]
    instances = [*firsts, *twins]

    async def scenario(cluster):
        clients = {False: cluster.client("n1"), True: cluster.client("n3")}
        await asyncio.gather(*[client.status() for client in clients.values()])
        if is_partitioned:
            cluster.partition("n3")
            await cluster.advance(15)
        for first in firsts:
            await asyncio.gather(*[each.begin(clients[each.is_twin]) for each in instances if each.name == first.name])
        if is_partitioned:
            cluster.heal()
        assert whole(instances) == await survey(cluster, instances)
        await end_all(cluster, twins)
        assert whole(each for each in firsts if each.way_out != "expiry") == await survey(cluster, instances)

    simulate(scenario, system_of(instances), nodes=3)


@pytest.mark.long
@pytest.mark.slow
def test_deletion_at_a_partitioned_node_ends_an_instance_whole_or_fails():
    instances = all_instances()
    single_writers = [each for each in instances if each.family == "single-writer" and each.way_out != "expiry"]
    unseen = [each for each in single_writers if each.way_in == "call"]

    async def scenario(cluster):
        office, till = cluster.client("n1"), cluster.client("n3")
        await asyncio.gather(*[each.begin(office) for each in instances if each not in unseen])
        await cluster.advance(3)
        cluster.partition("n3")
        await cluster.advance(15)
        await asyncio.gather(*[each.begin(office) for each in unseen])
        ends = await asyncio.gather(*[each.end(till) for each in instances], return_exceptions=True)
        assert single_writers == [each for each, end in zip(instances, ends, strict=True) if isinstance(end, CallError)]
        cluster.heal()
        await cluster.advance(2 * TTL_S)
        assert whole(single_writers) == await survey(cluster, instances)

    simulate(scenario, system_of(instances), nodes=3)


@pytest.mark.slow
def test_declared_schedule_ends_if_the_deleting_node_crashes_before_it_can_remove_it():
    instances = [Instance(family, "call", "client.delete") for family in ("CRDT", "stateless")]

    async def scenario(cluster):
        till = cluster.client("n3")
        for each in instances:
            await each.begin(till)
            await each.request(till.schedule, "count", cron="@every 9000s")
        await cluster.advance(10)
        cluster.partition("n3")
        await asyncio.gather(*[each.end(till) for each in instances])
        cluster.crash("n3")
        await cluster.recover()
        assert {} == await survey(cluster, instances)
        assert ["count", "count"] == [each.action for each in await cluster.client("n1").kept_calls()]

    simulate(scenario, system_of(instances), nodes=3)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("spawner", ["n1", "n3"], ids=["majority", "minority"])
def test_spawn_of_an_expired_instance_that_is_still_listed_lasts_for_a_ttl(spawner):
    instances = [each for each in all_instances() if each.way_out == "expiry" and each.way_in == "call"]
    instances.append(Instance("CRDT", "spawn", "expiry"))

    async def scenario(cluster):
        client = cluster.client(spawner)
        await asyncio.gather(*[each.begin(client) for each in instances])
        await cluster.advance(TTL_S - 15)
        cluster.partition("n3")
        await cluster.advance(25)
        for each in instances:
            await each.request(client.spawn)
        await cluster.advance(1)
        for each in instances:
            if spawner == "n1" and each.family == "single-writer":
                assert 0 == await each.request(client.invoke, "count", existing=True)
        cluster.heal()
        assert {each: each._replace(way_in="spawn").parts for each in instances} == await survey(cluster, instances)
        await end_all(cluster, instances)
        assert {} == await survey(cluster, instances)

    simulate(scenario, system_of(instances), nodes=3)


@pytest.mark.long
@pytest.mark.slow
def test_spawn_of_an_expired_instance_lasts_after_a_release_has_removed_the_ttl():
    instance = Instance("single-writer", "call", "expiry")

    async def scenario(cluster):
        client = cluster.client("n3")
        await instance.begin(client)
        almost_expired = asyncio.ensure_future(asyncio.sleep(TTL_S - 15))
        for node in cluster.names:
            cluster.restart(node, system_of([instance], has_ttls=False))
            await cluster.recover()
        await almost_expired
        cluster.partition("n3")
        await cluster.advance(25)
        await instance.request(client.spawn)
        await cluster.advance(15)
        cluster.heal()
        assert whole([instance]) == await survey(cluster, [instance])

    simulate(scenario, system_of([instance]), nodes=3)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("deleter", ["n1", "n2"])
@pytest.mark.parametrize("calls", [1, 2], ids=["running", "running and queued"])
def test_instance_that_is_deleted_during_a_writing_call_ends_or_returns_whole(deleter, calls):
    instances = [each for each in all_instances() if each.is_stateful and each.way_out == "client.delete"]

    async def add(client, instance, duration_s):
        with suppress(PeerLost):  # another node's deletion preempts a single-writer turn
            await instance.request(client.invoke, "add_slowly", duration_s)

    async def delete_during_calls(cluster, instance):
        client = cluster.client("n1")
        await instance.begin(client)
        await instance.request(client.invoke, "count")
        requests = [asyncio.ensure_future(add(client, instance, 2))]
        await asyncio.sleep(0.5)
        requests.append(asyncio.ensure_future(instance.end(cluster.client(deleter))))
        await asyncio.sleep(0.5)
        await asyncio.gather(*requests, *[add(client, instance, 0) for _ in range(calls - 1)])

    async def scenario(cluster):
        await asyncio.gather(*[delete_during_calls(cluster, each) for each in instances])
        found = await survey(cluster, instances)
        assert found
        assert {each: each.parts | {"state"} for each in found} == found

    simulate(scenario, system_of(instances), nodes=3)


class Poller(Called):
    @timer(every=1)
    async def poll(self, ctx):
        await asyncio.sleep(2)
        self.add(ctx)


@pytest.mark.long
@pytest.mark.slow
def test_write_of_a_running_timer_does_not_create_a_deleted_instance_again():
    kinds = [Kind(family, is_instance=True) for family in ("single-writer", "CRDT")]

    async def scenario(cluster):
        for node in cluster.names:
            for kind in kinds:
                await Subject(cluster.client("n1"), kind).invoke("add")
                await asyncio.sleep(4.5)
                await Subject(cluster.client(node), kind).request("delete")
            await asyncio.sleep(30)
            assert [] == await cluster.client(node).instances(SYSTEM)

    simulate(scenario, release(Poller, kinds), nodes=3)
