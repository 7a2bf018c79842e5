"""A projection's rebuild tries the upcasters before it resets anything, and a long replay reports its progress."""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass

from crdtmesh.common.call_metadata import REBUILD_ACTION, REBUILD_TOPIC
from crdtmesh.sdk import Client, Context, System, action, applies, evolves, follows
from tests.e2e.cli import crdtmesh, eventually

system = System("bank")


@dataclass
class PaidIn:
    euros: int


def in_cents(name, stored):
    if is_upcaster_broken and stored["euros"] == 2:
        raise KeyError("cents")
    return {"cents": 100 * stored["euros"]}


is_upcaster_broken = False


@evolves(was="PaidIn", upcast=in_cents)
@dataclass
class Booked:
    cents: int


@system.actor("account", state=dict, history="1d")
class Account:
    @action
    def pay_in(self, ctx: Context, euros: int) -> None:
        ctx.emit(PaidIn(euros))

    @applies
    def paid_in(self, state: dict, event: PaidIn) -> None:
        state["euros"] = state.get("euros", 0) + event.euros


@system.actor("log", state=dict, history="1d")
class Log:
    @action
    def fill(self, ctx: Context, count: int) -> None:
        for _ in range(count):
            ctx.emit(PaidIn(1))

    @applies
    def paid_in(self, state: dict, event: PaidIn) -> None:
        state["euros"] = state.get("euros", 0) + event.euros


@system.actor("total", state=dict)
class Total:
    @follows("account", from_start=True)
    def count(self, ctx: Context, event: Booked) -> None:
        ctx.state["cents"] = ctx.state.get("cents", 0) + event.cents

    @action
    def show(self, ctx: Context) -> int:
        return ctx.state.get("cents", 0)

    @action
    def break_upcaster(self, ctx: Context, is_broken: bool) -> None:
        globals()["is_upcaster_broken"] = is_broken


async def test_upcaster_that_raises_fails_the_rebuild_and_leaves_the_projection_unchanged(nodes):
    node = await nodes.start("a", "--actors", "tests.e2e.durable.test_projection_rebuild:system")
    rebuild = ("actors", "rebuild", "bank/total", "--format", "json")
    async with Client(node.grpc) as client:

        async def is_complete():
            return 600 == await client.invoke("bank", "total", "show")

        for euros in (1, 2, 3):
            await client.invoke("bank", "account", "pay_in", euros)
        assert await eventually(is_complete)

        await client.invoke("bank", "total", "break_upcaster", True)
        refusal = str((await crdtmesh(*rebuild, endpoint=node.grpc)).error())
        assert "is unchanged: event 2 of bank/account: the upcaster of Booked raised KeyError" in refusal
        assert await is_complete()

        await client.invoke("bank", "total", "break_upcaster", False)
        assert {"rebuilt": 1, "events": 3} == (await crdtmesh(*rebuild, endpoint=node.grpc)).json()
        assert await is_complete()


async def test_rebuild_of_a_long_history_reports_the_replayed_events(nodes):
    node = await nodes.start("a", "--actors", "tests.e2e.durable.test_projection_rebuild:system")
    async with Client(node.grpc) as client, aclosing(client.subscribe("bank", REBUILD_TOPIC)) as reports:
        first = asyncio.ensure_future(anext(reports))
        for _ in range(11):
            await client.invoke("bank", "log", "fill", 100)
        assert 1_100 == await client.invoke("bank", "log", REBUILD_ACTION, operation_id="again")
        assert {"operation_id": "again", "done": 1_024, "total": 1_100} == (await asyncio.wait_for(first, 30)).value
