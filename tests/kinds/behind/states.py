"""Actors whose states the tests also change directly."""

import asyncio

from crdtmesh.sdk import Context, System, action

shop = System("shop")
other = System("other")


class Items:
    @action
    def add(self, ctx: Context, item: str) -> list[str]:
        ctx.state[item] = 1
        return list(ctx.state)

    @action
    def items(self, ctx: Context) -> list[str]:
        return list(ctx.state)


class Elements:
    @action
    def add(self, ctx: Context, item: str) -> list[str]:
        ctx.state.add(item)
        return sorted(ctx.state)

    @action
    def items(self, ctx: Context) -> list[str]:
        return sorted(ctx.state)


class Opened(Elements):
    @action
    def init(self, ctx: Context) -> None:
        ctx.state.add("opened")


shop.actor("session", state="ORSet", unnamed=True, ttl="1h")(Opened)
shop.actor("vault", state="ORSet", write="majority")(Opened)
shop.actor("menu", state=dict)(Items)
shop.actor("safe", state=dict, write="all")(Items)
shop.actor("board", state="ORSet")(Elements)
shop.actor("audit", state="ORSet", write="majority")(Elements)
shop.actor("list", state="ORSet", unnamed=True)(Elements)
shop.actor("visit", state="ORSet", unnamed=True, ttl="5m")(Elements)
other.actor("idle", state="ORSet")(Elements)


async def timed(call):
    """Returns a call's result and its seconds."""
    clock = asyncio.get_running_loop().time
    began = clock()
    return await call, clock() - began
