"""An ordinary backlog at a node whose power keeps failing. It must pass on the previous release too."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


def test_backlog_is_applied_once_and_in_order_through_three_power_cuts():
    system = System("shop")

    @system.actor("prices", state=dict)
    class Prices:
        @action
        async def change(self, ctx: Context, cents: int) -> None:
            await asyncio.sleep(0.5)
            ctx.state.setdefault("all", []).append(cents)

    @simulated(system, seeds=[1], count=1)
    async def run(cluster):
        for cents in range(20):
            await cluster.client().send("shop", "prices", "change", cents, delay=0)
            await asyncio.sleep(0.01)
        for _ in range(3):
            await asyncio.sleep(1)
            cluster.crash("n1")
            await cluster.recover()
        await cluster.advance("1m")
        assert {"all": list(range(20))} == await cluster.client().invoke("shop", "prices", "get")
        assert [] == await cluster.dead_letters()

    run()
