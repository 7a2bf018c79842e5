"""Ordinary programs that meet the refusals of a stopping node, and the limits on new schedules and state loads."""

import asyncio

import pytest

from crdtmesh.sdk import PNCounter, System, action, timer
from crdtmesh.testing import simulated

system = System("shop")
NAMES = [f"customer-{number}" for number in range(70)]


@system.actor("meter", unnamed=True, state=PNCounter)
class Meter:
    @timer(cron="0 * * * *")
    def read(self, ctx):
        ctx.state.increment()


@system.actor("account", unnamed=True, state=dict)
class Account:
    @action
    def charge(self, ctx):
        ctx.state["charges"] = ctx.state.get("charges", 0) + 1
        return ctx.state["charges"]


@system.actor("office")
class Office:
    @action
    async def replace(self, ctx):
        await asyncio.sleep(2)
        await ctx.client.spawn("shop", "new", parent="account")
        await ctx.client.delete("shop", "old")
        await ctx.client.unsubscribe("shop", "sales", name="old")


@system.actor("desk")
class Desk:
    @action
    def replace(self, ctx):
        return ctx.forward("office", "replace")


async def accounts(client):
    return {each.name for each in await client.instances("shop", parent="account")}


@pytest.mark.parametrize("way", ["direct", "forward", "job"])
@simulated(system, count=1, seeds=1)
async def test_handler_spawns_and_deletes_while_its_node_stops(cluster, way):
    client = cluster.client()
    await client.spawn("shop", "old", parent="account")
    await client.create_subscription("shop", "sales", name="old")
    start = client.submit if way == "job" else client.invoke
    call = asyncio.create_task(start("shop", "desk" if way == "forward" else "office", "replace"))
    await cluster.advance(1)
    cluster.restart("n1")
    await call
    await cluster.recover()
    assert {"new"} == await accounts(client)
    assert not await client.unsubscribe("shop", "sales", name="old")


@simulated(system, seeds=1)
async def test_client_of_all_nodes_spawns_and_deletes_while_one_leaves(cluster):
    client = cluster.client()
    await client.invoke("shop", NAMES[0], "charge", parent="account")
    leaving = asyncio.create_task(cluster.client("n1").leave())
    for number in range(1, 20):
        await cluster.advance(0.2)
        await client.spawn("shop", NAMES[number], parent="account")
        await client.delete("shop", NAMES[number - 1])
    await leaving
    assert {NAMES[19]} == await accounts(client)


@simulated(system, count=1, seeds=1)
async def test_many_new_schedules_and_delayed_calls_run_on_time(cluster):
    client = cluster.client()
    await client.spawn("shop", *NAMES, parent="meter")
    for name in NAMES:
        await client.send("shop", f"of-{name}", "charge", parent="account", at=cluster.now.replace(hour=1, second=0))
    await cluster.advance(3_602 - cluster.now.second)
    assert [1] * len(NAMES) == [(await client.state.get("shop", name, parent="meter")).value for name in NAMES]
    assert {2} == {await client.invoke("shop", f"of-{name}", "charge") for name in NAMES}
