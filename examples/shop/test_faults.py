"""Tests of three tills on a simulated cluster, from HTTP to the ledger."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from unittest.mock import patch
from uuid import UUID, uuid4

import httpx

from crdtmesh.testing import SimulatedCluster, simulated

from . import payments
from .actors import PRICES_CENTS, Ledger, OrderState, Takings, system
from .till import Till
from .web import till_app

TEAS = 7


@contextlib.asynccontextmanager
async def open_tills(cluster: SimulatedCluster) -> AsyncIterator[list[httpx.AsyncClient]]:
    """Opens a till at each node, with a new payment provider, and yields their browsers."""
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(patch.object(payments, "provider", cluster.outside(payments.Provider())))
        browsers = []
        for node in cluster.names:
            till = Till(node, cluster.client(node))
            await stack.enter_async_context(till.opened())
            browsers.append(httpx.AsyncClient(transport=httpx.ASGITransport(till_app(till)), base_url="http://till"))
        delivery_id = uuid4()
        for _ in range(2):  # a double click
            await browsers[0].put(f"/deliveries/{delivery_id}", json={"product": "tea", "count": TEAS})
        await cluster.advance("2s")  # the tills receive their shares
        yield browsers


async def sell(browser: httpx.AsyncClient, sale_id: UUID, card: str = "good") -> bool:
    """Repeats the request until it has a definite result, as the page does. Returns whether the tea was sold."""
    while True:
        response = await browser.put(f"/sales/{sale_id}", json={"product": "tea", "card": card})
        if not response.is_server_error:
            return response.is_success
        await asyncio.sleep(1)


@simulated(system, seeds=5, thorough=True)
async def test_books_balance_despite_faults(cluster: SimulatedCluster) -> None:
    async def serve_customers(browser: httpx.AsyncClient) -> None:
        for card in random.sample(["good", "good", "flaky", "declined"], 3):
            await sell(browser, uuid4(), card)
            await asyncio.sleep(1)

    async with open_tills(cluster) as browsers:
        async with cluster.faults():
            await asyncio.gather(*map(serve_customers, browsers))
        assert await cluster.dead_letters() == []

        client = cluster.client()
        async with client.live("shop", parent="order", of=OrderState) as orders:
            statuses = [order.status for order in orders.values()]
        async with client.live("shop", parent="stock") as stock:
            teas_left = stock["tea"]["value"]
        paid = statuses.count("paid")
        assert set(statuses) <= {"paid", "cancelled", "declined"}
        assert len(payments.provider.charges) == paid
        assert (await client.actor(Ledger, "ledger").books()).today == Takings(paid, paid * PRICES_CENTS["tea"])
        # A crash may lose the return of a declined order's item; see `_put_back`.
        assert TEAS - statuses.count("declined") <= teas_left + paid <= TEAS


@simulated(system, seeds=1)
async def test_offline_sale_survives_a_crash_and_is_booked_once(cluster: SimulatedCluster) -> None:
    async with open_tills(cluster) as browsers:
        sale_id = uuid4()
        cluster.partition("n3")
        assert await sell(browsers[2], sale_id)
        await cluster.advance("10m")
        assert payments.provider.charges == {}

        cluster.crash("n3")
        await cluster.recover()
        await cluster.advance("30m")
        assert await sell(browsers[2], sale_id)  # a browser that repeats its request much later
        await cluster.settle()
        books = await cluster.client().actor(Ledger, "ledger").books()
        assert books.today == Takings(orders=1, cents=PRICES_CENTS["tea"])
