"""`client.live` on real nodes."""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from dataclasses import dataclass

import pytest

from crdtmesh.sdk import Client, Context, Host, System, action, sync
from crdtmesh.sdk.errors import CallTimeout, NotConnected
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked

OPEN = 'SELECT name, total FROM "order" WHERE status = ? ORDER BY total DESC'


@dataclass
class Order:
    status: str = "new"
    total: int = 0
    till: str = "front"


@contextlib.asynccontextmanager
async def hosted(address: str, template: str, **options):
    system = System("shop")

    @system.actor(template, unnamed=True, state=Order, **options)
    class Orders:
        @action
        def place(self, ctx: Context[Order], total: int) -> None:
            ctx.state.status = "open"
            ctx.state.total = total

    host = Host(system, address)
    serving = asyncio.create_task(host.run())
    await host.registered.wait()
    yield
    host.stop()
    await serving


async def test_copy_follows_instances_from_the_first_one_and_through_a_rename(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc, timeout=30) as client:
        async with hosted(a.grpc, "order"), client.live("shop", parent="order", of=Order) as orders:
            assert [] == orders.sql(OPEN, "open")
            async with client.live("shop") as shop:
                assert [] == shop.sql(OPEN, "open")
            for total in range(12):  # the client changes its transport at the eighth call
                await client.invoke("shop", str(total % 3), "place", total, parent="order")
                await orders.sync()
                assert Order("open", total) == orders[str(total % 3)]
            await client.delete("shop", "1", parent="order")
            await orders.sync()
            assert orders.get("1") is None
            assert [{"name": "2", "total": 11}, {"name": "0", "total": 9}] == orders.sql(OPEN, "open")

        async with hosted(a.grpc, "sale", was="order"), client.live("shop", parent="sale") as sales:
            assert [{"total": 20}] == sales.sql("SELECT sum(total) AS total FROM sale WHERE till = 'front'")
            assert ["0", "2"] == [entry.name async for entry in client.state.list("shop", parent="sale")]
            async with client.live("shop") as shop:
                assert 9 == shop.get("0", parent="sale")["total"]
                assert [{"n": 2}] == shop.sql('SELECT count(*) AS n FROM sale JOIN "order" USING (name, total)')


async def test_sync_waits_for_writes_of_other_nodes_and_the_copy_outlasts_its_node(nodes: Nodes) -> None:
    # With this interval, a write is acknowledged long before it is pushed.
    a = await nodes.start("a", "--push-interval-ms", "300")
    b = await nodes.start("b", "--push-interval-ms", "300", join=a)
    assert await eventually(lambda: linked([a, b]))
    async with Client(a.grpc, timeout=30) as client, Client(b.grpc) as other, client.live("shop", "stock/") as stock:
        for count in range(1, 4):
            await other.counter("shop", "stock/milk").increment()
            await stock.sync()
            assert count == stock["stock/milk"]

        await a.kill()
        async for _ in stock.changes():
            if not stock.is_connected:
                break
        assert {"stock/milk": 3} == dict(stock)
        with pytest.raises(CallTimeout, match="has not reconnected"):
            await stock.sync(timeout=0.05)

        await other.state.delete("shop", "stock/milk")
        await other.counter("shop", "stock/tea").increment()
        await a.start()
        async for _ in stock.changes():
            if dict(stock) == {"stock/tea": 1}:
                break
        assert [{"name": "stock/tea"}] == stock.sql("SELECT name FROM entries")

        await b.kill()  # sync needs no majority
        await client.counter("shop", "stock/tea").increment()
        await stock.sync()
        assert 2 == stock["stock/tea"]


async def test_blocking_client_has_live_copies(nodes: Nodes) -> None:
    a = await nodes.start("a")

    def program() -> None:
        with sync.Client(a.grpc) as client, client.live("shop") as entries:
            client.counter("shop", "visits").increment(2)
            entries.sync()
            assert [{"value": 2}] == entries.sql("SELECT value FROM entries WHERE name = :key", key="visits")
            assert entries.is_connected
            client.close()
            assert not entries.is_connected
            tables = entries._feed.tables
        with pytest.raises(sqlite3.ProgrammingError, match="closed database"):
            tables.query("SELECT 1", (), ())
        with pytest.raises(NotConnected, match="not open"):
            entries.get("visits")

    await asyncio.to_thread(program)
