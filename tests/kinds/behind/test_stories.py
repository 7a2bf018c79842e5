"""What a node that returns does to its peers, to its own earlier work, and to the operator's view."""

import asyncio
import json

import pytest

from crdtmesh.sdk import CallError, Context, PNCounter, System, action, listens, timer
from tests.applications.machines import outcome, simulate
from tests.kinds.behind.story import http

pytestmark = pytest.mark.slow

NAMES = [f"name{number}" for number in range(8)]
reminded = []
heard = []
system = System("shop")


@system.actor("account", unnamed=True, state=dict)
class Account:
    @action
    def book(self, ctx: Context, cents: int) -> list[int]:
        ctx.state.setdefault("bookings", []).append(cents)
        return [each for each in ctx.state["bookings"] if each]


@system.actor("payroll", concurrent=True)
class Payroll:
    @action
    async def pay(self, ctx: Context, name: str) -> None:
        await ctx.actor(Account, name).book(100)


@system.actor("till", unnamed=True, state=PNCounter)
class Till:
    @action
    def sell(self, ctx: Context, cents: int) -> None:
        ctx.state.increment(1)
        ctx.effect(f"of-{ctx.ref.name}", "book", cents, parent="account", keep=True)


@system.actor("contract", unnamed=True, state=dict)
class Contract:
    @timer(every=86_400)
    def remind(self, ctx: Context) -> None:
        reminded.append(ctx.ref.name)


@system.actor("lamp", unnamed=True, state=PNCounter)
@system.actor("heater", unnamed=True, state=PNCounter)
@system.actor("visit", unnamed=True, state=PNCounter, ttl=60)
class Device:
    @action
    def switch(self, ctx: Context) -> None:
        ctx.state.increment(1)

    @action
    def relay(self, ctx: Context, name: str) -> None:
        ctx.effect(name, "switch")


@system.actor("reader", unnamed=True)
class Reader:
    @listens("news")
    def hear(self, ctx: Context) -> None:
        heard.append(ctx.ref.name)


@system.actor("clock", unnamed=True)
class Clock:
    @timer(every=1)
    def strike(self, ctx: Context) -> None:
        pass


async def stop_with_backlog(cluster, *names, megabytes):
    for name in names:
        cluster.stop(name)
    await cluster.wait(5)
    await cluster.store("n1", megabytes, "_mesh")
    await cluster.wait(1)
    cluster.limit_links(250_000)


async def templates_of(cluster, name):
    return sorted(each.parent for each in await cluster.client("n1").instances("shop") if each.name == name)


def book_all(cluster):
    return asyncio.gather(*[cluster.client("n1").actor(Account, name).book(1) for name in NAMES])


def test_status_metrics_probe_and_errors_say_that_a_node_is_behind():
    async def scenario(cluster):
        await stop_with_backlog(cluster, "n3", megabytes=4)
        await cluster.bring_back("n3")
        await cluster.wait(3)
        client = cluster.client("n3", timeout=1)

        standing = (await client.status()).standing
        assert "behind" == standing.name
        assert standing.lacks_directory
        assert standing.missing_events > 0
        assert "n1" in standing.sources
        assert b'crdtmesh_standing{standing="behind"} 1.0' in (await http(cluster, "n3", "GET", "/metrics")).body
        assert 200 == (await http(cluster, "n3", "GET", "/health/ready")).status
        assert 400 == (await http(cluster, "n3", "GET", "/health/ready?current=maybe")).status
        probe = await http(cluster, "n3", "GET", "/health/ready?current=true")
        assert 503 == probe.status
        assert "behind" == json.loads(probe.body)["standing"]
        requests = [
            client.delete("shop", "hall", parent="lamp"),
            client.invoke("shop", "nobody", "switch"),
            client.publish("shop", "news", keep=True),
            client.resume_calls("shop", "payroll"),
        ]
        for error in await asyncio.gather(*map(outcome, requests)):
            assert "still fetching" in str(error)
            assert "not_applied" == error.outcome

        cluster.limit_links(0)
        await cluster.wait(10)
        assert "current" == (await client.status()).standing.name
        assert 200 == (await http(cluster, "n3", "GET", "/health/ready?current=true")).status

    simulate(scenario, system)


