"""The example shop's whole cluster stops in an orderly way and starts again, without a warning."""

import asyncio

from crdtmesh.sdk import Client
from examples.shop.till import Till
from tests.e2e.cli import eventually
from tests.e2e.shop import are_the_voters
from tests.e2e.shop_tills import ACTORS, booked_orders
from tests.node_warnings import ABSENT_NODE, assert_no_warnings
from tests.waits import HANG_S


async def trade(cluster, day):
    """Delivers and sells at each till, so that each node holds rights, and waits until all sales are booked."""
    assert await eventually(lambda: are_the_voters(*cluster))
    for node in cluster:
        async with Client(node.grpc, timeout=HANG_S) as client:
            till = Till(node.name, client)
            await till.deliver(f"delivery-{node.name}-{day}", "tea", 10)
            await till.sell(f"sale-{node.name}-{day}", "tea", "good")

    async def are_booked():
        async with Client(cluster[0].grpc, timeout=HANG_S) as client:
            return day * len(cluster) == await booked_orders(client)

    assert await eventually(are_booked)
    await assert_no_warnings([node.log_path for node in cluster], [node.grpc for node in cluster], [ABSENT_NODE])


async def test_shop_stops_and_starts_without_a_warning(nodes):
    north = await nodes.start("north", *ACTORS)
    cluster = [north, *await asyncio.gather(*(nodes.start(name, *ACTORS, join=north) for name in ("south", "west")))]
    await trade(cluster, day=1)

    assert [0, 0, 0] == await asyncio.gather(*(node.stop() for node in cluster))
    await asyncio.gather(*(node.start() for node in cluster))
    await trade(cluster, day=2)

    assert [0, 0, 0] == [await node.stop() for node in cluster]
    await assert_no_warnings([node.log_path for node in cluster], caused=[ABSENT_NODE])
