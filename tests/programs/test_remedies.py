"""The remedies that the manual gives for the limits of retries, most beside the program that meets the limit.

Both must behave the same on the previous release, so use only that release's API.
"""

import asyncio
import warnings
from dataclasses import dataclass
from datetime import timedelta

import pytest

from crdtmesh.sdk import CallError, Context, ORSet, Refused, Retry, System, action, follows
from crdtmesh.testing import ActorTestKit, check_actor, simulated

system = System("shop")
is_printer_jammed = False
reading_nodes = []


@dataclass
class Row:
    article: str
    quantity: int


@system.actor("stock", state=dict)
class Stock:
    @action
    def add(self, ctx: Context, row: Row) -> None:
        ctx.state[row.article] = ctx.state.get(row.article, 0) + row.quantity

    @action
    def take(self, ctx: Context, article: str) -> None:
        raise Refused("sold_out")


@system.actor("front")
class Front:
    @action(retry=Retry(attempts=1))
    def add_by_forward(self, ctx: Context, row: dict):
        return ctx.forward("stock", "add")

    @action(retry=Retry(attempts=1))
    async def add_by_call(self, ctx: Context, row: dict) -> None:
        await ctx.actor("shop", "stock").add(row)

    @action
    def take_by_forward(self, ctx: Context, article: str):
        return ctx.forward("stock", "take")

    @action
    async def take_by_call(self, ctx: Context, article: str) -> None:
        await ctx.actor(Stock, "stock").take(article)


@system.actor("till", state=dict, history="30d")
class Till:
    @action
    async def sell(self, ctx: Context, how: str) -> None:
        await getattr(ctx.actor("shop", "front"), how)("tea")

    @action
    def take_back(self, ctx: Context, item: str) -> None:
        ctx.state["returned"] = item


@system.actor("returns", state=dict)
class Returns:
    @follows("till", from_start=True)
    def restock(self, ctx: Context, item: str) -> None:
        ctx.effect("stock", "add", Row(item, 1), keep=True)
        if is_printer_jammed:
            raise ConnectionError


@system.actor("purse", unnamed=True, state=dict)
class Purse:
    @action
    def deposit(self, ctx: Context, cents: int) -> None:
        ctx.state["cents"] = ctx.state.get("cents", 0) + cents

    @action
    def pay_out(self, ctx: Context) -> int:
        ctx.delete()
        return ctx.state.get("cents", 0)


@system.actor("meter")
class Meter:
    @action
    async def read(self, ctx: Context, successor: str) -> None:
        if successor == "first":
            await ctx.client.send("shop", "meter", "read", successor, delay="1h", call_id="hourly")
        reading_nodes.append(ctx.node_name)
        await asyncio.sleep(8)
        await ctx.actor(Stock, "stock").add(Row("water", 42))
        if successor == "last":
            await ctx.client.send("shop", "meter", "read", successor, delay="1h", call_id="hourly")


@pytest.mark.parametrize(("how", "has_failed"), [("add_by_forward", False), ("add_by_call", True)])
async def test_invalid_job_fails_at_once_if_it_calls_instead_of_forwarding(how, has_failed):
    async with ActorTestKit.running(system) as kit:
        job = await kit.submit("shop", "front", how, {"article": "jam", "quantity": "n/a"}, timeout=5)
        await kit.advance("10s")

        assert has_failed == ((await job.status()).phase == "failed")


@pytest.mark.parametrize(("how", "outcome"), [("take_by_forward", "unknown"), ("take_by_call", "not_applied")])
async def test_refusal_is_definite_if_the_front_actor_calls_instead_of_forwarding(how, outcome):
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError) as raised:
            await kit.actor(Till, "till", operation_id="sale-1").sell(how)

    assert outcome == raised.value.outcome


async def test_event_that_is_retried_late_writes_once_by_a_durable_effect(monkeypatch):
    async with ActorTestKit.running(system) as kit:
        with monkeypatch.context() as patch:
            patch.setitem(globals(), "is_printer_jammed", True)
            await kit.actor(Till, "till").take_back("tea")
            await kit.advance("12m")
        await kit.advance("6m")

        assert {"tea": 1} == await kit.invoke("shop", "stock", "get")


async def test_deletion_with_an_operation_id_keeps_the_ids_of_earlier_calls():
    async with ActorTestKit.running(system) as kit:
        await kit.actor(Purse, "ann", operation_id="deposit-7").deposit(100)
        assert 100 == await kit.actor(Purse, "ann", operation_id="pay-out").pay_out()
        await kit.advance("1m")

        await kit.actor(Purse, "ann", operation_id="deposit-7").deposit(100)

        assert 0 == await kit.actor(Purse, "ann").pay_out()


@pytest.mark.parametrize(("successor", "stored"), [("first", {}), ("last", {"water": 42})])
@simulated(system, count=2, seeds=1)
async def test_late_call_keeps_its_write_through_a_stall_if_it_schedules_its_successor_last(cluster, successor, stored):
    client = cluster.client()
    reading_nodes.clear()
    await client.send("shop", "meter", "read", successor, at=cluster.now - timedelta(minutes=15), call_id="hourly")
    await cluster.advance("1s")
    while not reading_nodes:
        await cluster.advance("1s")

    cluster.pause("n2" if reading_nodes == ["n1"] else "n1", "4s")
    await cluster.advance("20s")

    assert stored == (await client.invoke("shop", "stock", "get") or {})


def test_check_actor_does_not_warn_of_a_refusal_that_is_raised_as_refused():
    club = System("club")

    @club.actor("door", state=ORSet)
    class Door:
        @action
        def enter(self, ctx: Context[ORSet], name: str) -> None:
            if name == "banned":
                raise Refused(name)
            ctx.state.add(name)

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", UserWarning)
        names = {"name": ["ann", "banned"]}
        check_actor(club, Door, lambda state, calls: "banned" not in state, arguments=names, examples=10)

    assert [] == caught
