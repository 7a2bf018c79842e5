"""Opens streams to a node; on the node's own machine their messages go past gRPC.

That is eight times cheaper at each end; `proto/crdtmesh/v1/shortcuts.proto` says how it goes. A node that is elsewhere,
or knows no shortcuts, gets an ordinary stream.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

import grpc.aio

from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.wire.framed import SHORTCUT_METADATA, FramedConnection
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2, shortcuts_pb2_grpc

_TIMEOUT_S: Final = 2.0


async def open_stream(channel: Any, method: Callable[..., Any], parse: Callable[[bytes], Any]) -> Any:
    """Calls a method with streams both ways; the call has `read`, `write`, `done_writing` and `cancel`, as gRPC's.

    Args:
        channel: connected.
        method: of a stub on this channel.
        parse: reads one of its answers.
    """
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            found = await _connect(channel)
    except TimeoutError:
        found = None
    if found is None:
        return method()
    key, connection = found
    return ShortCall(method(metadata=((SHORTCUT_METADATA, key),)), connection, parse)


async def each(call: Any, take: Callable[[Any], Awaitable[None] | None]) -> None:
    """Hands on each answer of a call from `open_stream` until it ends; a result of `take` is awaited in between.

    Raises:
        grpc.RpcError: the call failed.
    """
    with kept_cancellation():
        if isinstance(call, ShortCall):
            await call.each(take)
            return
        while (answer := await call.read()) is not grpc.aio.EOF:
            if (pause := take(answer)) is not None:
                await pause


def is_ended(call: Any) -> bool:
    """Whether it is known that a call from `open_stream` takes no more messages. Its status may come a little later."""
    return isinstance(call, ShortCall) and call.is_ended


async def _connect(channel: Any) -> tuple[str, FramedConnection] | None:
    try:
        with kept_cancellation():
            offer = await shortcuts_pb2_grpc.ShortcutsStub(channel).Open(shortcuts_pb2.OpenShortcutRequest())
    except grpc.aio.AioRpcError:
        return None
    if not offer.path:
        return None
    connection: FramedConnection
    try:
        _, connection = await asyncio.get_running_loop().create_unix_connection(FramedConnection, offer.path)
    except OSError:
        return None  # another machine's path, or another container's
    try:
        await connection.write(offer.key.encode())
        if await connection.read() is not None:
            return offer.key, connection
    except BaseException:
        connection.abort()
        raise
    connection.abort()  # another node's socket under the same path
    return None


class ShortCall:
    """A gRPC call whose messages go by a connection of their own."""

    def __init__(self, call: Any, connection: FramedConnection, parse: Callable[[bytes], Any]) -> None:
        self._call = call
        self._connection = connection
        self._parse = parse

    async def read(self) -> Any:
        """The next answer; at the end gRPC's EOF, or the error that ended the call."""
        message = await self._connection.read()
        if message is None:
            self._connection.close()
            return await self._call.read()  # how the call ended
        return self._parse(message)

    async def each(self, take: Callable[[Any], Awaitable[None] | None]) -> None:
        """See `each`."""
        parse = self._parse
        await self._connection.each(lambda data: take(parse(data)))
        self._connection.close()
        await self._call.read()  # how the call ended

    @property
    def has_room(self) -> bool:
        """Whether a message can be sent without waiting."""
        return self._connection.has_room

    @property
    def is_ended(self) -> bool:
        """Whether the node takes no more messages."""
        return self._connection.is_ended

    def send(self, message: Any) -> None:
        """Sends a message."""
        self._connection.send(message.SerializeToString())

    async def write(self, message: Any) -> None:
        """Sends a message, and waits while the node takes none."""
        await self._connection.write(message.SerializeToString())

    async def done_writing(self) -> None:
        """Says that nothing more will be sent."""
        self._connection.end()

    def cancel(self) -> None:
        """Ends the call at once."""
        self._connection.abort()
        self._call.cancel()
