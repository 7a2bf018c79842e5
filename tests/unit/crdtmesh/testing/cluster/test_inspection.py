"""Programs that look at an actor's state, and at who wrote it."""

import pytest

from crdtmesh.sdk import Context, LWWMap, ORSet, PNCounter, System, action
from crdtmesh.testing import simulated

system = System("farm")


@system.actor("litres", state=PNCounter)
class Litres:
    @action
    def fill(self, ctx: Context) -> None:
        ctx.state.increment(5)


@system.actor("zones", state=LWWMap[int])
class Zones:
    @action
    def fill(self, ctx: Context) -> None:
        ctx.state["north"] = 2


@system.actor("crops", state=ORSet[str])
class Crops:
    @action
    def fill(self, ctx: Context) -> None:
        ctx.state.add("rye")


@system.actor("office")
class Office:
    @action
    async def litres(self, ctx: Context) -> int:
        return await ctx.actor("farm", "litres").get()


@pytest.mark.slow
@simulated(system, count=1, seeds=1)
async def test_built_in_get_returns_the_value_of_a_crdt(cluster):
    client = cluster.client()
    for actor in ("litres", "zones", "crops"):
        await client.invoke("farm", actor, "fill")
    assert 5 == await client.invoke("farm", "litres", "get") == await client.invoke("farm", "office", "litres")
    assert {"north": 2} == await client.invoke("farm", "zones", "get")
    assert ["rye"] == await client.invoke("farm", "crops", "get", returns=list[str])


@pytest.mark.slow
@simulated(system, count=2, seeds=1)
async def test_explanation_names_the_writer_at_each_node_and_after_its_restart(cluster):
    await cluster.client("n2").invoke("farm", "zones", "fill", node="n2")
    for _ in range(3):
        await cluster.advance(5)
        for node in ("n1", "n2"):
            found = await cluster.client(node).explain("farm", "zones")
            assert ["n2"] == [writer.node for writer in found.writers if writer.live_count]
        cluster.restart("n2")
        await cluster.recover()