@pytest.mark.long
def test_status_warns_when_patience_ends():
    async def scenario(cluster):
        await stop_with_backlog(cluster, "n2", megabytes=25)
        await cluster.bring_back("n2")
        await cluster.wait(75)
        assert "has stopped waiting" in str((await cluster.client("n2").status()).warnings)

    simulate(scenario, system, nodes=2)


@pytest.mark.long
def test_calls_at_a_healthy_node_succeed_while_a_peer_catches_up():
    async def scenario(cluster):
        await stop_with_backlog(cluster, "n3", megabytes=8)
        await cluster.bring_back("n3")
        for count in range(1, 4):
            await cluster.wait(2)
            assert [[1] * count] * len(NAMES) == await book_all(cluster)

    simulate(scenario, system)


@pytest.mark.long
def test_actor_keeps_a_host_if_all_its_hosts_catch_up_together():
    async def scenario(cluster):
        cluster.stop("n1.host")
        cluster.add("n2", "n3", votes=False)
        await cluster.wait(6)
        await stop_with_backlog(cluster, "n2", "n3", megabytes=6)
        await asyncio.gather(cluster.bring_back("n2"), cluster.bring_back("n3"))
        for name in ("n2", "n3") * 4:
            await cluster.wait(3)
            reply = await outcome(cluster.client(name, timeout=2).actor(Account, "ann").book(1))
            assert not isinstance(reply, CallError) or reply.code in ("timeout", "peer_lost", "undone"), reply
        await cluster.wait(20)
        assert [[1]] * len(NAMES) == await book_all(cluster)

    simulate(scenario, system, nodes=1, spare=2)


def test_spawn_of_a_name_that_was_reused_or_has_expired_lasts():
    async def scenario(cluster):
        office = cluster.client("n1")
        await office.spawn("shop", "hall", parent="lamp")
        await office.spawn("shop", "expired", parent="visit")
        await cluster.advance(45)
        await office.spawn("shop", "deleted", parent="visit")
        await stop_with_backlog(cluster, "n3", megabytes=2)
        await office.delete("shop", "deleted", parent="visit")
        await office.delete("shop", "hall", parent="lamp")
        await office.spawn("shop", "hall", parent="heater")
        await cluster.wait(15)
        await cluster.bring_back("n3")
        await cluster.client("n3").spawn("shop", "hall", parent="lamp")
        await cluster.client("n3").spawn("shop", "expired", "deleted", parent="visit")

        await cluster.advance(50)
        assert ["heater", "lamp"] == await templates_of(cluster, "hall")
        assert 2 == len(await office.instances("shop", parent="visit"))
        await cluster.advance(90)
        assert [] == await office.instances("shop", parent="visit")

    simulate(scenario, system)


def test_spawn_before_the_first_link_survives_an_earlier_deletion():
    async def scenario(cluster):
        office = cluster.client("n1")
        await office.spawn("shop", "hall", parent="lamp")
        await cluster.wait(1)
        cluster.partition("n3")
        await office.delete("shop", "hall", parent="lamp")
        await cluster.bring_back("n3")
        await cluster.client("n3").spawn("shop", "hall", parent="lamp")
        cluster.heal()
        await cluster.wait(15)
        assert ["lamp"] == await templates_of(cluster, "hall")

    simulate(scenario, system)


def test_node_that_leaves_while_it_is_behind_loses_no_write_of_either_side():
    async def scenario(cluster):
        cluster.partition("n3")
        await cluster.client("n3").counter("shop", "sales").increment(1)
        await stop_with_backlog(cluster, "n3", megabytes=1)
        await cluster.client("n1").counter("shop", "sales", write="majority").increment(2)
        await cluster.wait(10)
        cluster.heal()
        await cluster.bring_back("n3")
        await cluster.until(lambda: cluster.is_linked("n3"))
        await cluster.client("n3", timeout=60).leave()
        await cluster.wait(5)
        assert 3 == await cluster.client("n1").counter("shop", "sales").get()
        assert ("n1", "n2") == (await cluster.client("n1").status()).majority.voters

    simulate(scenario, system)


