"""An evening in the restaurant, as its pages see it: on one node, and on three under faults."""

import asyncio
from contextlib import aclosing
from decimal import Decimal
from typing import Any

import pytest

from crdtmesh.sdk import CallError, Client, Refused
from crdtmesh.testing import ActorTestKit, Page, SimulatedCluster, simulated

from . import actors
from .actors import system
from .printer import device
from .tables import Dish, Line

MENU = [Dish("soup", "Starters", "Soup", Decimal("6.50")), Dish("tea", "Drinks", "Tea", Decimal("2.10"))]


def record_receipts(monkeypatch: pytest.MonkeyPatch, node: str) -> list[str]:
    receipts: list[str] = []
    monkeypatch.setattr(actors, "PRINTER_NODE", node)
    monkeypatch.setattr(device, "write", receipts.append)
    return receipts


async def write_menu(client: Client) -> None:
    await client.table("restaurant", "menu", of=Dish).insert_many(MENU)


async def shown(page: Page, action: str) -> Any:
    async with aclosing(page.watch(action)) as values:
        return await anext(values)


async def insist(page: Page, action: str, argument: Any, operation_id: str) -> None:
    """Sends a call, and taps "Retry" while the page shows it as failed."""
    for _ in range(60):
        try:
            await page.send(action, argument, idempotent=True, operation_id=operation_id)
        except CallError:
            await asyncio.sleep(2)
        else:
            return
    pytest.fail(f"{action} keeps failing")


def test_table_is_served_pays_once_and_appears_in_the_closing(monkeypatch: pytest.MonkeyPatch) -> None:
    receipts = record_receipts(monkeypatch, "kit")

    async def evening() -> None:
        async with ActorTestKit.running(system, deliver_twice=True) as kit:
            await write_menu(kit)
            ann, cook = kit.page("restaurant/waiter", "ann"), kit.page("restaurant/kitchen", "pass")
            soup, tea, mistake = [
                await ann.send("order", {"seat": "4", "dish": each}) for each in ("soup", "tea", "tea")
            ]
            await ann.send("void", mistake)
            await cook.send("serve", soup)
            assert [line["id"] for line in await shown(cook, "waiting")] == [tea]

            bill = await ann.send("pay", [soup, tea])
            await ann.send("pay", [soup, tea], operation_id=bill)
            with pytest.raises(Refused, match="Already paid"):
                await ann.send("pay", [soup, tea])
            with pytest.raises(CallError, match="no action"):
                await ann.send("close")
            owner = kit.page("restaurant/office", "owner")
            await owner.send("close")
            await kit.settle()

            assert [each["by_waiter"] for each in await shown(owner, "closings")] == [{"ann": 860}]
            assert await shown(owner, "today") == {"by_waiter": {}, "unpaid": 0}
            assert [text.split()[-2:] for text in receipts] == [["TOTAL", "8.60"]] * 2

    asyncio.run(evening())


def test_payment_for_a_void_line_that_arrives_after_a_closing_counts_in_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    record_receipts(monkeypatch, "kit")

    async def evening() -> None:
        async with ActorTestKit.running(system) as kit:
            await write_menu(kit)
            ann, owner = kit.page("restaurant/waiter", "ann"), kit.page("restaurant/office", "owner")
            soup, tea = [await ann.send("order", {"seat": "4", "dish": dish.id}) for dish in MENU]
            await ann.send("pay", [soup])
            await ann.send("void", tea)
            await owner.send("close")

            await kit.table("restaurant", "lines", of=Line).update(tea, bill="taken at another node")
            await owner.send("close")

            assert [each["cents"] for each in await shown(owner, "closings")] == [210, 650]

    asyncio.run(evening())


@simulated(system, seeds=1)
async def test_closing_is_exact_despite_faults(cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    receipts = record_receipts(monkeypatch, "n1")
    await write_menu(cluster.client("n1"))
    await asyncio.gather(*(cluster.client(node).sync() for node in cluster.names))

    async def shift(name: str, node: str) -> None:
        page = cluster.page("restaurant/waiter", name, on=node)
        for seat in "123":
            ids = [f"{name}-{seat}-{dish.id}" for dish in MENU]
            for line, dish in zip(ids, MENU, strict=True):
                await insist(page, "order", {"seat": seat, "dish": dish.id}, line)
                await cluster.advance("2s")
            await insist(page, "pay", ids, f"{name}-{seat}")

    async with cluster.faults():
        await asyncio.gather(shift("ann", "n2"), shift("bob", "n3"))
    owner = cluster.page("restaurant/office", "owner")
    await insist(owner, "close", None, "tonight")
    assert await cluster.dead_letters() == []

    await cluster.client("n1").sync(timeout=60)
    assert [each["by_waiter"] for each in await shown(owner, "closings")] == [{"ann": 2580, "bob": 2580}]
    assert len(set(receipts)) == 7


@simulated(system, seeds=1)
async def test_line_paid_on_both_sides_of_a_partition_counts_once(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    record_receipts(monkeypatch, "n1")
    await write_menu(cluster.client("n1"))
    ann, bob = cluster.page("restaurant/waiter", "ann"), cluster.page("restaurant/waiter", "bob", on="n3")
    owner = cluster.page("restaurant/office", "owner")
    soup = await ann.send("order", {"seat": "4", "dish": "soup"})
    await cluster.client("n3").sync()

    cluster.partition("n3")
    await cluster.advance("30s")
    await ann.send("pay", [soup])
    await bob.send("pay", [soup, await bob.send("order", {"seat": "4", "dish": "tea"})])
    with pytest.raises(Refused, match="A machine is off"):
        await owner.send("close")
    cluster.heal()
    await insist(owner, "close", None, "tonight")

    await cluster.client("n1").sync(timeout=60)
    assert [each["cents"] for each in await shown(owner, "closings")] == [860]
