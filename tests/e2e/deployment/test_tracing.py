"""A call that crosses two nodes is one trace, at a collector that speaks OpenTelemetry's protocol."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import grpc.aio
import pytest
from aiohttp import web

from crdtmesh.trial.local_node import free_ports
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.payloads import encode
from tests.e2e.cli import eventually, python
from tests.e2e.conftest import Nodes, hosted, linked

trace_service = pytest.importorskip("opentelemetry.proto.collector.trace.v1.trace_service_pb2")

CLIENT = """
import asyncio, sys
from crdtmesh.observability import tracing
from crdtmesh.sdk import Client

async def main():
    async with Client(sys.argv[1]) as client:
        await client.invoke("test", "echo", "wait", 0)

stop = tracing.set_up("client")
asyncio.run(main())
stop()
"""

EMBEDDING = """
import sys, crdtmesh
from crdtmesh.observability import tracing
from tests.e2e.actors import system

stop = tracing.set_up("client")
with crdtmesh.embedded("home", data_dir=sys.argv[1], actors=system) as mesh:
    mesh.invoke("test", "echo", "wait", 0)
stop()
"""

ENDING = """
from crdtmesh.observability import logs, tracing

stop_logs, stop = logs.configure("warning"), tracing.set_up("client")
with tracing.calling("echo", "wait", None):
    pass
stop()
stop_logs()
"""


class Collector:
    """Stores the received spans by trace."""

    def __init__(self) -> None:
        self.spans: dict[bytes, list[tuple[str, bytes, bytes, str]]] = {}

    async def collect(self, request: web.Request) -> web.Response:
        sent = trace_service.ExportTraceServiceRequest.FromString(await request.read())
        for resource in sent.resource_spans:
            (instance,) = [each.value.string_value for each in resource.resource.attributes if "instance" in each.key]
            for span in (span for scope in resource.scope_spans for span in scope.spans):
                found = (instance.partition(":")[0], span.span_id, span.parent_span_id, span.name)
                self.spans.setdefault(span.trace_id, []).append(found)
        return web.Response()


@pytest.fixture
async def collector(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Collector]:
    """A collector that all processes of the test send to."""
    (port,) = free_ports(1)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{port}")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
    made, application = Collector(), web.Application()
    application.router.add_post("/v1/traces", made.collect)
    runner = web.AppRunner(application)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    yield made
    await runner.cleanup()


async def test_a_trace_goes_from_the_client_through_node_and_peer_to_the_handler(
    nodes: Nodes, collector: Collector
) -> None:
    b = await nodes.start("b", actors=True)
    a = await nodes.start("a", join=b)
    assert await eventually(lambda: linked([a, b]))
    assert await eventually(lambda: hosted([b]))
    spans = collector.spans
    assert 0 == (await python("-c", CLIENT, a.grpc)).code
    assert await eventually(lambda: asyncio.sleep(0, [4] == [*map(len, spans.values())]))
    assert ["client", "a", "b", "tests.e2e.actors"] == chain(spans.popitem()[1])

    # Also continue a trace that a client in another language started and passed in gRPC metadata.
    trace = "0af7651916cd43dd8448eb211c80319c"
    request = protocol_pb2.InvocationRequest(action_name="wait")
    request.value.type_url, request.value.value = encode(0.0)
    request.system.name, request.actor.id.name = "test", "echo"
    async with grpc.aio.insecure_channel(a.grpc) as channel:
        parent = [("traceparent", f"00-{trace}-b7ad6b7169203331-01")]
        await actors_pb2_grpc.ActorsStub(channel).Invoke(request, metadata=parent)
    assert await eventually(lambda: asyncio.sleep(0, len(spans.get(bytes.fromhex(trace), ())) == 3))
    assert ["a", "b", "tests.e2e.actors"] == chain(spans[bytes.fromhex(trace)], bytes.fromhex("b7ad6b7169203331"))


async def test_embedded_node_exports_its_spans_too(collector: Collector, tmp_path: Path) -> None:
    assert 0 == (await python("-c", EMBEDDING, str(tmp_path / "home"))).code
    assert await eventually(lambda: asyncio.sleep(0, [4] == [*map(len, collector.spans.values())]))
    assert ["client", "home", "home", "client"] == chain(collector.spans.popitem()[1])


async def test_send_and_submit_start_a_span_and_continue_a_given_trace(nodes: Nodes, collector: Collector) -> None:
    a = await nodes.start("a", actors=True)
    assert await eventually(lambda: hosted([a]))
    trace, parent = bytes(range(16)), bytes(range(8))
    given = {"traceparent": f"00-{trace.hex()}-{parent.hex()}-01"}
    assert 0 == (await python("-c", CLIENT.replace("invoke", "submit"), a.grpc)).code
    sending = CLIENT.replace("invoke", "send").replace("0)", f"0, metadata={given})")
    assert 0 == (await python("-c", sending, a.grpc)).code

    def instances() -> list[set[str]]:
        return [{instance for instance, *_ in spans} for spans in collector.spans.values()]

    assert await eventually(lambda: asyncio.sleep(0, [{"client", "a", "tests.e2e.actors"}] * 2 == instances()))
    assert "client" == chain(collector.spans[trace], parent)[0]


async def test_opentelemetry_variables_are_honoured(monkeypatch: pytest.MonkeyPatch) -> None:
    received: list[dict[str, str]] = []

    async def export(request: bytes, _: object) -> bytes:
        (sent,) = trace_service.ExportTraceServiceRequest.FromString(request).resource_spans
        received.append({each.key: each.value.string_value for each in sent.resource.attributes})
        return b""

    server = grpc.aio.server()
    handlers = {"Export": grpc.unary_unary_rpc_method_handler(export)}
    service = "opentelemetry.proto.collector.trace.v1.TraceService"
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, handlers),))
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "service.name=shop,deployment.environment.name=trial")
    await server.start()

    assert 0 == (await python("-c", ENDING)).code
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "none")
    assert 0 == (await python("-c", ENDING)).code
    await server.stop(0)

    (sent,) = received
    assert ("shop", "trial", "client") == tuple(
        sent[name] for name in ("service.name", "deployment.environment.name", "service.instance.id")
    )

    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "zipkin")
    assert "tracing.not_heeded variable=OTEL_TRACES_EXPORTER" in (await python("-c", ENDING)).err


async def test_no_process_waits_for_a_collector_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{silent.getsockname()[1]}")
        ended = await python("-c", ENDING)
    assert 0 == ended.code
    assert "tracing.not_sent" in ended.err
    assert "Failed to export" not in ended.err  # OpenTelemetry logs this when its own export gives up


def chain(spans: list[tuple[str, bytes, bytes, str]], parent: bytes = b"") -> list[str]:
    """Returns where each span was created, from the root to the innermost span."""
    by_parent = {found[2]: found for found in spans}
    places = []
    while parent in by_parent:
        place, parent, _, name = by_parent[parent]
        assert "echo/wait" == name
        places.append(place)
    return places
