"""A minimal fake node: a real gRPC server on a Unix socket, whose streams the test reads and writes."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest

from crdtmesh.version import __version__
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from tests.waits import HANG_S


class Stream:
    """The node's side of one open stream, which records incoming messages and can send responses.

    Attributes:
        lets_go: whether a host that wants to stop is told immediately that it will get no more turns.
    """

    def __init__(self, context: Any) -> None:
        self._context = context
        self.received: asyncio.Queue[Any] = asyncio.Queue()
        self._closing = asyncio.Event()
        self.lets_go = True

    async def serve(self, requests: AsyncIterator[Any]) -> None:
        reader = asyncio.create_task(self._read(requests))
        closing = asyncio.create_task(self._closing.wait())
        try:
            await asyncio.wait([reader, closing], return_when=asyncio.FIRST_COMPLETED)
        finally:
            reader.cancel()
            closing.cancel()
            await asyncio.gather(reader, closing, return_exceptions=True)

    async def _read(self, requests: AsyncIterator[Any]) -> None:
        async for message in requests:
            self.received.put_nowait(message)
            if isinstance(message, pb.HostBatch) and message.leaving and self.lets_go:
                await self.send(pb.TurnBatch(left=True))
        self.received.put_nowait(None)

    async def next(self) -> Any:
        """Returns the peer's next message, or None if it has half-closed the stream."""
        async with asyncio.timeout(HANG_S):
            return await self.received.get()

    async def send(self, message: Any) -> None:
        await self._context.write(message)

    def close(self) -> None:
        self._closing.set()


class Node(actors_pb2_grpc.ActorHostServicer, actors_pb2_grpc.ActorsServicer):
    """The fake node that a host or a client connects to."""

    def __init__(self, path: Path) -> None:
        self.address = f"unix:{path}"
        self.refusal = ""
        self.refusal_code = "mailbox_full"
        self.is_silent = False
        self.was_silent = asyncio.Event()
        self.unary: list[Any] = []
        self.answers: list[Any] = []
        self._streams: asyncio.Queue[Stream] = asyncio.Queue()
        self._server: Any = None
        self.services: list[tuple[Any, Any]] = []

    async def Probe(self, request: Any, context: Any) -> Any:  # noqa: N802 - gRPC's name
        return pb.ProbeResponse(version=__version__)

    async def start(self) -> None:
        self._server = grpc.aio.server()
        actors_pb2_grpc.add_ActorHostServicer_to_server(self, self._server)
        actors_pb2_grpc.add_ActorsServicer_to_server(self, self._server)
        for add, servicer in self.services:
            add(servicer, self._server)
        self._server.add_insecure_port(self.address)
        await self._server.start()

    async def stop(self) -> None:
        if self._server is not None:
            server, self._server = self._server, None
            await server.stop(grace=None)

    async def stream(self) -> Stream:
        """The next stream that was opened."""
        async with asyncio.timeout(HANG_S):
            return await self._streams.get()

    async def Connect(self, requests: AsyncIterator[Any], context: Any) -> None:  # noqa: N802
        stream = Stream(context)
        self._streams.put_nowait(stream)
        await stream.serve(requests)

    async def InvokeStream(self, requests: AsyncIterator[Any], context: Any) -> None:  # noqa: N802
        await self.Connect(requests, context)

    async def Invoke(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.unary.append(request)
        if self.is_silent:
            self.was_silent.set()
            await asyncio.Event().wait()
        if self.refusal:
            context.set_trailing_metadata((("crdtmesh-error", self.refusal_code), ("crdtmesh-outcome", "not_applied")))
        return protocol_pb2.InvocationResponse(status=self._status())

    async def Publish(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.unary.append(request)
        return pb.PublishResponse()

    async def Spawn(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.unary.append(request)
        return protocol_pb2.SpawnResponse(status=self._status())

    async def Watch(self, request: Any, context: Any) -> None:  # noqa: N802
        self.unary.append(request)
        for answer in self.answers:
            response = protocol_pb2.InvocationResponse()
            response.value.type_url, response.value.value = payloads.encode(answer)
            await context.write(response)
        await context.abort(
            grpc.StatusCode.UNAVAILABLE,
            "no host",
            trailing_metadata=(("crdtmesh-error", "no_host"), ("crdtmesh-outcome", "not_applied")),
        )

    async def Delete(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.unary.append(request)
        return pb.DeleteActorsResponse(found=[actor.name != "nobody" for actor in request.actors])

    def _status(self) -> protocol_pb2.RequestStatus:
        if self.refusal:
            return protocol_pb2.RequestStatus(status=protocol_pb2.ERROR, message=self.refusal)
        return protocol_pb2.RequestStatus(status=protocol_pb2.OK, message="Accepted")

    async def accept_host(self) -> tuple[Stream, Any]:
        """Accepts a host's registration, and returns its stream and the registration."""
        stream = await self.stream()
        first = await stream.next()
        await stream.send(pb.TurnBatch(registered=protocol_pb2.RegistrationResponse(status=self._status())))
        return stream, first.register


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    # Use a short path, because a socket path is limited to 107 bytes and pytest's folders come close to that.
    with tempfile.TemporaryDirectory(prefix="sdk") as folder:
        served = Node(Path(folder) / "n.sock")
        await served.start()
        yield served
        await served.stop()


@pytest.fixture
async def second_node() -> AsyncIterator[Node]:
    with tempfile.TemporaryDirectory(prefix="sdk") as folder:
        served = Node(Path(folder) / "n.sock")
        await served.start()
        yield served
        await served.stop()
