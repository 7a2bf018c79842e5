"""The remedies that the manual gives for revived instances, and for two nodes without a link."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action, listens
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


def shop(*, is_guarded=True):
    system = System("shop")

    @system.actor("alert", unnamed=True, state=dict)
    class Alert:
        @action
        def arm(self, ctx: Context, below: int) -> str:
            ctx.state["below"] = below
            return ctx.node_name

        @action
        def ask(self, ctx: Context) -> None:
            ctx.submit("market", "quote", answers="priced", delay=1)

        @listens("prices")
        def priced(self, ctx: Context, cents: int) -> None:
            if is_guarded and not ctx.state:
                ctx.delete()
                return
            if cents < ctx.state.get("below", 0):
                ctx.delete()

    @system.actor("market")
    class Market:
        @action
        def quote(self, ctx: Context) -> int:
            return 98

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_guarded", [False, True])
@pytest.mark.parametrize("late", ["message", "job's reply", "schedule"])
def test_guard_keeps_a_deleted_instance_gone(late, is_guarded):
    @simulated(shop(is_guarded=is_guarded), seeds=[1], count=1)
    async def scenario(cluster):
        client, prices = cluster.client(), [99]
        alert = client.actor("shop", "ann", parent="alert")
        await alert.arm(100)
        if late == "message":
            prices.append(98)
        elif late == "schedule":
            await client.schedule("shop", "ann", "priced", 98, cron="* * * * *", parent="alert")
        else:
            await alert.ask()
        await asyncio.gather(*[client.publish("shop", "prices", cents, keep=True) for cents in prices])
        await cluster.advance(70)
        assert ([] if is_guarded else ["ann"]) == [each.name for each in await client.instances("shop")]
        assert [] == await cluster.dead_letters()

    scenario()


@pytest.mark.long
def test_actor_stays_beyond_a_missing_link_and_moves_with_its_hosts():
    @simulated(shop(), seeds=[1])
    async def scenario(cluster):
        def arm_at(node):
            return cluster.client(node, timeout=2).invoke("shop", "ann", "arm", 100, parent="alert")

        owner = await arm_at("n1")
        till, office = (name for name in cluster.names if name != owner)
        simulation = cluster._simulation
        path = simulation.machines[till].address, simulation.machines[owner].address
        simulation.tell_fault(f"the link between {till} and {owner} fails")
        simulation.network.cut([path, path[::-1]])
        await cluster.advance(30)
        assert owner == await arm_at(till)
        assert owner == await arm_at(office)

        for node in (till, owner):
            cluster.stop(f"{node}.host")
        await cluster.advance(15)
        assert [office] * 3 == [await arm_at(node) for node in cluster.names]

    scenario()
