"""A contract's response stream with many open pages, and its shutdown."""

import asyncio

import pytest
from aiohttp import ClientSession, ClientTimeout, TCPConnector

from crdtmesh.edge.http_api.stream_slots import STREAMS_MAX
from crdtmesh.observability import descriptors
from crdtmesh.sdk import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted

PROTO = """
syntax = "proto3";
import "google/api/annotations.proto";
import "google/protobuf/empty.proto";
import "google/protobuf/wrappers.proto";

service Board {
  rpc Follow(google.protobuf.Empty) returns (stream google.protobuf.Int32Value) {
    option (google.api.http) = { get: "/v1/milk" };
  }
}
"""
ACTOR = """
from collections.abc import AsyncIterator

from crdtmesh.sdk import Context, System, action
from google.protobuf.empty_pb2 import Empty

system = System("shop")

@system.actor("Board", concurrent=True)
class Board:
    @action
    async def Follow(self, ctx: Context[None], _: Empty) -> AsyncIterator[object]:
        async for event in ctx.client.watch("shop", "milk"):
            if event.key:
                yield event.value or 0
"""
MARKS_EXIT = """
import atexit, pathlib
atexit.register(pathlib.Path(__file__).with_name("exited").touch)
"""


async def next_event(page) -> bytes:
    while (event := await page.content.readuntil(b"\n\n")).startswith(b"event: heartbeat"):
        pass
    return event.partition(b"\n")[0]


async def start_board(nodes: Nodes, tmp_path, monkeypatch, *, is_concurrent):
    descriptors.raise_limit()
    (tmp_path / "protos").mkdir()
    (tmp_path / "protos/board.proto").write_text(PROTO)
    actor = ACTOR.replace("concurrent=True", f"concurrent={is_concurrent}")
    (tmp_path / "board.py").write_text(actor + MARKS_EXIT)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    flags = ("--protos", str(tmp_path / "protos"), "--system", "shop", "--actors", "board:system")
    node = await nodes.start("a", *flags, "--drain-timeout-s", "60")  # so that waiting for a stream fails the test
    assert await eventually(lambda: hosted([node]))
    return node


@pytest.mark.parametrize(("is_concurrent", "count"), [(False, 1_000), (True, 100)])
async def test_all_pages_follow_the_value_and_end_at_sigterm(nodes: Nodes, tmp_path, monkeypatch, is_concurrent, count):
    node = await start_board(nodes, tmp_path, monkeypatch, is_concurrent=is_concurrent)
    browser = ClientSession(connector=TCPConnector(limit=0), timeout=ClientTimeout(100))
    async with Client(node.grpc) as client, browser:
        milk = client.counter("shop", "milk")
        await milk.increment(5)
        url, headers = f"http://{node.http}/v1/milk", {"Accept": "text/event-stream"}
        pages = await asyncio.gather(*[browser.get(url, headers=headers) for _ in range(count)])
        assert {b"data: 5"} == {await next_event(page) for page in pages}
        await milk.increment(1)
        assert {b"data: 6"} == {await next_event(page) for page in pages}
        (tmp_path / "exited").unlink(missing_ok=True)
        *ends, code = await asyncio.gather(*map(next_event, pages), node.stop())
    assert {b"event: error"} == set(ends)
    assert 0 == code
    assert (tmp_path / "exited").exists()


async def test_streams_beyond_the_limit_get_429_and_the_health_check_passes(nodes: Nodes, tmp_path, monkeypatch):
    node = await start_board(nodes, tmp_path, monkeypatch, is_concurrent=True)
    browser = ClientSession(f"http://{node.http}", connector=TCPConnector(limit=0), timeout=ClientTimeout(100))
    async with Client(node.grpc) as client, browser:

        async def has_free_slot() -> bool:
            return not any("HTTP streams" in warning for warning in (await client.status()).warnings)

        await client.counter("shop", "milk").increment(5)
        pages = await asyncio.gather(*[browser.get("/v1/milk") for _ in range(STREAMS_MAX)])
        assert {200} == {page.status for page in pages}
        for header in b"", b"TE: trailers\r\n":  # aiohttp parses the second request
            reader, writer = await asyncio.open_connection(*node.http.split(":"))
            writer.write(b"GET /v1/milk HTTP/1.1\r\nHost: localhost\r\n%b\r\n" % header)
            until_closed = await asyncio.wait_for(reader.read(), 60)
            writer.close()
            assert until_closed.startswith(b"HTTP/1.1 429")
        assert 200 == (await browser.get("/health/live")).status
        assert not await has_free_slot()

        for page in pages:
            page.close()
        assert await eventually(has_free_slot)