@pytest.mark.long
def test_new_outbox_calls_start_after_the_offline_backlog():
    async def scenario(cluster):
        client = cluster.client("n1")

        async def sell(*amounts):
            for cents in amounts:
                await asyncio.gather(*[client.actor(Till, name).sell(cents) for name in NAMES], cluster.wait(0.3))

        cluster.partition("n1")
        await cluster.advance("10m")
        await sell(1, 2, 3)
        await cluster.store("n1", 3, "shop")
        cluster.limit_links(1_000_000)
        cluster.restart("n1")
        await cluster.wait(8)
        cluster.heal()
        await cluster.until(lambda: cluster.is_linked("n1"))
        await sell(4, 5, 6)
        await cluster.wait(12)
        for name in NAMES:
            assert [1, 2, 3, 4, 5, 6] == await client.actor(Account, f"of-{name}").book(0)

    simulate(scenario, system)


@pytest.mark.long
def test_offline_call_that_a_peer_has_carried_to_the_majority_leaves_no_dead_letter():
    async def scenario(cluster):
        client = cluster.client("n1")
        cluster.add("n4", votes=False)
        await cluster.wait(4)
        cluster.partition("n1", "n4")
        await cluster.wait(15)
        await client.send("shop", "payroll", "pay", "ann", delay=20)
        await cluster.wait(1)
        cluster.stop("n4")
        await cluster.wait(5)
        cluster.heal()
        cluster.partition("n1")
        cluster.restart("n4")
        await cluster.wait(35)
        await cluster.recover()
        await cluster.advance("1h")
        assert not await cluster.dead_letters()
        assert [100] == await client.actor(Account, "ann").book(0)

    simulate(scenario, system, spare=1)


def test_first_node_after_a_weekend_skips_no_daily_timer():
    async def scenario(cluster):
        await cluster.client("n1").spawn("shop", *NAMES, parent="contract")
        await cluster.wait(5)
        for name in cluster.names:
            cluster.stop(name)
        await cluster.advance("60h")
        cluster.restart("n1")
        await cluster.wait(20)
        await cluster.recover()
        await cluster.advance("1h")
        assert NAMES == sorted(reminded)

    simulate(scenario, system)


def test_restart_does_not_list_a_deleted_namesake_again():
    async def scenario(cluster):
        cluster.partition("n3")
        await cluster.client("n1").invoke("shop", "hall", "switch", parent="lamp")
        await cluster.wait(1)
        await cluster.client("n3").invoke("shop", "hall", "switch", parent="heater")
        await cluster.recover()
        await cluster.wait(10)
        assert ["heater", "lamp"] == await templates_of(cluster, "hall")
        await cluster.client("n1").delete("shop", "hall", parent="heater")
        await cluster.wait(1)
        cluster.crash("n3")
        await cluster.recover()
        await cluster.wait(10)
        assert ["lamp"] == await templates_of(cluster, "hall")

    simulate(scenario, system)


@pytest.mark.long
def test_message_after_a_full_disk_reaches_the_subscribers_that_its_node_has_missed():
    async def scenario(cluster):
        office, store = cluster.client("n1"), cluster.store_of("n3")
        await office.spawn("shop", *NAMES, parent="clock")  # their timers consult the standing as the outage begins
        await cluster.wait(13)
        store.hold(error="the disk is full")
        await cluster.wait(3)
        await office.delete("shop", *NAMES, parent="clock")
        await cluster.wait(67)
        await cluster.store("n1", 2, "_mesh")
        await office.spawn("shop", *NAMES, parent="reader")
        cluster.limit_links(1_000_000)
        store.release()
        client = cluster.client("n3", timeout=30)
        while error := await outcome(client.publish("shop", "news", keep=True)):
            assert "storage_failed" == error.code
            await cluster.wait(0.1)
        await cluster.wait(8)
        assert NAMES == sorted(heard)

    simulate(scenario, system)


@pytest.mark.long
def test_effect_and_schedule_reach_a_new_instance_by_its_bare_name():
    async def scenario(cluster):
        await stop_with_backlog(cluster, "n3", megabytes=1)
        await cluster.client("n1").spawn("shop", *NAMES, parent="lamp")
        await cluster.bring_back("n3")
        client = cluster.client("n3", timeout=30)
        effects = [client.invoke("shop", "panel", "relay", name, parent="heater") for name in NAMES]
        schedules = [client.schedule("shop", name, "switch", cron="0 0 29 2 *") for name in NAMES]
        await asyncio.gather(*effects, *schedules)
        await cluster.wait(5)
        assert [1] * len(NAMES) == [(await client.state.get("shop", name, parent="lamp")).value for name in NAMES]

    simulate(scenario, system)
