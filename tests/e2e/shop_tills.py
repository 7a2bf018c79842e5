"""Load for the example shop on real nodes."""

import asyncio
import itertools

from crdtmesh.sdk import CallError, Client, PeerLost
from examples.shop.actors import Ledger, Sale, Stock

ACTORS = ("--actors", "examples.shop.actors:system")


async def booked_orders(client):
    """Returns how many orders the ledger has booked, or None if the caller has to ask again.

    The ledger may move to a node that has just started, which fails a call in flight. The manual's remedy is a retry.
    """
    try:
        books = await client.actor(Ledger, "ledger").books()
    except PeerLost as error:
        if error.outcome != "not_applied":
            raise
        return None
    return sum(each.orders for each in (books.today, *books.reports.values()))


class Tills:
    """Clients that sell at each node, and their own ledger."""

    def __init__(self):
        self.acknowledged = set()
        self.possible = set()
        self._numbers = itertools.count()

    async def sell_at(self, node, pause_s=0.05):
        while True:
            sale = Sale(f"sale-{next(self._numbers)}", "tea", 350, "good", node.name, 0)
            self.possible.add(sale.id)
            try:
                async with Client(node.grpc, timeout=3) as client:
                    await client.actor(Stock, "tea").sell(sale)
                self.acknowledged.add(sale.id)
            except CallError as error:
                if error.outcome == "not_applied":
                    self.possible.remove(sale.id)
            await asyncio.sleep(pause_s)

    async def are_booked(self, client):
        """Whether the shop has one order and one booking for each sale, and no other."""
        orders = {each.name for each in await client.instances("shop", parent="order")}
        return self.acknowledged <= orders <= self.possible and len(orders) == await booked_orders(client)
