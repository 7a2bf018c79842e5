"""Tests of the whole shop, from HTTP to the ledger. Each runs a second time with all durable work delivered twice."""

import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from unittest.mock import patch
from uuid import UUID, uuid4

import httpx
import pytest
import pytest_asyncio

from crdtmesh.testing import ActorTestKit, SystemKit

from . import payments
from .actors import Ledger, OrderState, Takings, system
from .till import Till
from .web import till_app

pytestmark = pytest.mark.asyncio

NOON = datetime(2030, 3, 1, 12, tzinfo=UTC)


@dataclass
class Shop:
    """A shop that starts with two teas."""

    kit: SystemKit
    till: Till
    http: httpx.AsyncClient

    async def sell(self, card: str = "good", sale_id: UUID | None = None) -> httpx.Response:
        response = await self.http.put(f"/sales/{sale_id or uuid4()}", json={"product": "tea", "card": card})
        await self.kit.settle()
        return response

    async def teas(self) -> Any:
        async with self.kit.live("shop", parent="stock") as stock:
            return stock["tea"]["value"]

    async def statuses(self) -> list[str]:
        async with self.kit.live("shop", parent="order", of=OrderState) as orders:
            return sorted(order.status for order in orders.values())

    async def takings(self) -> Takings:
        return (await self.kit.actor(Ledger, "ledger").books()).today


@pytest_asyncio.fixture(params=[False, True], ids=["once", "twice"])
async def shop(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    monkeypatch.setattr(payments, "provider", payments.Provider())
    async with ActorTestKit.running(system, now=NOON, deliver_twice=request.param) as kit:
        till = Till("test", kit)
        transport = httpx.ASGITransport(till_app(till))
        async with till.opened(), httpx.AsyncClient(transport=transport, base_url="http://till") as http:
            await till.deliver("first", "tea", 2)
            yield Shop(kit, till, http)


async def test_only_the_stock_is_sold(shop: Shop) -> None:
    assert [(await shop.sell()).status_code for _ in range(3)] == [204, 204, 409]
    assert await shop.statuses() == ["paid", "paid"]
    assert await shop.takings() == Takings(orders=2, cents=700)


@pytest.mark.parametrize("pause", ["1s", "1d"])
async def test_repeated_request_sells_once(shop: Shop, pause: str) -> None:
    sale_id = uuid4()
    await shop.sell(sale_id=sale_id)
    await shop.kit.advance(pause)
    assert (await shop.sell(sale_id=sale_id)).status_code == 204
    assert await shop.teas() == 1
    assert await shop.statuses() == ["paid"]


async def test_retried_payment_is_charged_once(shop: Shop) -> None:
    await shop.sell("flaky")
    assert await shop.statuses() == ["paying"]
    await shop.kit.advance("3s")
    assert await shop.statuses() == ["paid"]
    assert list(payments.provider.charges.values()) == [350]
    assert await shop.kit.dead_letters() == []


async def test_declined_payment_returns_the_item(shop: Shop) -> None:
    await shop.sell("declined")
    assert await shop.statuses() == ["cancelled"]
    assert await shop.teas() == 2
    assert await shop.takings() == Takings()


async def test_payment_outlasts_an_outage_of_the_provider(shop: Shop) -> None:
    with patch.object(payments.provider, "charge", side_effect=ConnectionError):
        await shop.sell()
        await shop.kit.advance("90m")
    assert await shop.statuses() == ["postponed"]
    await shop.kit.advance("1h")
    assert await shop.takings() == Takings(orders=1, cents=350)


async def test_each_night_has_one_report(shop: Shop) -> None:
    await shop.sell()
    await shop.kit.advance("2d")
    books = await shop.kit.actor(Ledger, "ledger").books()
    assert books.reports == {"2030-03-01": Takings(orders=1, cents=350), "2030-03-02": Takings()}


async def test_cleanup_keeps_unfinished_orders(shop: Shop) -> None:
    await shop.sell()
    await shop.sell("flaky")
    await shop.till.delete_orders(before_ms=sys.maxsize)
    assert await shop.statuses() == ["paying"]


async def test_new_shop_shows_no_orders(shop: Shop) -> None:
    view = await anext(shop.till.views())
    assert view["orders"] == []


@pytest.mark.parametrize(
    ("product", "count", "message"),
    [("jam", 1, "The shop does not sell jam."), ("tea", -1, "A delivery needs at least one item, not -1.")],
)
async def test_invalid_delivery_is_refused(shop: Shop, product: str, count: int, message: str) -> None:
    response = await shop.http.put(f"/deliveries/{uuid4()}", json={"product": product, "count": count})
    assert response.status_code == 409
    assert response.json() == {"message": message}
