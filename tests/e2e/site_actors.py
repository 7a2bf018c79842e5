"""A shop's till, which calls the head office's actors in another mesh."""

from __future__ import annotations

import asyncio
from typing import Any

from crdtmesh.sdk import Context, ORSet, PNCounter, Refused, System, action

shop = System("shop")
office = System("office")


@shop.actor("till", state=PNCounter)
class Till:
    @action
    def sell(self, ctx: Context[PNCounter], receipt: str) -> None:
        ctx.state.increment()
        ctx.effect("ledger", "book", receipt, system="office", keep=True)

    @action
    def report(self, ctx: Context[PNCounter]) -> None:
        ctx.effect("reports", "count", system="office", parent="tally", keep=True)

    @action
    def pass_on(self, ctx: Context[PNCounter], name: str) -> None:
        ctx.effect("ledger", name, "effect", system="office")

    @action
    async def ask(self, ctx: Context[PNCounter]) -> Any:
        return await ctx.actor("office", "desk").describe()


@office.actor("ledger", state=ORSet)
class Ledger:
    @action
    async def book(self, ctx: Context[ORSet[str]], receipt: str) -> None:
        await asyncio.sleep(0.005)  # so that faults find calls in flight
        ctx.state.add(receipt)


@office.actor("tally", unnamed=True, state=PNCounter)
class Tally:
    @action
    def count(self, ctx: Context[PNCounter]) -> int:
        ctx.state.increment()
        return ctx.state.value


@office.actor("desk")
class Desk:
    @action
    def describe(self, ctx: Context) -> dict[str, Any]:
        return {"has_caller": ctx.caller is not None, "till": ctx.metadata.get("till")}

    @action
    def refuse(self, ctx: Context) -> None:
        raise Refused("closed", until=9)

    @action
    def file(self, ctx: Context, receipt: str) -> None:
        ctx.effect("ledger", "book", receipt)

    @action
    async def hang(self, ctx: Context) -> None:
        await asyncio.sleep(60)
