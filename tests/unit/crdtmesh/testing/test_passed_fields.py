"""Durable work that passes on a newer release's field waits for a host of the target that declares it."""

import pytest
from pydantic import create_model

from crdtmesh.sdk import LWWMap, Retry, System, action
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import IgnoreFieldRequest

pytestmark = pytest.mark.slow

WAYS = ("pipe", "forward", "nest", "nest_twice", "pipe_and_nest", "reply_and_forward")


def release(*, is_new):
    system = System("shop")
    order_class = create_model("Order", id=(str, ...), cents=(int, ...), **({"discount": (int, 0)} if is_new else {}))

    @system.actor("ledger", state=LWWMap)
    class Ledger:
        @action
        def book(self, ctx, order: order_class) -> None:
            ctx.state[order.id] = order.cents - getattr(order, "discount", 0)

    @system.actor("desk", "clerk", concurrent=True)
    class Desk:
        @action
        def pipe(self, ctx, order: dict):
            return ctx.pipe("ledger", "book", order)

        @action
        def forward(self, ctx, order: dict):
            return ctx.forward("ledger", "book")

        @action(retry=Retry(attempts=1))
        async def nest(self, ctx, order: dict) -> None:
            await ctx.actor("shop", "ledger").book(order)

        @action(retry=Retry(attempts=1))
        async def nest_twice(self, ctx, order: dict) -> None:
            await ctx.actor("shop", "clerk").nest(order)

        @action
        def pipe_and_nest(self, ctx, order: dict):
            return ctx.pipe("clerk", "nest", order)

        @action
        def reply_and_forward(self, ctx, order: dict) -> None:
            ctx.submit("clerk", "echo", order, answers="forward")

        @action
        def echo(self, ctx, order: dict) -> dict:
            return order

    return system


NEW, OLD = release(is_new=True), release(is_new=False)


async def deploy(cluster, system):
    cluster.restart("n1", system)
    await cluster.recover()
    await cluster.advance(8)


async def pass_on(cluster, **fields):
    """Requests an order in each way, as a job and as a durable call, and returns their ids."""
    client, ids = cluster.client(), []
    for way in WAYS:
        ids += [f"job {way}", f"call {way}"]
        await client.submit("shop", "desk", way, {"id": f"job {way}", "cents": 100, **fields})
        await client.send("shop", "desk", way, {"id": f"call {way}", "cents": 100, **fields}, delay=0)
    await cluster.advance(8)
    return ids


async def booked(cluster):
    return await cluster.client().map("shop", "ledger").get()


@pytest.mark.parametrize("is_given_up", [False, True])
@simulated(NEW, seeds=1, count=1)
async def test_work_waits_until_the_release_returns_or_the_field_is_given_up(cluster, is_given_up):
    await deploy(cluster, OLD)
    ids = await pass_on(cluster, discount=30)
    assert {} == await booked(cluster)
    warnings = (await cluster.client().status()).warnings
    assert any(each.endswith("calls ignore-field shop/ledger book discount") for each in warnings)
    if is_given_up:
        request = IgnoreFieldRequest(system="shop", actor="ledger", action="book", field="discount")
        await cluster.client().unary("Actors.IgnoreField", request, None)
        await cluster.advance(8)
    else:
        await deploy(cluster, NEW)
    assert dict.fromkeys(ids, 100 if is_given_up else 70) == await booked(cluster)


@simulated(NEW, seeds=1, count=1)
async def test_direct_call_and_a_field_that_no_release_declares_do_not_wait(cluster):
    await deploy(cluster, OLD)
    ids = await pass_on(cluster, trace="t1")
    await cluster.client().invoke("shop", "desk", "nest", {"id": "direct", "cents": 100, "discount": 30})
    assert dict.fromkeys([*ids, "direct"], 100) == await booked(cluster)
