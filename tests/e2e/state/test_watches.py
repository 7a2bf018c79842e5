"""Watches on real nodes, through the SDK and the command line, across restarts and broken connections."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncGenerator

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.watch import MapChange, SetChange, WatchEvent
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked
from tests.e2e.watch import status

Events = AsyncGenerator[WatchEvent]


async def following(events: Events, *kinds: str) -> list[WatchEvent]:
    """Returns the next events, which must be of these kinds."""
    async with asyncio.timeout(20):
        found = [await anext(events) for _ in kinds]
    assert list(kinds) == [event.kind for event in found]
    return found


async def test_a_watch_shows_a_snapshot_and_then_changes_of_all_nodes_until_it_is_closed(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    async with Client(a.grpc) as client, Client(b.grpc) as other:
        await client.state.update("test", "stock/milk", "PNCounter", Operation("increment", (5,)))
        async with contextlib.aclosing(client.watch("test", prefix="stock/", interval_ms=0)) as events:
            snapshot, present, _ = await following(events, "snapshot", "present", "complete")
            assert ("first", "stock/milk", 5) == (snapshot.reason, present.key, present.value)

            await other.state.update("test", "stock/milk", "PNCounter", Operation("increment", (2,)))
            [changed] = await following(events, "changed")
            assert (5, 7) == (changed.old_value, changed.value)

            await other.state.update("test", "stock/list", "ORSet", Operation("add", ("milk",)))
            [changed] = await following(events, "changed")
            assert SetChange(added=("milk",)) == changed.change

            await client.state.update("test", "stock/list", "ORSet", Operation("remove", ("milk",)))
            [deleted] = await following(events, "deleted")
            assert ("stock/list", ("milk",)) == (deleted.key, deleted.old_value)

            await other.state.update("test", "stock/prices", "LWWMap", Operation("put", ("milk", 3)))
            await following(events, "changed")
            await other.state.update("test", "stock/prices", "LWWMap", Operation("put", ("milk", 4)))
            [changed] = await following(events, "changed")
            assert MapChange(changed={"milk": (3, 4)}) == changed.change

        # The token resumes the watch, and the changes made in between are coalesced into one event.
        for _ in range(3):
            await client.state.update("test", "stock/milk", "PNCounter", Operation("increment", (1,)))
        async with contextlib.aclosing(client.watch("test", prefix="stock/", token=changed.token)) as events:
            [again] = await following(events, "changed")
            assert (7, 10) == (again.old_value, again.value)

        # Another node does not know the token.
        async with contextlib.aclosing(other.watch("test", "stock/milk", token=changed.token)) as events:
            snapshot, _ = await following(events, "snapshot", "present")
            assert "other_node" == snapshot.reason


async def test_rewriting_a_linearizable_register_is_no_change(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc) as client:
        state = client.state
        await state.swap("test", "seat", "anna")
        async with contextlib.aclosing(client.watch("test", "seat", interval_ms=0)) as events:
            await following(events, "snapshot", "present", "complete")
            await state.compare_and_set("test", "seat", "anna", "anna")  # as the holder of a lock does
            await state.swap("test", "seat", "carl")
            [changed] = await following(events, "changed")

    assert ("anna", "carl") == (changed.old_value, changed.value)


async def test_watch_resumes_with_a_new_snapshot_after_a_node_restart(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc, timeout=20) as client, contextlib.aclosing(client.watch("test", "stock")) as events:
        await following(events, "snapshot", "absent", "complete")
        await a.kill()
        await a.start()
        snapshot, *_ = await following(events, "snapshot", "absent", "complete")
        assert "other_node" == snapshot.reason
        await client.state.update("test", "stock", "PNCounter", Operation("increment", (5,)))
        [changed] = await following(events, "changed")
        assert (None, 5) == (changed.old_value, changed.value)


async def test_all_client_streams_resume_after_a_graceful_node_restart(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    async with Client(a.grpc, timeout=30) as client, contextlib.AsyncExitStack() as readers:
        events = await readers.enter_async_context(contextlib.aclosing(client.watch("test", "room")))
        people = await readers.enter_async_context(
            contextlib.aclosing(client.answers("test", "room", "people", "ann", on_open="enter", on_cancel="leave"))
        )
        assert [] == await anext(people)
        await following(events, "snapshot", "present", "complete")

        await a.stop()
        await a.start()
        snapshot, *_ = await following(events, "snapshot", "present", "complete")
        assert "other_node" == snapshot.reason
        await client.invoke("test", "room", "enter", "bob")
        assert ["bob"] == await anext(people)
        await following(events, "changed")


async def test_the_command_prints_lines_of_json_and_a_watch_ends_with_its_client(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc) as client:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "crdtmesh.cli", "state", "watch", "test/stock", "--endpoint", a.grpc),
            *("--interval", "0", "--format", "json"),
            stdout=asyncio.subprocess.PIPE,
        )
        assert process.stdout is not None
        try:
            lines = [json.loads(await asyncio.wait_for(process.stdout.readline(), 20)) for _ in range(3)]
            assert ["snapshot", "absent", "complete"] == [line["event"] for line in lines]
            assert await watches_are(a, 1)
            await client.state.update("test", "stock", "PNCounter", Operation("increment", (5,)))
            line = json.loads(await asyncio.wait_for(process.stdout.readline(), 20))
            assert ("changed", "test", "stock", 5) == (line["event"], line["system"], line["key"], line["value"])
            assert line["token"] == line["cursor"]
        finally:
            process.kill()
            await process.wait()
        assert await eventually(lambda: watches_are(a, 0))


async def watches_are(node: LocalNode, count: int) -> bool:
    """Returns whether a node has this number of watches."""
    return (await status(node)).counters["watches.readers"] == count
