"""A touch changes the expiry of a value that is written under a ballot."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import SimulatedCluster, simulated

system = System("shop")


@system.actor("cart", state=dict)
class Cart:
    @action
    def fill(self, ctx: Context[dict]) -> None:
        ctx.state["milk"] = 1


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("key", ["seat", "cart"])
@pytest.mark.parametrize("ttl", [0, 600])
@simulated(system, seeds=[1])
async def test_touched_value_outlives_its_earlier_ttl(cluster: SimulatedCluster, key: str, ttl: int) -> None:
    client = cluster.client("n1")
    await client.state.compare_and_set("shop", "seat", None, "anna")
    await client.invoke("shop", "cart", "fill")
    await client.state.update("shop", key, "LWWRegister", [], ttl=10)
    await asyncio.sleep(1)

    await cluster.client("n2").state.update("shop", key, "LWWRegister", [], ttl=ttl)
    cluster.crash("n1")
    await cluster.recover()
    await asyncio.sleep(20)

    assert await client.state.get("shop", key, "LWWRegister", read="majority") is not None
