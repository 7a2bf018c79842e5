"""A connection that breaks during a write is a lost connection, on each stream of the SDK.

gRPC's asyncio client then replaces the call's status with INTERNAL: https://github.com/grpc/grpc/issues/36066.
"""

import asyncio
import contextlib
import itertools
import socket

import grpc.aio
import pytest

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import ConnectionLost
from crdtmesh.sdk.transport.unary import STREAMED_FROM
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, shortcuts_pb2, shortcuts_pb2_grpc
from tests.waits import HANG_S

CUTS = 8  # gRPC replaces the status after only about half of them


class Proxy:
    """Forwards connections to a node, and can cut them just before the client's next write."""

    def __init__(self, node):
        self.path = node.address.removeprefix("unix:")
        self.address = f"{node.address}.proxy"
        self.sockets = []
        self.is_armed = False

    async def forward(self, reader, writer):
        self.sockets.append(writer.get_extra_info("socket"))
        node_reader, node_writer = await asyncio.open_unix_connection(self.path)
        await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))

    def before_write(self):
        while self.is_armed and self.sockets:
            with contextlib.suppress(OSError):  # an earlier client has closed it
                self.sockets.pop().shutdown(socket.SHUT_RDWR)
        self.is_armed = False


async def copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)


class Multiplex(shortcuts_pb2_grpc.MultiplexServicer):
    async def Unary(self, requests, context):  # noqa: N802
        await context.write(shortcuts_pb2.UnaryAnswers(takes_columns=True))
        async for calls in requests:
            await context.write(shortcuts_pb2.UnaryAnswers(id=calls.id, response=[b""] * len(calls.id)))


def count_up(numbers):
    """Returns a `Consume` method that delivers one message on each stream: the next number."""

    async def consume(requests, context):
        message = actors_pb2.KeptMessage(id=1)
        message.value.type_url, message.value.value = payloads.encode(next(numbers))
        await anext(requests)
        await context.write(message)
        async for _ in requests:
            pass

    return consume


@pytest.fixture
async def proxy(node, monkeypatch):
    made, write = Proxy(node), grpc.aio._call.StreamStreamCall.write

    async def write_after_cut(call, message):
        made.before_write()
        await write(call, message)

    monkeypatch.setattr(grpc.aio._call.StreamStreamCall, "write", write_after_cut)
    await node.stop()
    node.Consume = count_up(itertools.count(1))
    node.services.append((shortcuts_pb2_grpc.add_MultiplexServicer_to_server, Multiplex()))
    await node.start()
    with contextlib.closing(await asyncio.start_unix_server(made.forward, f"{made.path}.proxy")):
        yield made


@pytest.mark.slow
async def test_subscription_resumes(proxy):
    for _ in range(CUTS):
        async with (
            asyncio.timeout(HANG_S),
            Client(proxy.address) as client,
            contextlib.aclosing(client.subscribe("shops", "orders", name="billing")) as messages,
        ):
            first = await anext(messages)
            proxy.is_armed = True
            await first.accept()
            assert first.value < (await anext(messages)).value


async def test_subscription_that_can_never_be_sent_is_refused(proxy):
    async with asyncio.timeout(HANG_S), Client(proxy.address) as client:
        with pytest.raises(payloads.PayloadError, match="exceeds"):
            await anext(client.subscribe("shops", "orders", name="x" * (17 << 20)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "call",
    [lambda client: client.publish("shops", "sold", 1), lambda client: client.invoke("shops", "list", "add")],
    ids=["multiplexed", "invocation"],
)
async def test_call_raises_connection_lost(proxy, call):
    for _ in range(CUTS):
        async with asyncio.timeout(HANG_S), Client(proxy.address) as client:
            for _ in range(STREAMED_FROM):
                await client.publish("shops", "sold", 0)
            proxy.is_armed = True
            with pytest.raises(ConnectionLost) as lost:
                await call(client)
        assert "unknown" == lost.value.outcome
