"""Clients that subscribe to topics, and stopping actors, across real nodes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys

import pytest

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.subscriptions import ChannelMessage
from crdtmesh.sdk.errors import CallError, UnknownAction, UnknownActor
from crdtmesh.sdk.transport.refs import ActorRef
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, Trio


async def test_client_receives_broadcasts_from_actors_on_any_node(trio: Trio) -> None:
    async with Client(trio.b.grpc) as reader, Client(trio.a.grpc) as client:
        heard: list[ChannelMessage] = []

        async def listen() -> None:
            async with contextlib.aclosing(reader.subscribe("test", "sold")) as messages:
                while True:
                    heard.append(await anext(messages))

        listener = asyncio.create_task(listen())

        async def reached() -> bool:
            await client.invoke("test", "anna", "put", "milk", parent="basket")
            await client.invoke("test", "anna", "check_out", "till")
            return bool(heard)

        assert await eventually(reached)
        first = heard[0]
        assert "milk" == first.value[0]
        assert ActorRef("test", "anna", "basket") == first.publisher
        assert 0 == first.lagged
        listener.cancel()
        with pytest.raises(asyncio.CancelledError):
            await listener


async def test_the_command_line_prints_what_is_broadcast(trio: Trio) -> None:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "crdtmesh.cli", "actors", "subscribe", "test/sold", "--count", "1", "--format", "json"),
        *("--endpoint", trio.c.grpc),
        stdout=asyncio.subprocess.PIPE,
    )
    async with Client(trio.a.grpc) as client:

        async def ended() -> bool:
            await client.invoke("test", "bert", "put", "tea", parent="basket")
            await client.invoke("test", "bert", "check_out", "till")
            return process.returncode is not None

        assert await eventually(ended, timeout_s=30.0)
    assert process.stdout is not None
    line = json.loads((await process.stdout.read()).decode())
    assert ("test/bert", 0) == (line["publisher"], line["lagged"])


async def test_invalid_topic_is_refused(trio: Trio) -> None:
    async with Client(trio.b.grpc) as client, contextlib.aclosing(client.subscribe("test", "a\nb")) as messages:
        with pytest.raises(CallError, match="printable"):
            await anext(messages)


async def test_stopped_actor_is_passivated_on_all_nodes_and_keeps_its_state(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    async with Client(a.grpc) as client:

        async def put() -> bool:
            with contextlib.suppress(CallError):
                await client.invoke("test", "cart", "put", "milk")
                return True
            return False

        assert await eventually(put)
        assert [True] == await client.stop("test", "cart")
        assert [False] == await client.stop("test", "cart")
        assert ["milk"] == (await client.invoke("test", "cart", "show"))["items"]
        with pytest.raises(UnknownActor, match="did you mean 'cart'"):
            await client.stop("test", "carts")


async def test_watch_reports_when_its_reader_joins_and_leaves(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client, Client(trio.b.grpc) as other, asyncio.timeout(30):
        watching = client.answers("test", "room", "people", "ann", on_open="enter", on_cancel="leave")
        async with contextlib.aclosing(watching) as seen:
            assert [] == await anext(seen)
            joined = other.answers("test", "room", "people", "bob", on_open="enter", on_cancel="leave")
            assert ["ann"] == await anext(joined)
            assert ["bob"] == await anext(seen)
            await joined.aclose()
            assert [] == await anext(seen)

        async def is_empty() -> bool:
            people: list[str] = await other.invoke("test", "room", "people", "carl")
            return not people

        assert await eventually(is_empty)


@pytest.mark.parametrize("node", ["a", "b"], ids=["with a host", "without a host"])
async def test_watch_does_not_stay_on_the_result_of_a_change_that_was_undone(trio, node):
    async with Client(getattr(trio, node).grpc) as client:
        results = []

        async def listen():
            async with contextlib.aclosing(client.answers("test", "room", "people", "ann")) as watching:
                while True:
                    results.append(await anext(watching))

        async def shows_only_eve():
            return results[-1:] == [["eve"]]

        listener = asyncio.create_task(listen())
        for _ in range(15):
            await client.invoke("test", "room", "enter", "eve")
            await client.invoke("test", "room", "enter", "bob")
            await client.invoke("test", "room", "leave", "bob")
            assert await eventually(shows_only_eve)
            await client.invoke("test", "room", "leave", "eve")
            await asyncio.sleep(0.1)  # longer than the watch's interval, so that the next change triggers at once
        listener.cancel()
        with pytest.raises(asyncio.CancelledError):
            await listener


@pytest.mark.parametrize("node", ["a", "b"], ids=["with a host", "without a host"])
async def test_watch_of_an_action_that_writes_the_same_value_backs_off(trio, node):
    async with Client(getattr(trio, node).grpc) as client:
        async with contextlib.aclosing(client.answers("test", "room", "stay", "fay")) as watching:
            results = [await anext(watching)]
            with contextlib.suppress(TimeoutError):
                while len(results) < 20:
                    results.append(await asyncio.wait_for(anext(watching), 0.5))
        await client.invoke("test", "room", "leave", "fay")

    assert len(results) < 20


async def test_a_watch_whose_first_action_is_unknown_does_not_begin(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        watching = client.answers("test", "room", "people", "dan", on_open="entre", on_cancel="leave")
        async with contextlib.aclosing(watching) as seen:
            with pytest.raises(UnknownAction, match="did you mean 'enter'"):
                await anext(seen)
