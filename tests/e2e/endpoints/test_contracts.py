"""Actors on a real node, called through the user's own `.proto` services as in Spawn's tutorials."""

from __future__ import annotations

import asyncio
import gzip
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.gen.spawn.actors.healthcheck_pb2_grpc import HealthCheckActorStub
from tests.conformance.dialects import NODE, ActorSpec
from tests.conformance.function import Answer, UserFunction
from tests.conformance.suite import payload_of
from tests.conformance.wire import Request, get, post, send
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes
from tests.e2e.machine import Machine

PROTO = """
syntax = "proto3";
package tour;
import "google/api/annotations.proto";
import "google/api/httpbody.proto";
import "spawn/actors/extensions.proto";

message Greeting { string name = 1 [(spawn.actors.actor_id) = true]; int32 times = 2; }

service Greeter {
  rpc Hello(Greeting) returns (Greeting) {
    option (google.api.http) = { get: "/v1/hello/{name}" additional_bindings { delete: "/v1/hello/{name}" } };
  }
  rpc Page(Greeting) returns (google.api.HttpBody) { option (google.api.http) = { get: "/v1/pages/{name}" }; }
  rpc Keep(google.api.HttpBody) returns (google.api.HttpBody) {
    option (google.api.http) = { post: "/v1/files" body: "*" };
  }
}
service Guest {
  rpc Wave(Greeting) returns (Greeting) { option (google.api.http) = { get: "/v1/guests/{name}/wave" }; }
  rpc Hello(Greeting) returns (Greeting) { option (google.api.http) = { post: "/v1/guests" body: "*" }; }
}
service Nobody {
  rpc Hello(Greeting) returns (Greeting) { option (google.api.http) = { get: "/v1/nobody" }; }
}
"""

ANN = b"\x0a\x03Ann"  # Greeting(name="Ann")
SILENT = b"\x0a\x06silent"
JAVAS_NOTHING = ("type.googleapis.com/eigr.functions.protocol.Noop", b"")
GREETER = ServerReflectionRequest(file_containing_symbol="tour.Greeter")


async def test_methods_of_users_files_call_their_actors(nodes: Nodes, tmp_path: Path) -> None:
    called: list[tuple[str, str]] = []

    async def echo(request: Request) -> Answer:
        invocation = NODE.schema.ActorInvocation.FromString(request.body)
        called.append((invocation.actor.name, invocation.actor.parent))
        payload = payload_of(invocation)
        return NODE.answer(
            invocation, JAVAS_NOTHING if payload == ("type.googleapis.com/tour.Greeting", SILENT) else payload
        )

    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "greeter.proto").write_text(PROTO)
    function = UserFunction(echo)
    await function.start()
    try:
        flags = ("--protos", str(protos), "--system", "hello", "--user-function-port", str(function.port))
        node = await nodes.start("a", *flags)
        greeter = ActorSpec(name="Greeter", actions=["Hello"])
        guest = ActorSpec(name="Guest", actions=["Hello"], kind="UNNAMED")
        registration = NODE.registration("hello", greeter, guest)
        assert 200 == (await send(node.http, post("/api/v1/system", registration, dict(NODE.headers)))).status

        async def ask(request: bytes) -> tuple[int, Any]:
            response = await send(node.http, request)
            return response.status, json.loads(response.body)

        assert (200, {"name": "Ann", "times": 2}) == await ask(get("/v1/hello/Ann?times=2", host="localhost"))
        host = {"Host": "localhost"}
        assert (200, {"name": "Bob"}) == await ask(post("/v1/guests", b'{"name": "Bob"}', host))
        assert [("Greeter", ""), ("Bob", "Guest")] == called

        refused = await send(node.http, get("/v1/nobody"))
        assert (404, 5) == (refused.status, json.loads(refused.body)["code"])
        assert "not_applied" == refused.headers["crdtmesh-outcome"]
        status, error = await ask(get("/v1/guests/Bob/wave"))  # no such action: UNIMPLEMENTED, as over gRPC
        assert (501, 12) == (status, error["code"])
        status, error = await ask(get("/v1/hello/Ann?times=often"))
        assert (400, 3) == (status, error["code"])
        status, error = await ask(post("/v1/guests", b'{"name": "\\ud800"}', host))
        assert (400, 3) == (status, error["code"])
        status, error = await ask(post("/v1/guests", b"{}", host))
        assert (400, "name is empty; it names the instance of Guest to call") == (status, error["message"])
        status, error = await ask(post("/v1/guests", gzip.compress(b"{}"), {**host, "Content-Encoding": "gzip"}))
        assert (415, True) == (status, "identity" in error["message"])
        from_a_page = post("/v1/guests", b"{}", {**host, "Sec-Fetch-Site": "cross-site"})
        status, error = await ask(from_a_page)
        assert (403, 7) == (status, error["code"])
        status, error = await ask(get("/v1/hello/Ann", host="elsewhere.example"))
        assert (403, 7) == (status, error["code"])
        assert 2 == len(called)
        for verb in ("GET", "DELETE"):
            line = f"{verb} /v1/hello/A%2Fnn HTTP/1.1\r\nHost: localhost\r\n\r\n"
            assert (200, {"name": "A/nn"}) == await ask(line.encode())
        del called[2:]

        async with grpc.aio.insecure_channel(node.grpc) as channel:
            assert ANN == await channel.unary_unary("/tour.Greeter/Hello")(ANN)
            assert ANN == await channel.unary_unary("/tour.Guest/Hello")(ANN)
            assert b"" == await channel.unary_unary("/tour.Greeter/Hello")(SILENT)
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await channel.unary_unary("/tour.Nobody/Hello")(ANN)
            assert grpc.StatusCode.NOT_FOUND is raised.value.code()
            described = await anext(aiter(ServerReflectionStub(channel).ServerReflectionInfo(iter([GREETER]))))
            assert described.file_descriptor_response.file_descriptor_proto
        assert [("Greeter", ""), ("Ann", "Guest")] == called[2:4]
    finally:
        await function.stop()


