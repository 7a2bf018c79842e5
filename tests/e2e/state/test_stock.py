"""Tills sell from one `BoundedCounter`, across a rolling restart and without their peers."""

import pytest

from crdtmesh.sdk import Client, RightsUnreachable, SoldOut
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked


async def sell(node, count):
    async with Client(node.grpc, timeout=30) as client:
        await client.counter("shop", "tea", kind="BoundedCounter").decrement(count)


@pytest.mark.long
async def test_till_sells_its_share_alone_after_a_rolling_restart(nodes: Nodes) -> None:
    office = await nodes.start("a")
    other, till = await nodes.start("b", join=office), await nodes.start("c", join=office)
    shop = [office, other, till]
    assert await eventually(lambda: linked(shop))

    async def have_shares(count):
        for node in shop:
            async with Client(node.grpc) as client:
                found = await client.state.get("shop", "tea", "BoundedCounter")
            if found is None or count != sum(held >= 15 for held in found.value["rights"].values()):
                return False
        return True

    async with Client(office.grpc) as client:
        await client.counter("shop", "tea", kind="BoundedCounter").increment(91)
    assert await eventually(lambda: have_shares(1))
    await sell(other, 1)
    await sell(till, 0)
    for node in shop:
        await node.stop()
        await node.start()
        assert await eventually(lambda: linked(shop), timeout_s=60)
        assert await eventually(lambda: have_shares(3), timeout_s=60)

    await office.kill()
    await other.kill()
    await sell(till, 15)
    with pytest.raises(RightsUnreachable):
        await sell(till, 75)
    with pytest.raises(SoldOut):
        await sell(till, 76)


async def test_till_that_keeps_its_stock_opens_alone_after_an_orderly_stop(nodes: Nodes) -> None:
    office = await nodes.start("a")
    till = await nodes.start("b", "--keep-stock", "--disk-never-copied", join=office)
    assert await eventually(lambda: linked([office, till]))
    async with Client(till.grpc) as client:
        await client.counter("shop", "tea", kind="BoundedCounter", write="all").increment(30)

    await till.stop()
    with pytest.raises(RightsUnreachable):
        await sell(office, 1)
    await office.stop()
    await till.start()
    await sell(till, 30)
