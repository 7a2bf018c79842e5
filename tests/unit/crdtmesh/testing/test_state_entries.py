"""What readers see of the map of revisions and losing siblings that shares the key of a single-writer state."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow

STATE, BOTH = ["LWWRegister"], ["LWWMap", "LWWRegister"]


def shop(**options):
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict, **options)
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> str:
            ctx.state[item] = 1
            return ctx.node_name

    return system


def put(client, item):
    return client.invoke("shop", "ann", "put", item, parent="cart")


async def write_on_both_sides(cluster):
    owner = await put(cluster.client(), "milk")
    other = cluster.client("n2" if owner == "n1" else "n1")
    await cluster.advance(0.1)
    cluster.partition(owner)
    with contextlib.suppress(CallError):
        await put(cluster.client(owner, timeout=1), "lost")
    await cluster.advance(15)
    await put(other, "tea")
    await cluster.recover()
    await cluster.advance(10)
    await put(other, "rice")
    await cluster.advance(1)


async def watch(client, types, **options):
    async for event in client.watch("shop", "ann", parent="cart", **options):
        if event.value:
            types.add(event.type_name)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("options", "expected"),
    [({}, STATE), ({"revisions": 2}, BOTH), ({"write": "local"}, BOTH), ({"placement": "available"}, BOTH)],
)
def test_only_preempted_writes_are_hidden_after_a_failover(options, expected):
    @simulated(shop(**options), seeds=[1])
    async def scenario(cluster):
        client, untyped, typed = cluster.client(), set(), set()
        watches = asyncio.gather(watch(client, untyped), watch(client, typed, type_name="LWWMap"))
        await write_on_both_sides(cluster)
        assert {"milk": 1, "tea": 1, "rice": 1} == (await client.state.get("shop", "ann", parent="cart")).value
        assert expected == [entry.type_name async for entry in client.state.list("shop", parent="cart", page_size=1)]
        assert expected == sorted(untyped)
        assert {"LWWMap"} == typed
        assert (await client.state.get("shop", "ann", type_name="LWWMap", parent="cart")).value
        watches.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await watches

    scenario()


def test_preempted_writes_do_not_take_the_place_of_a_deleted_state():
    @simulated(shop(), seeds=[1])
    async def scenario(cluster):
        client = cluster.client()
        await write_on_both_sides(cluster)
        assert await client.state.delete("shop", "ann", parent="cart")
        await cluster.advance(30)
        assert await client.state.get("shop", "ann", parent="cart") is None
        assert [] == [entry async for entry in client.state.list("shop", parent="cart")]

    scenario()
