"""The example shop sells while each upgraded node in turn is off for a minute, beside one of the previous release."""

import asyncio
import functools

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from examples.shop.actors import Stock
from tests.e2e.cli import eventually
from tests.e2e.conftest import linked
from tests.e2e.shop_tills import ACTORS, Tills
from tests.interop.released import PREVIOUS, unpack
from tests.waits import HANG_S

OFF_S = 60
PRODUCTS = 20
TEST_TIMEOUT_S = 900


async def take_a_break(node, office):
    """Returns the products that must exist afterwards. All others were deleted."""
    respawned, dropped, short_lived, new = ([f"{kind}-{node.name}-{n}" for n in range(PRODUCTS)] for kind in "abcd")
    async with Client(node.grpc) as client:
        await client.spawn("shop", *respawned, *dropped, parent="stock")
    await asyncio.sleep(2)
    await node.stop()
    await office.delete("shop", *respawned, *dropped, parent="stock")
    await office.spawn("shop", *short_lived, *new, parent="stock")
    await asyncio.sleep(OFF_S)

    await node.start()
    async with Client(node.grpc, timeout=30) as client:
        await asyncio.gather(
            client.spawn("shop", *respawned, parent="stock"),
            client.delete("shop", *short_lived, parent="stock"),
            *[client.invoke("shop", name, "deliver", 1) for name in new],
        )
    return {*respawned, *new}


async def test_ledgers_agree_after_each_upgraded_node_was_off(nodes, tmp_path):
    arguments = ("--discovery", "none", *ACTORS)
    release = unpack(tmp_path / "release", PREVIOUS)
    old = LocalNode(
        "old", tmp_path, cluster=nodes.cluster, arguments=arguments, environment=release, start_timeout_s=HANG_S
    )
    nodes.started.append(old)
    await old.start()
    upgraded = [await nodes.start(name, *ACTORS, join=old) for name in ("east", "north", "west")]
    assert await eventually(lambda: linked(nodes.started))
    tills, products = Tills(), {"tea"}

    async with Client(old.grpc, timeout=30) as office, asyncio.TaskGroup() as tasks:
        await office.actor(Stock, "tea").deliver(1_000_000)
        selling = [tasks.create_task(tills.sell_at(node, pause_s=0.4)) for node in nodes.started]
        for node in upgraded:
            products |= await take_a_break(node, office)
        for task in selling:
            task.cancel()

    assert len(tills.acknowledged) > 100
    for node in nodes.started:
        async with Client(node.grpc) as client:
            assert await eventually(functools.partial(tills.are_booked, client))
            assert products == {each.name for each in await client.instances("shop", parent="stock")}
