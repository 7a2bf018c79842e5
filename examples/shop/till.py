"""One till: it sells through its own node, and reads from a live copy of the shop's state."""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator
from dataclasses import asdict
from typing import Any

from crdtmesh.sdk import CallError, Client, Refused

from .actors import PRICES_CENTS, Books, Sale, Stock, system
from .payments import Card

ORDER_RETENTION_MS = 30 * 24 * 3_600_000
CLEANUP_INTERVAL_S = 600

# Unfinished orders come first, so that the staff notice an order that is stuck.
RECENT_ORDERS = """
    SELECT json_extract(sale, '$.product') AS product, json_extract(sale, '$.till') AS till, status
    FROM "order"
    ORDER BY status IN ('paid', 'cancelled'), json_extract(sale, '$.sold_at_ms') DESC
    LIMIT 6
"""
OLD_ORDERS = """
    SELECT name FROM "order"
    WHERE status IN ('paid', 'cancelled') AND json_extract(sale, '$.sold_at_ms') < ?
    LIMIT 100
"""

log = logging.getLogger(__name__)


class Till:
    """The operations behind the web page.

    Args:
        client: must have only one address, because only the same node is sure to recognise a retry of a CRDT update.
    """

    def __init__(self, name: str, client: Client) -> None:
        self.name = name
        self._client = client
        self._shop = client.live(system.name)

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        """Keeps the till open during the block."""
        for product in PRICES_CENTS:
            # Taking nothing registers this node for a share of the stock, which it can then sell offline.
            await self._client.counter(system.name, product, parent="stock", kind="BoundedCounter").decrement(0)
        async with self._shop:
            cleanup = asyncio.create_task(self._clean_up())
            try:
                yield
            finally:
                cleanup.cancel()

    async def sell(self, sale_id: str, product: str, card: Card) -> None:
        """Sells one item. A retry with the same id does not sell another."""
        stock = self._stock(product, sale_id)
        await stock.sell(Sale(sale_id, product, PRICES_CENTS[product], card, self.name, _now_ms()))

    async def deliver(self, delivery_id: str, product: str, count: int) -> None:
        """Adds items to the stock. A retry with the same id within ten minutes adds nothing."""
        await self._stock(product, delivery_id).deliver(count)

    async def views(self) -> AsyncIterator[dict[str, Any]]:
        """Yields what the page shows, at once and after each change. It makes no requests to the node."""
        async for _ in self._shop.changes():
            yield {
                "till": self.name,
                "is_connected": self._shop.is_connected,
                "products": [self._product(name) for name in PRICES_CENTS],
                "orders": self._shop.sql(RECENT_ORDERS),
                "books": self._shop.get("ledger") or asdict(Books()),
            }

    async def delete_orders(self, *, before_ms: int) -> None:
        """Deletes some finished orders. Otherwise they would fill the memory of every node and till."""
        if names := [row["name"] for row in self._shop.sql(OLD_ORDERS, before_ms)]:
            await self._client.delete(system.name, *names, parent="order")

    def _stock(self, product: str, operation_id: str) -> Stock:
        if product not in PRICES_CENTS:
            raise Refused("unknown_product", f"The shop does not sell {product}.")
        return self._client.actor(Stock, product, operation_id=operation_id)

    def _product(self, name: str) -> dict[str, Any]:
        stock = self._shop.get(name, parent="stock")
        return {"name": name, "cents": PRICES_CENTS[name], "left": stock["value"] if stock else 0}

    async def _clean_up(self) -> None:
        while True:
            await asyncio.sleep(CLEANUP_INTERVAL_S)
            try:
                await self.delete_orders(before_ms=_now_ms() - ORDER_RETENTION_MS)
            except CallError as error:  # an offline till cannot delete orders
                log.warning("old orders stay until the next cleanup: %s", error)


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
