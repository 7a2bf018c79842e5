"""The gRPC server: how it waits for calls, and which services respond."""

from __future__ import annotations

import asyncio
import socket
import sys
import tempfile
import weakref
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import grpc
import grpc.aio
import psutil
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from crdtmesh.common.operating_system import TCP_NOTSENT_LOWAT
from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.pubsub import Messages
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.edge.grpc_api.server.send_queues import UNSENT_BYTES_MAX
from crdtmesh.edge.grpc_api.server.server import POLL_S, POLLS_MAX, GrpcServer, Service
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc, state_pb2, state_pb2_grpc
from tests.waits import HANG_S

ACTORS = "crdtmesh.v1.Actors"


@pytest.fixture
async def server() -> AsyncIterator[GrpcServer]:
    servicer = actors_pb2_grpc.ActorsServicer()
    service = Service(ACTORS, lambda server: actors_pb2_grpc.add_ActorsServicer_to_server(servicer, server))
    with tempfile.TemporaryDirectory(prefix="grpc") as folder:
        server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))
        await server.start(host="127.0.0.1", port=0, socket_path=Path(folder) / "n.sock")
        yield server
        await server.stop(grace_s=0)


async def test_next_call_is_awaited_once_and_not_for_each_method(server: GrpcServer) -> None:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
        request = health_pb2.HealthCheckRequest(service=ACTORS)
        answer = await health_pb2_grpc.HealthStub(channel).Check(request)

    assert health_pb2.HealthCheckResponse.SERVING == answer.status
    methods = actors_pb2.DESCRIPTOR.services_by_name["Actors"].methods
    assert len(asyncio.all_tasks()) < len(methods)


async def test_server_bypasses_the_hook_of_automatic_instrumentation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc.aio, "server", hook := Mock())
    GrpcServer([], on_rejected=lambda *_: None, access=Access("home"))
    hook.assert_not_called()


class Slow(state_pb2_grpc.StateServicer):
    """Responds once `may_answer` is set."""

    def __init__(self) -> None:
        self.is_asked, self.may_answer = asyncio.Event(), asyncio.Event()

    async def Get(  # noqa: N802 - the name is the protocol's
        self, request: state_pb2.GetStateRequest, context: Any
    ) -> state_pb2.GetStateResponse:
        del request, context
        self.is_asked.set()
        await self.may_answer.wait()
        return state_pb2.GetStateResponse(found=True)


@pytest.mark.slow
async def test_shutdown_waits_for_calls_and_not_for_streams(tmp_path: Path) -> None:
    slow, dismissed = Slow(), asyncio.Event()
    service = Service("crdtmesh.v1.State", partial(state_pb2_grpc.add_StateServicer_to_server, slow), dismissed.set)
    server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "n.sock")
    async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
        watch = health_pb2_grpc.HealthStub(channel).Watch(health_pb2.HealthCheckRequest())
        assert health_pb2.HealthCheckResponse.SERVING == (await watch.read()).status
        call = asyncio.ensure_future(state_pb2_grpc.StateStub(channel).Get(state_pb2.GetStateRequest()))
        await slow.is_asked.wait()

        stopped = asyncio.create_task(server.stop(grace_s=600))
        await dismissed.wait()
        done, _ = await asyncio.wait({stopped}, timeout=POLLS_MAX * POLL_S)
        assert not done
        slow.may_answer.set()
        assert (await call).found
        async with asyncio.timeout(60):
            await stopped


@pytest.mark.slow
async def test_a_call_that_comes_when_the_server_ends_is_answered(tmp_path: Path) -> None:
    slow = Slow()
    slow.may_answer.set()
    service = Service("crdtmesh.v1.State", partial(state_pb2_grpc.add_StateServicer_to_server, slow))
    server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "n.sock")
    async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
        await channel.channel_ready()
        calls = [state_pb2_grpc.StateStub(channel).Get(state_pb2.GetStateRequest()) for _ in range(100)]
        await asyncio.sleep(0)
        await server.stop(grace_s=600)
        assert all([(await call).found for call in calls])


@answering
class Refusing(state_pb2_grpc.StateServicer):
    """Rejects calls, and signals when the objects of a call have been freed."""

    def __init__(self) -> None:
        self.is_freed = asyncio.Event()

    async def Get(self, request: Any, context: Any) -> Any:  # noqa: N802 - the name is the protocol's
        del context
        made = {request.ByteSize()}
        weakref.finalize(made, self.is_freed.set)
        raise Failed(ErrorCode.INVALID_REQUEST, "no")

    Watch = Get


