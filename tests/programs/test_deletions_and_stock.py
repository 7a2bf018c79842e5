"""Ordinary programs that meet the changes of deletions, watched results and retried sales."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import BoundedCounter, CallError, Context, InsufficientRights, Retry, System, action
from crdtmesh.testing import simulated


def shop(sales=None, retry=None):
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict)
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> None:
            ctx.state[item] = 1

        @action
        def items(self, ctx: Context, _: str = "") -> list[str]:
            return sorted(ctx.state)

        @action
        async def close(self, ctx: Context) -> None:
            await asyncio.sleep(1)
            ctx.delete()

    @system.actor("stock", state=BoundedCounter)
    class Stock:
        @action(retry=retry)
        def sell(self, ctx: Context, count: int) -> None:
            sales.append(count)
            ctx.state.decrement(count)

    @system.actor("front")
    class Front:
        @action
        def put(self, ctx: Context, item: str) -> None:
            ctx.forward("ann", "put", parent="cart")

        @action(retry=retry)
        def sell(self, ctx: Context, count: int) -> None:
            ctx.forward("stock", "sell")

    return system


@pytest.mark.parametrize("way", ["direct", "forward", "job"])
def test_call_that_is_queued_after_a_deletion_fills_a_new_cart_when_it_is_retried(way):
    @simulated(shop(), seeds=[1], count=1)
    async def scenario(cluster):
        client = cluster.client()
        cart = client.actor("shop", "ann", parent="cart")
        await cart.put("milk")
        closing = asyncio.ensure_future(cart.close())
        await cluster.advance(0.1)
        if way == "job":
            await client.submit("shop", "front", "put", "tea")
        else:
            target = cart if way == "direct" else client.actor("shop", "front")
            with pytest.raises(CallError) as raised:
                await target.put("tea")
            assert "undone" == raised.value.code
            await target.put("tea")
        await closing
        await cluster.advance(10)
        assert ["tea"] == await cart.items()

    scenario()


def test_watch_creates_its_instance_and_its_last_action_stores_the_first_state():
    @simulated(shop(), seeds=[1], count=1)
    async def scenario(cluster):
        client = cluster.client()
        page = client.answers("shop", "ann", "items", "seen", parent="cart", on_cancel="put")
        async with contextlib.aclosing(page):
            assert [] == await anext(page)
            assert ["ann"] == [each.name for each in await client.instances("shop")]
        await cluster.advance(1)
        assert ["seen"] == await client.invoke("shop", "ann", "items")

    scenario()


def test_watch_shows_an_empty_cart_after_a_deletion_and_then_follows_its_successor():
    @simulated(shop(), seeds=[1], count=1)
    async def scenario(cluster):
        client = cluster.client()
        cart = client.actor("shop", "ann", parent="cart")
        await cart.put("milk")
        async with contextlib.aclosing(client.answers("shop", "ann", "items", parent="cart")) as page:
            assert ["milk"] == await anext(page)
            await cart.close()
            assert [] == await anext(page)
            await cart.put("tea")
            assert ["tea"] == await anext(page)

    scenario()


@pytest.mark.parametrize("on", [Exception, InsufficientRights])
def test_sale_of_absent_stock_runs_once_under_a_general_policy(on):
    sales = []

    @simulated(shop(sales, Retry(on=on)), seeds=[1])
    async def scenario(cluster):
        await cluster.client("n3").counter("shop", "stock", kind="BoundedCounter").increment(100)
        await cluster.advance(1)
        cluster.crash("n3")
        await cluster.advance(6)
        client = cluster.client("n1")
        await client.send("shop", "stock", "sell", 1, delay=0)
        await client.send("shop", "front", "sell", 2, delay=0)
        await client.submit("shop", "front", "sell", 3)
        await cluster.advance(10)
        assert [1, 2, 3] == sorted(sales)

    scenario()


def test_carts_are_deleted_while_one_of_three_nodes_is_off_and_that_node_deletes_its_own_entry():
    @simulated(shop(), seeds=[1], count=3)
    async def scenario(cluster):
        office, till = cluster.client("n1"), cluster.client("n3")
        cluster.partition("n3")
        await cluster.advance(15)
        await office.spawn("shop", "ann", "ben", parent="cart")
        await office.invoke("shop", "ann", "put", "milk")
        assert [True, True, False, False] == await office.delete("shop", "ann", "ben", "cy", "ann", parent="cart")
        await till.counter("shop", "sales").increment()
        assert [True, False] == [await till.state.delete("shop", "sales") for _ in range(2)]
        assert [False] == await till.delete("shop", "front")

    scenario()
