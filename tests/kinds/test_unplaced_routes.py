"""A pipe that found no host of its CRDT target can be retried at any node, and is applied once."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import CallError, Context, ORSet, PNCounter, action
from tests.kinds.shop import deploy, shop, simulate, wait

pytestmark = pytest.mark.slow


def depot(state, *actors):
    system, _ = shop()

    class Desk:
        @action
        def receive(self, ctx: Context):
            return ctx.pipe("stock", "add", 5)

    class Stock:
        @action
        def add(self, ctx: Context, count: int) -> int:
            ctx.state.increment(count)
            return ctx.state.value

    if "desk" in actors:
        system.actor("desk", state=state)(Desk)
    if "stock" in actors:
        system.actor("stock", state=PNCounter)(Stock)
    return system


async def receive(cluster, node):
    with contextlib.suppress(CallError):
        return await cluster.client(node).invoke("shop", "desk", "receive", operation_id="delivery-7")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("state", [dict, ORSet])
def test_pipe_that_found_no_host_is_retried_at_another_node(state):
    async def scenario(cluster):
        await deploy(cluster, n1=depot(state, "desk"))
        first = await receive(cluster, "n1")
        await deploy(cluster, n1=depot(state), n2=depot(state, "desk"), n3=depot(state, "stock"))
        retries = [await receive(cluster, node) for node in ("n2", "n3", "n1")]
        return first, retries, await cluster.client("n3").invoke("shop", "stock", "add", 0)

    assert (None, [5, 5, 5], 5) == simulate(depot(state), scenario, count=3)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_cut", [False, True])
def test_undelivered_pipe_is_retried_at_all_nodes_at_once(is_cut):
    # Would be broken by letting every node place a route whose record says that no node has got it.

    async def scenario(cluster):
        await receive(cluster, "n1")
        await deploy(cluster, **dict.fromkeys(cluster.names, depot(ORSet, "desk", "stock")))
        if is_cut:
            cluster.partition("n1")
        await asyncio.gather(*[receive(cluster, node) for node in reversed(cluster.names)])
        await cluster.recover()
        await wait(8)
        return await receive(cluster, "n1"), await cluster.client().invoke("shop", "stock", "add", 0)

    assert (5, 5) == simulate(depot(ORSet, "desk"), scenario, count=3)
