"""Browser clients of other origins can call a contract with an access ticket, but never the node's own routes."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import grpc
import pytest
from aiohttp import ClientSession
from google.protobuf.wrappers_pb2 import Int32Value

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.endpoints.contract_streams_helpers import PROTO

SHOP = "https://shop.example"


@dataclass(frozen=True, slots=True)
class Response:
    """What a browser gets."""

    status: int
    headers: Mapping[str, str]
    body: bytes


async def ask(node: LocalNode, method: str, path: str, headers: Mapping[str, str], body: bytes = b"") -> Response:
    """Sends one HTTP request."""
    async with (
        ClientSession(f"http://{node.http}") as session,
        session.request(method, path, data=body, headers=headers) as answer,
    ):
        return Response(answer.status, answer.headers, await answer.read())


@pytest.fixture
async def node(nodes: Nodes, tmp_path: Path) -> LocalNode:
    """A node that allows browser clients of one origin to call its contract."""
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "tour.proto").write_text(PROTO)
    settings = ("--protos", str(protos), "--system", "hello", "--origin-allow", SHOP, "--identity-dir", str(tmp_path))
    made = await nodes.start("a", *settings, "--actors", "tests.e2e.streamed:system")
    assert await eventually(lambda: hosted([made]))
    return made


async def test_browser_ticket_allows_contract_calls_and_nothing_else(node: LocalNode) -> None:
    async with Client(node.grpc) as client:
        ticket = await client.ticket("hello/Clock", call=True)

    async def call(path: str, origin: str = SHOP, **headers: str) -> Response:
        form = {"Origin": origin, "Content-Type": "application/connect+json"}
        return await ask(node, "POST", path, {**form, **headers}, b"\0\0\0\0\x012")

    shown = {"Authorization": f"Bearer {ticket}"}
    called = await call("/tour.Clock/Count", **shown)
    assert (200, SHOP) == (called.status, called.headers["Access-Control-Allow-Origin"])
    assert b"\0\0\0\0\x010\0\0\0\0\x011\x02\0\0\0\x02{}" == called.body

    assert "unauthenticated" == _code(await call("/tour.Clock/Count"))
    assert "permission_denied" == _code(await call("/tour.Counter/Count", **shown))
    assert "permission_denied" == _code(await call("/tour.Clock/Count", "https://evil.example", **shown))

    # The node's own routes are closed to other origins, whatever credentials they present.
    for method, path in (
        ("POST", "/api/v1/system"),
        ("POST", "/system/hello/actors/Clock/invoke"),
        ("GET", "/metrics"),
    ):
        refused = await ask(node, method, path, {"Origin": SHOP, **shown})
        assert (403, False) == (refused.status, "Access-Control-Allow-Origin" in refused.headers)


TICKETS_PROTO = """
syntax = "proto3";
import "google/api/annotations.proto";
import "google/protobuf/wrappers.proto";
message Entry { string ticket = 1; }
service Clock {
  rpc Count(google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value) {
    option (google.api.http) = { get: "/count/{value}" additional_bindings { post: "/count/{value}" } };
  }
  rpc Enter(Entry) returns (stream Entry) { option (google.api.http).get = "/enter"; }
  rpc Once(google.protobuf.Int32Value) returns (Entry) { option (google.api.http).get = "/once"; }
}
"""


async def test_only_a_streaming_get_takes_a_ticket_from_its_query(nodes: Nodes, tmp_path: Path) -> None:
    (tmp_path / "clock.proto").write_text(TICKETS_PROTO)
    identity = ("--identity-dir", str(tmp_path / "identity"))
    token = (await crdtmesh("tokens", "issue", "backend", "--role", "client", *identity)).out.strip()
    settings = ("--protos", str(tmp_path / "clock.proto"), "--system", "hello", "--origin-allow", SHOP, *identity)
    node = await nodes.start("a", *settings, "--actors", "tests.e2e.streamed:system")
    assert await eventually(lambda: hosted([node]))
    async with Client(node.grpc) as client:
        ticket = await client.ticket("hello/Clock", call=True)
        other = await client.ticket("hello/Counter", call=True)

    async def status(path: str, method: str = "GET", **headers: str) -> int:
        return (await ask(node, method, path, {"Origin": SHOP, **headers})).status

    assert b"0\n1\n" == (await ask(node, "GET", f"/count/2?ticket={ticket}", {"Origin": SHOP})).body
    assert 403 == await status(f"/count/2?ticket={other}")
    assert 401 == await status(f"/count/2?ticket={ticket[:-4]}")
    assert 200 == await status("/count/2", Authorization=f"Bearer {token}")
    assert 401 == await status(f"/count/2?ticket={token}")
    assert 401 == await status(f"/count/2?ticket={ticket}", Authorization="Bearer wrong")
    assert 401 == await status(f"/count/2?ticket={ticket}", "POST")
    assert 401 == await status(f"/once?ticket={ticket}")
    assert 401 == await status(f"/enter?ticket={ticket}")

    # The parser's error quotes a malformed request line.
    reader, writer = await asyncio.open_connection(*node.http.split(":"))
    writer.write(f"GET /count/2?ticket={ticket} HTTP/9\r\n\r\n".encode())
    await reader.read()
    writer.close()
    await node.stop()
    log = node.log_path.read_text()
    assert "/count/2?ticket=" in log
    assert ticket[:30] not in log


async def test_cors_preflight_names_the_allowed_origins(node: LocalNode) -> None:
    wants = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization"}
    for path in ("/tour.Clock/Count", "/wait", "/tour.Clock/Nothing"):
        may = await ask(node, "OPTIONS", path, {"Origin": SHOP, **wants})
        assert (204, SHOP) == (may.status, may.headers["Access-Control-Allow-Origin"])
        assert "POST" == may.headers["Access-Control-Allow-Methods"]
        assert "authorization" == may.headers["Access-Control-Allow-Headers"]
        assert 403 == (await ask(node, "OPTIONS", path, {"Origin": "https://evil.example", **wants})).status
    for path in ("/api/v1/system", "/metrics", "/mesh/v1/status"):
        assert (
            "Access-Control-Allow-Origin" not in (await ask(node, "OPTIONS", path, {"Origin": SHOP, **wants})).headers
        )
    # A browser client can read the error of its call.
    for method, path, status in (("POST", "/tour.Clock/Nothing", 404), ("PUT", "/tour.Clock/Count", 405)):
        refused = await ask(node, method, path, {"Origin": SHOP})
        assert (status, SHOP) == (refused.status, refused.headers["Access-Control-Allow-Origin"])


async def test_a_proxy_in_front_of_grpc_needs_a_ticket_too(node: LocalNode) -> None:
    async with Client(node.grpc) as client:
        ticket = await client.ticket("hello/Clock", call=True)
    passed_on = {"x-forwarded-for": "10.0.0.7"}

    async with grpc.aio.insecure_channel(node.grpc) as channel:
        count = channel.stream_stream("/tour.Clock/Count")
        allowed = count(
            iter([Int32Value(value=3).SerializeToString()]),
            metadata=tuple({**passed_on, "authorization": f"Bearer {ticket}"}.items()),
        )
        assert 3 == len([answer async for answer in allowed])
        # Send no message, because grpcio raises an error of its own if a message is sent after the rejection.
        refused = count(metadata=tuple(passed_on.items()))
        assert grpc.StatusCode.UNAUTHENTICATED is await refused.code()


def _code(response: Response) -> str:
    """Returns the error code at the end of a Connect stream."""
    assert (200, 2) == (response.status, response.body[0])
    return str(json.loads(response.body[5:])["error"]["code"])
