"""Ordinary programs beside a returning node's wait and an actor's declared level. They pass on the previous release."""

import asyncio

from crdtmesh.crdts import Operation
from crdtmesh.sdk import Context, PNCounter, System, action
from crdtmesh.testing import simulated

system = System("shop")


@system.actor("cart", state=dict, write="local", placement="available")
class Cart:
    @action
    def add(self, ctx: Context) -> int:
        ctx.state["lines"] = ctx.state.get("lines", 0) + 1
        return ctx.state["lines"]


@system.actor("sales", unnamed=True, state=PNCounter, write="majority")
class Sales:
    @action
    def total(self, ctx: Context) -> int:
        return ctx.state.value


@simulated(system, seeds=1)
async def test_local_writer_meets_a_short_timeout_after_an_offline_restart(cluster):
    assert 1 == await cluster.client("n1").invoke("shop", "cart", "add")
    await asyncio.sleep(1)
    cluster.partition("n1")
    cluster.crash("n1")
    cluster.restart("n1")
    await asyncio.sleep(0.5)
    assert 2 == await cluster.client("n1").invoke("shop", "cart", "add", timeout=1)


@simulated(system, seeds=1)
async def test_inactive_actor_is_updated_by_a_majority_and_with_a_local_level_offline(cluster):
    sale = Operation("increment", (1,))
    cluster.partition("n3")
    await cluster.client("n1").state.update("shop", "tea", "PNCounter", sale, parent="sales")
    await cluster.client("n3").state.update("shop", "tea", "PNCounter", sale, parent="sales", write="local")
    await cluster.recover()
    await cluster.settle()
    assert 2 == await cluster.client("n2").invoke("shop", "tea", "total", parent="sales")
