"""Ordinary programs whose topics are large enough to be paced. They pass on both releases."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action, listens, timer
from crdtmesh.testing import ActorTestKit, simulated

pytestmark = pytest.mark.slow

NAMES = [f"shelf-{number}" for number in range(140)]

system = System("shop")


@system.actor("shelf", unnamed=True, state=dict)
class Shelf:
    @listens("prices")
    async def relabel(self, ctx: Context[dict], cents: int) -> None:
        assert {} == dict(ctx.metadata)
        ctx.state.setdefault("log", []).append(cents)

    @listens("closing")
    async def close(self, ctx: Context[dict], cents: int) -> None:
        ctx.state["is_closed"] = True
        ctx.effect("till", "add", cents)

    @timer(every=3_600)
    async def check(self, ctx: Context[dict]) -> None:
        ctx.state.setdefault("log", []).append("checked")

    @action
    async def reduce(self, ctx: Context[dict], cents: int) -> list:
        ctx.state.setdefault("log", []).append(cents)
        return ctx.state["log"]


@system.actor("till", state=dict)
class Till:
    @action
    async def add(self, ctx: Context[dict], cents: int) -> int:
        ctx.state["cents"] = ctx.state.get("cents", 0) + cents
        return ctx.state["cents"]


async def reduce_all(client) -> list:
    return await asyncio.gather(*(client.invoke("shop", name, "reduce", 80, parent="shelf") for name in NAMES))


@simulated(system, seeds=1)
async def test_call_follows_the_earlier_messages(cluster) -> None:
    client = cluster.client("n1")
    await client.spawn("shop", *NAMES, parent="shelf")
    await client.publish("shop", "prices", 120)
    await client.publish("shop", "prices", 100)
    assert [[120, 100, 80]] * len(NAMES) == await reduce_all(client)


@simulated(system, seeds=1)
async def test_deletion_follows_the_earlier_message(cluster) -> None:
    client = cluster.client("n1")
    await client.spawn("shop", *NAMES, parent="shelf")
    await client.publish("shop", "closing", 1)
    await client.delete("shop", *reversed(NAMES), parent="shelf")
    await asyncio.sleep(1)
    assert len(NAMES) == await client.invoke("shop", "till", "add", 0)


@simulated(system, count=1, seeds=1)
async def test_node_that_stops_delivers_its_message(cluster) -> None:
    await cluster.client().spawn("shop", *NAMES, parent="shelf")
    await cluster.client().publish("shop", "prices", 100)
    cluster.stop("n1")
    await asyncio.sleep(15)
    await cluster.recover()
    assert [[100, 80]] * len(NAMES) == await reduce_all(cluster.client())


async def test_kit_has_run_all_messages_and_timers_when_it_has_advanced() -> None:
    async with ActorTestKit.running(system) as kit:
        await kit.spawn("shop", *NAMES, parent="shelf")
        await kit.publish("shop", "prices", 100)
        await kit.advance(3_600)
        states = [entry.value async for entry in kit.state.list("shop", parent="shelf")]
    assert len(NAMES) == sum("100" in str(state) and "checked" in str(state) for state in states)
