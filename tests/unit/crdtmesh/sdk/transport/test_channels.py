"""A channel finds its node by the system's resolver, and sends heartbeats."""

import asyncio
import socket
import threading
from unittest.mock import Mock

import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from crdtmesh.sdk.transport import heartbeats
from crdtmesh.sdk.transport.connect_failures import UnresolvedName
from crdtmesh.sdk.transport.connection import close_channel, open_channel
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2_grpc
from tests.unit.crdtmesh.sdk.transport.fake_servers import CurrentActors


class StuckHealth(health_pb2_grpc.HealthServicer):
    """Receives checks, whose responses never arrive."""

    def __init__(self):
        self.checks = asyncio.Queue()
        self.port = 0

    async def Check(self, request, context) -> health_pb2.HealthCheckResponse:  # noqa: N802
        self.checks.put_nowait(request)
        return await asyncio.Future()


@pytest.fixture
async def node():
    health, server = StuckHealth(), grpc.aio.server()
    health_pb2_grpc.add_HealthServicer_to_server(health, server)
    actors_pb2_grpc.add_ActorsServicer_to_server(CurrentActors(), server)
    health.port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    yield health
    await server.stop(None)


async def test_name_is_resolved_for_each_channel_and_all_its_addresses_are_tried(node, monkeypatch):
    found = [socket.getaddrinfo(host, None)[0] for host in ("::1", "127.0.0.1")]
    unknown = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    monkeypatch.setattr(socket, "getaddrinfo", Mock(side_effect=[found, unknown]))

    await close_channel(await open_channel(f"office.local:{node.port}", timeout_s=30))
    with pytest.raises(UnresolvedName, match=r"office\.local can't be resolved: Name or service not known"):
        await open_channel(f"office.local:{node.port}", timeout_s=30)


async def test_lookup_that_outlasts_an_attempt_serves_the_next(node, monkeypatch):
    found, may_respond = socket.getaddrinfo("127.0.0.1", None), threading.Event()
    resolver = Mock(side_effect=lambda *_, **__: may_respond.wait(30) and found)
    monkeypatch.setattr(socket, "getaddrinfo", resolver)
    with pytest.raises(UnresolvedName, match="no response"):
        await open_channel(f"office.local:{node.port}", timeout_s=0.01)

    asyncio.get_running_loop().call_soon(may_respond.set)
    await close_channel(await open_channel(f"office.local:{node.port}", timeout_s=30))

    assert 1 == resolver.call_count


async def test_heartbeats_continue_without_responses_and_end_with_the_channel(node, monkeypatch, caplog):
    monkeypatch.setattr(heartbeats, "INTERVAL_S", 0.005)
    channel = await open_channel(f"127.0.0.1:{node.port}", timeout_s=30)
    for _ in range(3):
        await asyncio.wait_for(node.checks.get(), 30)

    await close_channel(channel)
    monkeypatch.setattr(heartbeats, "start_heartbeats", Mock())
    await asyncio.sleep(2 * heartbeats.INTERVAL_S)

    heartbeats.start_heartbeats.assert_not_called()
    assert "" == caplog.text
