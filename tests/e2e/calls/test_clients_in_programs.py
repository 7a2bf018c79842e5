"""Clients in ordinary programs: dropped without `close`, or used by a test that mocks the date."""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import AsyncIterator
from unittest import mock

import pytest
import pytest_asyncio

from crdtmesh.sdk import Client
from crdtmesh.sdk.sync import Client as BlockingClient
from crdtmesh.sdk.transport.unary import STREAMED_FROM
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually

pytestmark = [pytest.mark.e2e, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def address(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[str]:
    node = LocalNode("home", tmp_path_factory.mktemp("node"), cluster="clients", arguments=("--discovery", "none"))
    await node.start()
    yield node.grpc
    await node.stop()


@pytest.mark.usefixtures("no_collector")
@pytest.mark.parametrize("calls", [1, 3 * STREAMED_FROM])
async def test_dropped_clients_close_their_connections_with_their_last_handles(address: str, calls: int) -> None:
    clients = Client(address), BlockingClient(address)
    streams = [client._stream for client in clients]
    awaited, blocking = (client.counter("shop", "visits") for client in clients)
    del clients
    for _ in range(calls):
        assert await awaited.increment() + 1 == blocking.increment()

    del awaited, blocking

    assert await eventually(lambda: asyncio.sleep(0, all(stream._task.done() for stream in streams)))


async def test_watch_live_copy_and_lock_keep_their_clients_open(address: str) -> None:
    watch = Client(address).watch("shop", "tea")
    await anext(watch)
    async with Client(address).live("shop") as copy, Client(address).lock("shop", "door"):
        gc.collect()
        await Client(address).counter("shop", "tea").increment()
        assert 1 == await anext(event.value async for event in watch if event.kind == "changed")
        assert await eventually(lambda: asyncio.sleep(0, copy.get("tea") == 1))
    await watch.aclose()


@pytest.mark.parametrize("days", [-30, 30])
async def test_calls_succeed_while_the_date_is_mocked(address: str, days: int) -> None:
    with mock.patch("time.time", return_value=time.time() + days * 86_400):
        async with Client(address) as client:
            for count in range(1, 2 * STREAMED_FROM):
                assert count == await client.counter("shop", f"day {days}").increment()
