"""Shortcuts (streams whose messages bypass gRPC) between a real server and the SDK, and the fallbacks to gRPC."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import grpc
import grpc.aio
import pytest

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.calls.shortcuts import KEY_VALID_S
from crdtmesh.edge.grpc_api.server.server import GrpcServer, Service
from crdtmesh.edge.http_api.api import HttpApi
from crdtmesh.edge.http_api.server import HttpServer
from crdtmesh.sdk.errors import ConnectionLost
from crdtmesh.sdk.transport.resuming import Resumed
from crdtmesh.sdk.transport.shortcut import open_stream
from crdtmesh.sdk.transport.unary import call_error
from crdtmesh.wire.framed import SHORTCUT_METADATA
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2_grpc, shortcuts_pb2, shortcuts_pb2_grpc
from tests.unit.crdtmesh.edge.http_api.server_helpers import Api
from tests.waits import HANG_S


class Echo(actors_pb2_grpc.ActorsServicer):
    """Sends the ids of each batch back; id 0 is refused."""

    def __init__(self) -> None:
        self.by_grpc = 0
        self.serving = asyncio.Event()
        self.idle = asyncio.Event()

    async def InvokeStream(self, requests: AsyncIterator[Any], context: Any) -> None:  # noqa: N802
        self.by_grpc += SHORTCUT_METADATA not in dict(context.invocation_metadata())
        self.serving.set()
        try:
            async for batch in requests:
                if 0 in batch.id:
                    await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no zeros")
                await context.write(pb.ReplyBatch(id=batch.id))
        finally:
            self.idle.set()


class Served:
    def __init__(self, folder: Path) -> None:
        self.echo = Echo()
        self.path = folder / "n.sock"
        service = Service(
            "crdtmesh.v1.Actors", lambda server: actors_pb2_grpc.add_ActorsServicer_to_server(self.echo, server)
        )
        self.server = GrpcServer([service], on_rejected=lambda *_: None, access=Access("home"))

    async def open(self, channel: Any) -> Any:
        return await open_stream(channel, actors_pb2_grpc.ActorsStub(channel).InvokeStream, pb.ReplyBatch.FromString)


@pytest.fixture
async def served() -> AsyncIterator[Served]:
    with tempfile.TemporaryDirectory(prefix="cut") as folder:
        served = Served(Path(folder))
        await served.server.start(host="127.0.0.1", port=0, socket_path=served.path)
        yield served
        await served.server.stop(grace_s=0)


@pytest.fixture
async def channel(served: Served) -> AsyncIterator[Any]:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{served.server.port}") as channel:
        yield channel


async def _echoed(stream: Any, *ids: int) -> bool:
    await stream.write(pb.CallBatch(id=ids))
    return list(ids) == list((await stream.read()).id)


async def _happened(event: asyncio.Event) -> None:
    async with asyncio.timeout(HANG_S):
        await event.wait()


async def test_client_in_another_folder_bypasses_grpc_if_the_socket_path_is_relative() -> None:
    with tempfile.TemporaryDirectory(prefix="cut") as folder, contextlib.chdir(folder):
        served = Served(Path())
        await served.server.start(host="127.0.0.1", port=0, socket_path=served.path)
        async with grpc.aio.insecure_channel(f"127.0.0.1:{served.server.port}") as channel:
            with contextlib.chdir("/"):
                stream = await served.open(channel)
            assert await _echoed(stream, 1)
            stream.cancel()
        await served.server.stop(grace_s=0)

    assert 0 == served.echo.by_grpc


async def test_local_messages_bypass_grpc(served: Served, channel: Any) -> None:
    stream = await served.open(channel)

    assert await _echoed(stream, 1, 2)
    assert 0 == served.echo.by_grpc
    await stream.done_writing()
    assert await stream.read() is grpc.aio.EOF


async def test_a_refusal_comes_as_the_status_of_the_call(served: Served, channel: Any) -> None:
    stream = await served.open(channel)
    await stream.write(pb.CallBatch(id=[0]))

    with pytest.raises(grpc.aio.AioRpcError, match="no zeros"):
        await stream.read()


async def test_unauthorized_stream_is_refused_at_once(served: Served, channel: Any) -> None:
    def invoke(metadata: Any) -> Any:
        of_a_page = (*metadata, ("origin", "https://elsewhere.example"))
        return actors_pb2_grpc.ActorsStub(channel).InvokeStream(metadata=of_a_page)

    stream = await open_stream(channel, invoke, pb.ReplyBatch.FromString)
    with pytest.raises(grpc.aio.AioRpcError, match="token"):
        async with asyncio.timeout(KEY_VALID_S / 2):
            await stream.read()


async def test_a_cancelled_call_ends_on_both_sides(served: Served, channel: Any) -> None:
    stream = await served.open(channel)
    assert await _echoed(stream, 1)
    stream.cancel()

    with pytest.raises(asyncio.CancelledError):
        await stream.read()
    await _happened(served.echo.idle)


async def test_a_lost_connection_ends_the_call(served: Served, channel: Any) -> None:
    stream = await served.open(channel)
    assert await _echoed(stream, 1)
    stream._connection.abort()

    await _happened(served.echo.idle)


async def test_stream_uses_grpc_if_the_socket_is_unreachable(served: Served, channel: Any) -> None:
    served.path.with_name("n.sock.streams").unlink()
    stream = await served.open(channel)

    assert await _echoed(stream, 1)
    assert 1 == served.echo.by_grpc


async def test_a_key_is_good_for_one_connection_and_one_stream(served: Served, channel: Any) -> None:
    offer = await shortcuts_pb2_grpc.ShortcutsStub(channel).Open(shortcuts_pb2.OpenShortcutRequest())

    writers = []

    async def shown(key: str) -> bytes:
        reader, writer = await asyncio.open_unix_connection(offer.path)
        writers.append(writer)
        writer.write(len(key).to_bytes(4, "big") + key.encode())
        async with asyncio.timeout(HANG_S):
            return await reader.read(4)

    assert b"" == await shown("0" * 32)
    assert bytes(4) == await shown(offer.key)
    assert b"" == await shown(offer.key)

    invoke, metadata = actors_pb2_grpc.ActorsStub(channel).InvokeStream, ((SHORTCUT_METADATA, offer.key),)
    first = invoke(metadata=metadata)
    await _happened(served.echo.serving)
    with pytest.raises(grpc.aio.AioRpcError, match="another one"):
        await invoke(metadata=metadata).read()
    first.cancel()
    for writer in writers:
        writer.close()


async def test_stream_is_opened_again_if_its_key_has_expired(channel: Any) -> None:
    async def open_call(failure: Any) -> Any:
        invoke = actors_pb2_grpc.ActorsStub(channel).InvokeStream
        return invoke([pb.CallBatch(id=[1])]) if failure else invoke(metadata=((SHORTCUT_METADATA, "expired"),))

    with contextlib.closing(Resumed(open_call, "stream")) as replies:
        assert [1] == (await anext(replies)).id


@pytest.mark.parametrize(
    "method", [each.name for each in pb.DESCRIPTOR.services_by_name["Actors"].methods if each.client_streaming]
)
async def test_expired_key_ends_a_client_stream_as_a_lost_connection(served: Served, channel: Any, method: str) -> None:
    def call_late(metadata: Any) -> Any:
        served.server._shortcuts.forget(dict(metadata)[SHORTCUT_METADATA])
        return getattr(actors_pb2_grpc.ActorsStub(channel), method)(metadata=metadata)

    stream = await open_stream(channel, call_late, bytes)
    with pytest.raises(grpc.aio.AioRpcError, match="another one") as raised:
        await stream.read()
    assert isinstance(call_error(raised.value), ConnectionLost)


async def test_node_falls_back_to_grpc_if_it_cannot_create_the_socket() -> None:
    with tempfile.TemporaryDirectory(prefix="cut") as folder:
        served = Served(Path(folder))
        served.path = Path(folder) / ("n" * (105 - len(folder)))
        await served.server.start(host="127.0.0.1", port=0, socket_path=served.path)
        async with grpc.aio.insecure_channel(f"127.0.0.1:{served.server.port}") as channel:
            assert await _echoed(await served.open(channel), 1)
        await served.server.stop(grace_s=0)

    assert 1 == served.echo.by_grpc


async def test_undeletable_sockets_do_not_delay_shutdown() -> None:
    with tempfile.TemporaryDirectory(prefix="cut") as folder:
        served = Served(Path(folder))
        http_path = Path(folder) / "h.sock"
        http = HttpServer(cast("HttpApi", Api()), on_rejected=lambda *_: None)
        await served.server.start(host="127.0.0.1", port=0, socket_path=served.path)
        await http.start(host="127.0.0.1", port=0, socket_path=http_path)
        for path in (served.path, served.path.with_name("n.sock.streams"), http_path):
            path.unlink()
            path.mkdir()  # binding fails, as it would on a disk that has become read-only

        await http.stop()
        await served.server.stop(grace_s=0)
