"""Opens streams to a node. On the node's own machine, their messages bypass gRPC through a Unix socket.

A message on this shortcut costs each end about 15 µs instead of 150; `proto/crdtmesh/v1/shortcuts.proto` describes the
protocol. A remote node, or a node that offers no shortcuts, gets an ordinary gRPC stream.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any, Final

import grpc.aio

from crdtmesh.common.operating_system import IS_WINDOWS
from crdtmesh.sdk.transport.cancellation import preserved_cancellation
from crdtmesh.wire.framed import SHORTCUT_METADATA, FramedConnection
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2, shortcuts_pb2_grpc

_TIMEOUT_S: Final = 2.0


async def open_stream(channel: Any, method: Callable[..., Any], parse: Callable[[bytes], Any]) -> Any:
    """Opens a bidirectional stream, which has gRPC's `read`, `write`, `done_writing` and `cancel`.

    Args:
        channel: a connected channel.
        method: a method of a stub on this channel.
        parse: parses one response message.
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
    """Passes each message of a stream from `open_stream` to `take`, and awaits any awaitable that it returns.

    Raises:
        grpc.RpcError: the call failed.
    """
    with preserved_cancellation():
        if isinstance(call, ShortCall):
            await call.each(take)
            return
        while (answer := await call.read()) is not grpc.aio.EOF:
            if (pause := take(answer)) is not None:
                await pause


def is_ended(call: Any) -> bool:
    """Whether a stream from `open_stream` is known to have ended. Its status may arrive slightly later."""
    return isinstance(call, ShortCall) and call.is_ended


async def _connect(channel: Any) -> tuple[str, FramedConnection] | None:
    if IS_WINDOWS:  # asyncio has no Unix sockets there, but a node in WSL would offer one
        return None
    try:
        with preserved_cancellation():
            offer = await shortcuts_pb2_grpc.ShortcutsStub(channel).Open(shortcuts_pb2.OpenShortcutRequest())
    except grpc.aio.AioRpcError:
        return None
    if not offer.path:
        return None
    connection: FramedConnection
    try:
        _, connection = await asyncio.get_running_loop().create_unix_connection(FramedConnection, offer.path)
    except OSError:
        return None  # the path belongs to another machine or container
    try:
        await connection.write(offer.key.encode())
        if await connection.read() is not None:
            return offer.key, connection
    except BaseException:
        connection.abort()
        raise
    connection.abort()  # the key was not accepted, so this socket belongs to a different node with the same path
    return None


class ShortCall:
    """A gRPC call whose messages travel over a separate Unix socket."""

    def __init__(self, call: Any, connection: FramedConnection, parse: Callable[[bytes], Any]) -> None:
        self._call = call
        self._connection = connection
        self._parse = parse

    async def read(self) -> Any:
        """Returns the next message. At the end, returns gRPC's EOF or raises the error that ended the call."""
        message = await self._connection.read()
        if message is None:
            self._connection.close()
            return await self._call.read()  # the final status
        return self._parse(message)

    async def each(self, take: Callable[[Any], Awaitable[None] | None]) -> None:
        """Passes each message to `take` until the call ends; see the function `each`."""
        parse = self._parse
        await self._connection.each(lambda data: take(parse(data)))
        self._connection.close()
        await self._call.read()  # the final status

    @property
    def has_room(self) -> bool:
        """Whether a message can be sent without waiting."""
        return self._connection.has_room

    @property
    def is_ended(self) -> bool:
        """Whether the node accepts no more messages."""
        return self._connection.is_ended

    def send(self, message: Any) -> None:
        """Sends a message."""
        self._connection.send(message.SerializeToString())

    async def write(self, message: Any) -> None:
        """Sends a message, and waits while the socket's buffer is full."""
        await self._connection.write(message.SerializeToString())

    async def done_writing(self) -> None:
        """Half-closes the stream: nothing more will be sent."""
        self._connection.end()

    def detach(self) -> socket.socket:
        """Returns the socket for use without the event loop. Afterwards only `cancel` may be called."""
        return self._connection.detach()

    def cancel(self) -> None:
        """Ends the call at once."""
        self._connection.abort()
        self._call.cancel()