async def _echo(request: Request) -> Answer:
    invocation = NODE.schema.ActorInvocation.FromString(request.body)
    payload = payload_of(invocation)
    if invocation.action_name == "Page":
        payload = ("type.googleapis.com/google.api.HttpBody", b"\x0a\x09text/html\x12\x09<p>hi</p>")
    return NODE.answer(invocation, payload)


@pytest.fixture
async def greeter(nodes: Nodes, tmp_path: Path) -> AsyncIterator[LocalNode]:
    """A node with the contract, and a user function that echoes its input."""
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "greeter.proto").write_text(PROTO)
    function = UserFunction(_echo)
    await function.start()
    flags = ("--protos", str(protos), "--system", "hello", "--user-function-port", str(function.port))
    node = await nodes.start("a", *flags)
    spec = ActorSpec(name="Greeter", actions=["Hello", "Page", "Keep"])
    registered = await send(node.http, post("/api/v1/system", NODE.registration("hello", spec), dict(NODE.headers)))
    assert 200 == registered.status
    yield node
    await function.stop()


async def test_the_grpc_port_answers_plain_http_too(greeter: LocalNode) -> None:
    response = await send(greeter.grpc, get("/v1/hello/Ann?times=2"))
    assert (200, {"name": "Ann", "times": 2}) == (response.status, json.loads(response.body))
    assert 200 == (await send(greeter.grpc, get("/health"))).status

    async with grpc.aio.insecure_channel(greeter.grpc) as channel:
        large = b"\x0a\xc0\x84\x3d" + b"a" * 1_000_000
        assert large == await channel.unary_unary("/tour.Greeter/Hello")(large)
        health = HealthCheckActorStub(channel)
        assert "OK" == (await health.Liveness(Empty())).status.status
        assert "OK" == (await health.Readiness(Empty())).status.status


async def test_a_body_of_any_kind_passes_as_it_is(greeter: LocalNode) -> None:
    page = await send(greeter.http, get("/v1/pages/Ann"))
    assert (200, "text/html", b"<p>hi</p>") == (page.status, page.headers["content-type"], page.body)
    assert page.headers["content-security-policy"].startswith("sandbox")

    kept = await send(greeter.http, post("/v1/files", b"\x89PNG", {"Host": "localhost", "Content-Type": "image/png"}))
    assert (200, "image/png", b"\x89PNG") == (kept.status, kept.headers["content-type"], kept.body)


async def test_json_of_other_callers_becomes_the_message_of_the_contract(greeter: LocalNode) -> None:
    done = await crdtmesh("invoke", "hello/Greeter", "Hello", '{"name": "Ann", "times": 2}', endpoint=greeter.grpc)
    assert {"@type": "type.googleapis.com/tour.Greeting", "name": "Ann", "times": 2} == done.json()

    failed = await crdtmesh(
        *("invoke", "hello/Greeter", "Hello", '{"times": "often"}', "--format", "json"), endpoint=greeter.grpc
    )
    assert "not_applied" == failed.error()["outcome"]
    assert "tour.Greeting expected" in failed.error()["error"]


async def test_contract_in_the_manual_is_served_as_written(tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs" / "guides/contracts.md").read_text()
    files = re.findall(r"`([\w/.]+)`:\n\n```\w+\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)[:2]
    up = next(line for line in page.splitlines() if line.startswith("crdtmesh up"))
    here = Machine.make(tmp_path / "till", cluster=tmp_path.name)
    (here.folder / "protos").mkdir()
    for name, text in files:
        (here.folder / name).write_text(text)
    running = await here.start(up)
    try:
        assert running.stdout is not None
        assert b"is ready" in await asyncio.wait_for(running.stdout.readline(), 30)
        address = f"127.0.0.1:{here.environment['CRDTMESH_HTTP_PORT']}"
        answer = await send(address, post("/stock/take", b"5", {"Host": "localhost"}))
        assert (200, b"-5") == (answer.status, answer.body)
    finally:
        running.terminate()
        await asyncio.wait_for(running.communicate(), 20)
