"""What a caller gets while its actor waits for another actor, or loses its node."""

import asyncio
import contextlib
import math

import pytest

from crdtmesh.sdk import CallError, CallTimeout, System, action
from tests.kinds.actors import SYSTEM, simulate

pytestmark = pytest.mark.slow

system = System(SYSTEM)


@system.actor("user", unnamed=True, state=dict)
class User:
    @action
    async def follow(self, ctx, other: str):
        await asyncio.sleep(0.1)
        await ctx.actor(User, other).rename("followed")

    @action
    def rename(self, ctx, name: str):
        ctx.state["name"] = name
        return ctx.node_name

    @action
    async def show(self, ctx):
        await asyncio.sleep(0.5)
        return ctx.state["name"]


def test_timeouts_of_crossed_calls_name_the_awaited_actor():
    async def scenario(cluster):
        client = cluster.client()
        await client.send(User.follow, "ann", name="benno")
        following = asyncio.ensure_future(client.actor(User, "ann").follow("benno"))
        await cluster.advance(1)
        with pytest.raises(CallTimeout, match="benno"):
            await client.actor(User, "ann", timeout=1).show()
        with pytest.raises(CallError, match="benno"):
            await following

    simulate(scenario, system, nodes=1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", ["crash", "partition", "crash of all hosts"])
def test_watched_result_goes_on_if_its_actor_is_lost_during_a_read(fault):
    async def scenario(cluster):
        owner = await cluster.client().actor(User, "ann").rename("first")
        client = cluster.client(next(name for name in cluster.names if name != owner))
        async with contextlib.aclosing(
            client.answers(SYSTEM, "ann", "show", parent="user", patience=math.inf)
        ) as names:
            assert "first" == await anext(names)
            reading = asyncio.ensure_future(anext(names))
            await client.actor(User, "ann").rename("second")
            await cluster.advance(0.2)
            if fault == "crash of all hosts":
                for node in cluster.names:
                    cluster.crash(f"{node}.host")
                await cluster.advance(25)
                await cluster.recover()
            else:
                getattr(cluster, fault)(owner)
            assert "second" == await reading

    simulate(scenario, system, nodes=3)
