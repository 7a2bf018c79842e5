"""A sole host that stops by itself serves the nested calls and forwards of its running turns, and no other call."""

import asyncio
from dataclasses import dataclass

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.errors import NoHost
from crdtmesh.sdk.host.host import Host
from tests.applications.machines import simulate

pytestmark = pytest.mark.slow

system = System("shop")


@dataclass
class Stock:
    sold: int = 0


@system.actor("stock", state=Stock)
class Stocks:
    @action
    def sell(self, ctx: Context[Stock]) -> int:
        ctx.state.sold += 1
        return ctx.state.sold


@system.actor("clerk")
class Clerk:
    @action
    async def sell(self, ctx: Context) -> int:
        await ctx.actor(Stocks, "stock").sell()
        await asyncio.sleep(1)
        return await ctx.actor(Stocks, "stock").sell()


@system.actor("till")
class Till:
    @action
    async def nested(self, ctx: Context) -> int:
        await asyncio.sleep(1)
        return await ctx.actor(Clerk, "clerk").sell()

    @action
    async def forwarded(self, ctx: Context) -> int:
        await asyncio.sleep(1)
        return ctx.forward("clerk", "sell")

    @action
    async def repeated(self, ctx: Context) -> list[int]:
        results = []
        for _ in range(8):
            await asyncio.sleep(0.5)
            results.append(await ctx.actor(Stocks, "stock").sell())
        return results


next_release = System("shop")


@next_release.actor("stock", state=Stock)
class NextStocks:
    @action
    def sell(self, ctx: Context[Stock]) -> int:
        ctx.state.sold += 1
        return -ctx.state.sold


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", ["nested", "forwarded"])
def test_running_turn_reaches_the_actors_of_its_stopping_host(kind):
    async def scenario(cluster):
        client = cluster.client("n1")
        running = asyncio.ensure_future(client.invoke("shop", "till", kind))
        await cluster.wait(0.5)
        cluster.stop("n1.host")
        await cluster.wait(1)
        with pytest.raises(NoHost):
            await client.invoke("shop", "stock", "sell")
        await cluster.until(running.done)
        assert 2 == await running
        await cluster.wait(1)
        assert "n1.host" not in cluster._simulation.processes
        await cluster.recover()
        assert 3 == await client.invoke("shop", "stock", "sell")

    simulate(scenario, system, nodes=1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("old", "new"), [("n1", "n1"), ("n1", "n2"), ("n2", "n1")])
def test_new_host_takes_over_the_actors_of_a_host_that_has_last_turns(old, new):
    async def scenario(cluster):
        cluster.stop("n2.host" if old == "n1" else "n1.host")
        await cluster.wait(3)
        running = asyncio.ensure_future(cluster.client(old).invoke("shop", "till", "repeated"))
        await cluster.wait(0.2)
        cluster.stop(f"{old}.host")
        await cluster.wait(0.8)
        cluster.run("next release", lambda: Host(next_release, cluster.address(new)).run(), on=new)
        await cluster.wait(0.9)
        for _ in range(8):
            assert await cluster.client(new).invoke("shop", "stock", "sell") < 0
            await cluster.wait(0.3)
        assert max((await running)[4:]) < 0
        assert -17 == await cluster.client(new).invoke("shop", "stock", "sell")

    simulate(scenario, system, nodes=2)