@pytest.mark.usefixtures("no_collector")
@pytest.mark.parametrize("is_stream", [False, True])
async def test_refused_request_is_freed_with_its_call(tmp_path: Path, is_stream: bool) -> None:
    refusing = Refusing()
    service = Service("crdtmesh.v1.State", partial(state_pb2_grpc.add_StateServicer_to_server, refusing))
    server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "n.sock")
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel, asyncio.timeout(HANG_S):
            stub = state_pb2_grpc.StateStub(channel)
            call = stub.Watch(state_pb2.WatchStateRequest()) if is_stream else stub.Get(state_pb2.GetStateRequest())
            assert grpc.StatusCode.INVALID_ARGUMENT == await call.code()
            await refusing.is_freed.wait()
    finally:
        await server.stop(grace_s=0)


@answering
class Consuming(actors_pb2_grpc.ActorsServicer):
    """Serves `Consume` on a fake node."""

    async def Consume(self, requests: Any, context: Any) -> None:  # noqa: N802 - the name is the protocol's
        engine, pending = Mock(), Mock(request=AsyncMock(return_value=("", b"")))
        engine.runtime.reports.remote_state_refusal.return_value = None
        await Messages(engine, pending, Access("home"), system="shop").consume(requests, context)


@pytest.mark.parametrize("is_first", [True, False])
async def test_unparsable_consume_message_is_a_client_error(tmp_path: Path, is_first: bool) -> None:
    service = Service(ACTORS, partial(actors_pb2_grpc.add_ActorsServicer_to_server, Consuming()))
    server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "n.sock")
    valid = [] if is_first else [actors_pb2.ConsumeBatch(topic="orders", name="billing").SerializeToString()]
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel, asyncio.timeout(HANG_S):
            call = channel.stream_stream(f"/{ACTORS}/Consume")()
            for message in (*valid, b"\xff"):
                await call.write(message)
            assert grpc.StatusCode.INVALID_ARGUMENT == await call.code()
            assert "Error parsing message" in await call.details()
    finally:
        await server.stop(grace_s=0)


async def test_service_that_a_reload_removed_is_not_serving(tmp_path: Path) -> None:
    changing = Mock(names=["shop.Cart", "shop.Till"])
    server = GrpcServer([], on_rejected=lambda *_: None, access=Access("home"), changing=changing)
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "n.sock")
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
            check = health_pb2_grpc.HealthStub(channel).Check
            for names in (["shop.Till"], ["shop.Cart"]):
                changing.names = names
                await server.services_changed()
                for name in ("", "shop.Cart", "shop.Till"):
                    answer = await check(health_pb2.HealthCheckRequest(service=name))
                    assert (answer.SERVING if name in ("", *names) else answer.NOT_SERVING) == answer.status
    finally:
        await server.stop(grace_s=0)


@pytest.mark.slow
async def test_only_the_name_readiness_follows_the_nodes_readiness(server: GrpcServer) -> None:
    request, statuses = health_pb2.HealthCheckRequest(service="readiness"), health_pb2.HealthCheckResponse
    async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
        health = health_pb2_grpc.HealthStub(channel)
        watch = health.Watch(request)
        assert statuses.NOT_SERVING == (await watch.read()).status

        is_ready = Mock(return_value=True)
        following = asyncio.create_task(server.follow_readiness(is_ready))
        assert statuses.SERVING == (await watch.read()).status
        await server.services_changed()
        assert statuses.SERVING == (await health.Check(request)).status

        is_ready.return_value = False
        assert statuses.NOT_SERVING == (await health.Check(request)).status
        assert statuses.SERVING == (await health.Check(health_pb2.HealthCheckRequest())).status
        following.cancel()


@pytest.mark.skipif(sys.platform != "linux", reason="other systems need not pass the option on to connections")
async def test_accepted_connection_queues_few_unsent_bytes(server: GrpcServer) -> None:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
        await channel.channel_ready()
        own = [each for each in psutil.Process().net_connections("tcp") if each.laddr.port == server.port]
        (accepted,) = [each for each in own if each.raddr]
        with socket.fromfd(accepted.fd, accepted.family, accepted.type) as connection:
            assert UNSENT_BYTES_MAX == connection.getsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT)
