"""An actor's history survives its node without gaps or duplicates, and replaying it restores the state."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.history import HistoryEvent
from crdtmesh.sdk.errors import PeerLost
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted, linked, voting

COUNT = 40


async def test_a_reader_follows_an_actor_whose_node_is_killed(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    b, c = await asyncio.gather(nodes.start("b", join=a, actors=True), nodes.start("c", join=a, actors=True))
    trio = [a, b, c]
    assert await eventually(lambda: linked(trio))
    assert await eventually(lambda: voting(trio))
    assert await eventually(lambda: hosted(trio))
    async with Client(a.grpc, timeout=30.0) as client:
        pid = await client.invoke("test", "ledger", "write", 0)
        (owner,) = [node for node in trio if node.pid == pid]
    other = next(node for node in trio if node is not owner)
    async with Client(other.grpc, timeout=30.0) as client:
        reading = asyncio.create_task(_read(client, COUNT))
        for number in range(1, COUNT):
            if number == COUNT // 2:
                await owner.kill()
            write = partial(client.invoke, "test", "ledger", "write", number, operation_id=f"write-{number}")
            try:
                await write()
            except PeerLost:  # it was sent before this node saw the link end
                assert number == COUNT // 2
                await write()
        events = await reading
        assert list(range(1, COUNT + 1)) == [event.place for event in events]
        assert list(range(COUNT)) == [event.value["number"] for event in events]
        assert [event async for event in client.history("test", "ledger", after=COUNT - 2)] == events[-2:]
        rebuild = ("actors", "rebuild", "--format", "json")
        ran = await crdtmesh(*rebuild, "test/ledger", endpoint=other.grpc)
        assert {"rebuilt": 1, "events": COUNT} == ran.json()
        assert "has no @applies" in str((await crdtmesh(*rebuild, "test/cart", endpoint=other.grpc)).error())
        assert list(range(COUNT)) == (await client.invoke("test", "ledger", "show"))
        assert [True] == await client.delete("test", "ledger")
        assert [] == [event async for event in client.history("test", "ledger")]


async def _read(client: Client, count: int) -> list[HistoryEvent]:
    events: list[HistoryEvent] = []
    async with contextlib.aclosing(client.history("test", "ledger", follow=True)) as following:
        async for event in following:
            events.append(event)
            if len(events) == count:
                break
    return events
