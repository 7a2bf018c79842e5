"""The actors of the phones' tests. Only `order` is idempotent, so the other actions show every repetition."""

import asyncio
import os
import uuid
from pathlib import Path

from crdtmesh.sdk import Context, Refused, System, action, timer
from crdtmesh.wire.gen.crdtmesh.v1.pages_pb2 import InvitePageRequest

BROKEN = Path.home() / "broken"
assert not BROKEN.exists(), "the test keeps this host down"

system = System("inn")


@system.actor("till", state=dict)
class Till:
    @action
    async def note(self, ctx: Context[dict], key: str) -> None:
        await ctx.client.table("inn", "callers").insert({"id": key, "caller": f"{ctx.caller.parent}/{ctx.caller.name}"})

    @action
    def book(self, ctx: Context[dict], cents: int) -> None:
        ctx.state["cents"] = ctx.state.get("cents", 0) + cents

    @action
    def total(self, ctx: Context[dict]) -> int:
        return ctx.state.get("cents", 0)


@system.actor("waiter", unnamed=True, concurrent=True)
class Waiter:
    @action(was="whoami")
    def who(self, ctx: Context) -> str:
        return str(ctx.actor)

    @action
    async def order(self, ctx: Context, seat: str) -> None:
        row = {"id": ctx.operation_id, "seat": seat, "waiter": ctx.actor, "bill": ""}
        await ctx.client.table("inn", "lines").insert(row, if_exists="keep")

    @action
    async def tap(self, ctx: Context, label: str, seconds: float = 0) -> None:
        await ctx.client.table("inn", "taps").insert({"id": uuid.uuid4().hex, "label": label})
        await asyncio.sleep(seconds)

    @action
    async def pay(self, ctx: Context, ids: list[str]) -> None:
        lines, bill = ctx.client.table("inn", "lines"), ctx.operation_id
        due = await lines.select(("id", "in", ids), ("bill", "in", ["", bill]))
        if len(due) != len(ids):
            raise Refused("not_open", "Already paid, or not known here yet")
        await lines.update_many(ids, bill=bill)
        ctx.effect("printer", "receipt", bill)

    @action
    async def book(self, ctx: Context, cents: int) -> None:
        await ctx.actor(Till, "till").book(cents)

    @action
    async def pass_on(self, ctx: Context) -> None:
        await ctx.actor(Till, "till").note("nested")
        ctx.effect("till", "note", "durable", keep=True)

    @action
    async def lines(self, ctx: Context, seat: str):
        try:
            async for rows in ctx.client.table("inn", "lines").follow(("seat", "=", seat)):
                yield rows
        finally:
            (Path.home() / f"closed {seat}").touch()

    @action
    async def takings(self, ctx: Context):
        async for total in ctx.client.answers("inn", "till", "total"):
            yield total

    @action
    async def flood(self, ctx: Context):
        while True:
            yield "x" * 500_000

    @action
    def bug(self, ctx: Context) -> None:
        raise KeyError("a guest's card number")

    @action
    def sell(self, ctx: Context) -> None:
        raise Refused("sold_out", "no soup", left=0)

    @action
    def echo(self, ctx: Context, value: object) -> object:
        return value

    @action
    def init(self, ctx: Context) -> None: ...


@system.actor("printer", concurrent=True)
class Printer:
    @action
    async def receipt(self, ctx: Context, bill: str) -> None:
        await ctx.client.table("inn", "receipts").insert({"id": uuid.uuid4().hex, "bill": bill})


@system.actor("ledger", unnamed=True, concurrent=True)
class Ledger:
    """What the tests use to prepare and to check the state."""

    @action
    async def rows(self, ctx: Context, table: str, where: dict) -> list:
        return [row async for row in ctx.client.table("inn", table).where(**where)]

    @action
    async def invite(self, ctx: Context, holder: str) -> str:
        """Saves the start of a command."""
        request = InvitePageRequest(holder=holder, system="inn", template="waiter")
        return (await ctx.client.unary("Pages.Invite", request)).link

    @action
    async def sync(self, ctx: Context) -> None:
        await ctx.client.sync(timeout=8)

    @action
    async def fill(self, ctx: Context, first: int) -> None:
        rows = [{"id": f"old-{n}", "seat": f"s{n % 600}", "waiter": "", "bill": ""} for n in range(first, first + 1000)]
        await ctx.client.table("inn", "lines").insert_many(rows)

    @action
    def end_host(self, ctx: Context) -> None:
        BROKEN.touch()
        os._exit(1)


@system.actor("sweeper", unnamed=True, concurrent=True)
class Sweeper:
    @timer(every="1h")
    def sweep(self, ctx: Context) -> None: ...
