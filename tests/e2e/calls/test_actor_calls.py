"""An action calls another actor and waits for it: `await ctx.actor(Stock, "milk").take(2)`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial

import pytest
import pytest_asyncio

import crdtmesh
from crdtmesh.sdk import Client, Context, PNCounter, Refused, System, action
from crdtmesh.sdk.errors import CallTimeout, HandlerError, UnknownActor

pytestmark = pytest.mark.e2e

system = System("depot")


@system.actor("stock", unnamed=True, state=PNCounter)
class Stock:
    @action
    def fill(self, ctx: Context[PNCounter], count: int) -> int:
        ctx.state.increment(count)
        return ctx.state.value

    @action
    def take(self, ctx: Context[PNCounter], count: int) -> int:
        if count > ctx.state.value:
            raise Refused("sold_out", left=ctx.state.value)
        ctx.state.decrement(count)
        return ctx.state.value

    @action
    def seen(self, ctx: Context[PNCounter]) -> list[str]:
        return [ctx.caller.name if ctx.caller else "", *sorted(ctx.metadata)]

    @action
    async def wait(self, ctx: Context[PNCounter]) -> None:
        await asyncio.sleep(30)


@system.actor("price")
class Price:
    @action
    def of(self, ctx: Context, item: str) -> int:
        return len(item)


@system.actor("order", unnamed=True, state=dict[str, int])
class Order:
    tries = 0

    @action
    async def place(self, ctx: Context[dict[str, int]], item: str, count: int) -> int | None:
        left = await ctx.actor(Stock, item).take(count)
        ctx.state[item] = count
        return left

    @action
    async def place_at_the_second_try(self, ctx: Context[dict[str, int]], item: str) -> int | None:
        left = await ctx.actor(Stock, item).take(1)
        await ctx.actor(Price, "price").of(item)  # Price is stateless, so it stores no operation ids
        Order.tries += 1
        if Order.tries == 1:
            raise ValueError("the power is gone")
        ctx.state[item] = 1
        return left

    @action
    def place_now(self, ctx: Context[dict[str, int]], item: str) -> object:
        return ctx.actor(Stock, item)

    @action
    async def ask(self, ctx: Context[dict[str, int]], item: str) -> list[str]:
        return await ctx.actor(Stock, item).seen()

    @action
    async def round(self, ctx: Context[dict[str, int]], names: list[str]) -> str:
        if not names:
            return str(ctx.actor)
        found: str = await ctx.actor("depot", names[0], parent="order").round(names[1:])
        return f"{ctx.actor} {found}"

    @action
    async def lose(self, ctx: Context[dict[str, int]]) -> None:
        await ctx.actor("depot", "nobody").do()

    @action
    async def hang(self, ctx: Context[dict[str, int]]) -> None:
        await ctx.actor(Stock, "slow").wait()


@pytest_asyncio.fixture(scope="module")
async def mesh(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Client]:
    folder = tmp_path_factory.mktemp("calls")
    async with crdtmesh.embedded("calls", actors=system, data_dir=folder) as client:
        yield client


async def test_an_order_takes_from_a_stock(mesh: Client) -> None:
    assert 5 == await mesh.actor(Stock, "milk").fill(5)
    assert 3 == await mesh.actor(Order, "anna").place("milk", 2)
    assert 3 == await mesh.counter("depot", "milk", parent="stock").get()


async def test_uncaught_refusal_propagates_to_the_caller(mesh: Client) -> None:
    with pytest.raises(Refused) as refused:
        await mesh.actor(Order, "ben").place("honey", 2)
    assert ("sold_out", {"left": 0}) == (refused.value.reason, refused.value.values)


async def test_a_repeated_order_takes_once(mesh: Client) -> None:
    await mesh.actor(Stock, "bread").fill(5)
    place = partial(mesh.invoke, "depot", "carl", "place_at_the_second_try", "bread", parent="order")
    with pytest.raises(HandlerError, match="the power is gone"):
        await place(operation_id="order-7")
    assert [4, 4] == [await place(operation_id="order-7") for _ in range(2)]
    assert 4 == await mesh.counter("depot", "bread", parent="stock").get()
    assert 2 == Order.tries


async def test_callee_gets_the_callers_name_and_nothing_else(mesh: Client) -> None:
    assert ["dora"] == await mesh.actor(Order, "dora").ask("milk")


async def test_action_that_cannot_await_a_call_gets_an_error(mesh: Client) -> None:
    with pytest.raises(HandlerError, match="place_now: only an async action"):
        await mesh.actor(Order, "emil").place_now("milk")


async def test_call_cycle_is_refused_only_if_a_turn_would_wait_for_itself(mesh: Client) -> None:
    assert "a b c" == await mesh.actor(Order, "a").round(["b", "c"])
    async with asyncio.timeout(5):
        with pytest.raises(HandlerError, match=r"depot/a.* waits for this call"):
            await mesh.actor(Order, "a").round(["b", "a"])


async def test_error_names_an_actor_without_a_host(mesh: Client) -> None:
    with pytest.raises(HandlerError, match=r"UnknownActor: .*nobody"):
        await mesh.actor(Order, "fritz").lose()
    with pytest.raises(UnknownActor):
        await mesh.invoke("depot", "nobody", "do")


async def test_nested_call_inherits_the_remaining_time_of_its_turn(mesh: Client) -> None:
    with pytest.raises(CallTimeout):
        await mesh.actor(Order, "gerd", timeout=0.5).hang()
    async with asyncio.timeout(5):  # the stock is free again
        assert [""] == await mesh.actor(Stock, "slow").seen()
