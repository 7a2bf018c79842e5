"""An order and a meter, for programs about shared ids, large results and replaced calls."""

import asyncio
from datetime import timedelta

from crdtmesh.sdk import Context, System, action


def shop():
    system = System("shop")

    @system.actor("order", state=dict)
    class Order:
        @action
        def reserve(self, ctx: Context) -> None:
            ctx.state["reserved"] = True

        @action
        def pay(self, ctx: Context) -> None:
            ctx.state["paid"] = ctx.state.get("paid", 0) + 1

        @action
        def invoice(self, ctx: Context) -> str:
            ctx.state["invoices"] = ctx.state.get("invoices", 0) + 1
            return "x" * 9_000

    return system, Order


def meter(before_s, after_s, *, slow_at=None):
    """Returns a system whose daily call replaces itself, and then pays. It sleeps before and after the replacement.

    With `slow_at`, it sleeps afterwards only at that node.
    """
    system, _ = shop()

    @system.actor("meter")
    class Meter:
        @action
        async def read(self, ctx: Context) -> None:
            await asyncio.sleep(before_s)
            await ctx.client.send("shop", "meter", "read", delay="1d", call_id="daily")
            await asyncio.sleep(after_s if slow_at in (None, ctx.node_name) else 0)
            await ctx.actor("shop", "order").pay()

    return system


async def read_late(cluster):
    await cluster.client().send("shop", "meter", "read", at=cluster.now - timedelta(minutes=15), call_id="daily")
    await wait(3)


async def wait(seconds):
    """Skips no time, unlike `cluster.advance`, so that the nodes notice a fault."""
    for _ in range(seconds):
        await asyncio.sleep(1)


async def outcome(cluster):
    """Returns the order's state, and the reasons of the dead letters."""
    await cluster.advance("2m")
    return await cluster.client().invoke("shop", "order", "get"), [each.reason for each in await cluster.dead_letters()]
