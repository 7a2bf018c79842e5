"""A lock's release waits for the client's earlier requests, but not for later ones."""

import asyncio

import pytest

from crdtmesh.common.lock_tickets import KEY_PREFIX
from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.transport.unary import UnaryCalls
from crdtmesh.testing import simulated

system = System("shop")


@system.actor("clerk")
class Clerk:
    @action
    def rest(self, ctx: Context) -> None:
        pass


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_release_behind_many_updates_succeeds(cluster, monkeypatch):
    client, line, call = cluster.client("n1"), asyncio.Lock(), UnaryCalls.call
    await client.invoke("shop", "clerk", "rest")

    async def call_in_turn(*arguments, **options):
        async with line:
            await asyncio.sleep(0.1)
        return await call(*arguments, **options)

    with monkeypatch.context() as patch:
        async with client.lock("shop", "door", ttl=600):
            patch.setattr(UnaryCalls, "call", call_in_turn)
            updates = asyncio.gather(*[client.counter("shop", f"c{number}").increment(1) for number in range(50)])
            await asyncio.sleep(0.01)
        await updates
    assert await client.state.get("shop", KEY_PREFIX + "door", "LWWRegister") is None


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_local_reads_do_not_prolong_a_release_without_a_majority(cluster):
    client, clock = cluster.client("n1"), asyncio.get_running_loop().time
    await client.invoke("shop", "clerk", "rest")

    async def read():
        for _ in range(50):
            await client.counter("shop", "milk").get()
            await asyncio.sleep(0.1)

    async with client.lock("shop", "door", ttl=600):
        cluster.partition("n1")
        reads, began_s = asyncio.create_task(read()), clock()
    assert clock() - began_s < 2.1
    await reads
    cluster.heal()


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_later_releases_do_not_let_reads_prolong_an_earlier_one(cluster, monkeypatch):
    client, clock, call = cluster.client("n1"), asyncio.get_running_loop().time, UnaryCalls.call
    await client.invoke("shop", "clerk", "rest")

    async def slow_call(*arguments, **options):
        await asyncio.sleep(0.3)
        return await call(*arguments, **options)

    async def read():
        for _ in range(25):
            await client.counter("shop", "milk").get()

    async def hold(seconds):
        async with client.lock("shop", f"door{seconds}", ttl=600):
            await asyncio.sleep(seconds)
            began_s = clock()
        return clock() - began_s

    holders = asyncio.gather(*map(hold, range(2, 7)))
    await asyncio.sleep(1)
    with monkeypatch.context() as patch:
        patch.setattr(UnaryCalls, "call", slow_call)
        cluster.partition("n1")
        waits_s, _ = await asyncio.gather(holders, read())
    assert max(waits_s) < 2.4
    cluster.heal()
