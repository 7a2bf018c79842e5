"""Shortcuts: Unix sockets on which streams of local programs send their messages, bypassing gRPC's transport.

The protocol is in `proto/crdtmesh/v1/shortcuts.proto`. A stream with a shortcut is still a gRPC call: gRPC authorizes
it and decides when it ends, and the shortcut connection closes with the call. Servicers see no difference.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, Final, Self

import grpc

from crdtmesh.edge.grpc_api.calls.context import CallerContext, Context
from crdtmesh.observability import logs
from crdtmesh.wire.framed import SHORTCUT_METADATA, FramedConnection
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2, shortcuts_pb2_grpc

_LOG: Final = logging.getLogger(__name__)

# How long a key, which pairs a gRPC stream with its Unix socket connection, is valid. A stream follows `Open` within
# milliseconds, so a key expires only if its program has died, or if the program or the node is overloaded.
KEY_VALID_S: Final = 10.0
# The limit of valid keys, and thus of programs that are connecting at the same time. Each takes 200 bytes.
KEYS_MAX: Final = 4_096

Behavior = Callable[[Any, Any], Awaitable[Any]]


def passed(context: object) -> PassedContext | None:
    """Returns the context if its call's messages bypass gRPC through a Unix socket, or else None."""
    return context if isinstance(context, PassedContext) else None


async def each(requests: AsyncIterator[Any], take: Callable[[Any], Awaitable[None] | None]) -> None:
    """Passes each message of a stream to `take`. If `take` returns an awaitable, the next message waits for it."""
    if isinstance(requests, _Messages):
        await requests.each(take)
        return
    async for message in requests:
        if (pause := take(message)) is not None:
            await pause


class Shortcuts(shortcuts_pb2_grpc.ShortcutsServicer):
    """Issues keys, and matches each gRPC stream with the Unix socket connection that presented the same key."""

    def __init__(self) -> None:
        self._path = ""
        self._server: asyncio.AbstractServer | None = None
        # Connections by key. The value is None until a client has connected with that key.
        self._connections: dict[str, FramedConnection | None] = {}
        self._arrivals: set[asyncio.Task[None]] = set()

    async def start(self, path: Path) -> None:
        """Listens on a Unix socket of mode 0600. If that fails, streams use gRPC's transport."""
        try:
            path.unlink(missing_ok=True)
            self._server = await asyncio.get_running_loop().create_unix_server(self._accept, path)
            path.chmod(0o600)
        except OSError as error:
            logs.event(_LOG, logging.WARNING, "shortcuts.unavailable", path=str(path), reason=str(error))
        else:
            self._path = os.fspath(path.absolute())  # clients have other working directories

    def stop(self) -> None:
        """Stops accepting connections. The connections of streams end with their calls."""
        if self._server is not None:
            self._server.close()
            with contextlib.suppress(OSError):  # already gone, or on a read-only disk
                Path(self._path).unlink()
        for task in self._arrivals:
            task.cancel()

    async def Open(  # noqa: N802 - the name is the protocol's
        self, request: shortcuts_pb2.OpenShortcutRequest, context: CallerContext
    ) -> shortcuts_pb2.OpenShortcutResponse:
        """Returns the socket path and a key; neither for a remote client, without a socket, or at `KEYS_MAX` keys."""
        del request
        is_near = context.peer().startswith(("unix:", "ipv4:127.", "ipv6:[::1]", "ipv6:%5B::1%5D"))
        if not self._path or not is_near or len(self._connections) >= KEYS_MAX:
            return shortcuts_pb2.OpenShortcutResponse()
        key = secrets.token_hex(16)
        self._connections[key] = None
        asyncio.get_running_loop().call_later(KEY_VALID_S, self.forget, key)
        return shortcuts_pb2.OpenShortcutResponse(path=self._path, key=key)

    def passing(self, behavior: Behavior, parse: Callable[[bytes], Any], serialize: Callable[[Any], bytes]) -> Behavior:
        """Wraps a bidirectional streaming method so that it uses the Unix socket if the call's metadata has a key."""

        async def serve(requests: AsyncIterator[Any], context: CallerContext) -> None:
            key = dict(context.invocation_metadata() or ()).get(SHORTCUT_METADATA)
            if key is None:
                await behavior(requests, context)
                return
            connection = self._connections.pop(str(key), None)
            if connection is None:
                # Without an error code, clients of every release take this for a broken connection, and reconnect.
                await context.abort(
                    grpc.StatusCode.UNAVAILABLE, "no connection has presented this key; open another one"
                )
                raise AssertionError("abort returned")
            try:
                await behavior(_Messages(connection, parse), PassedContext(context, connection, serialize))
            finally:
                connection.close()

        return serve

    def _accept(self) -> FramedConnection:
        connection = FramedConnection()
        task = asyncio.get_running_loop().create_task(self._introduce(connection))
        self._arrivals.add(task)
        task.add_done_callback(self._arrivals.discard)
        return connection

    async def _introduce(self, connection: FramedConnection) -> None:
        """Reads the key that a connection presents, and closes the connection unless the key is valid."""
        try:
            async with asyncio.timeout(KEY_VALID_S):
                key = (await connection.read() or b"").decode(errors="replace")
        except TimeoutError:
            key = ""
        if self._connections.get(key, connection) is not None:
            connection.abort()
            return
        self._connections[key] = connection
        await connection.write(b"")

    def forget(self, key: str) -> None:
        """Invalidates a key and closes its connection, so that a client which waits there notices."""
        connection = self._connections.pop(key, None)
        if connection is not None:
            connection.abort()


class PassedContext:
    """The context of a call whose messages bypass gRPC through a Unix socket."""

    def __init__(self, context: Context, connection: FramedConnection, serialize: Callable[[Any], bytes]) -> None:
        self._context = context
        self._connection = connection
        self._serialize = serialize

    @property
    def has_room(self) -> bool:
        """Whether a message can be sent without waiting."""
        return self._connection.has_room

    def send(self, message: Any) -> None:
        """Sends a message."""
        self._connection.send(self._serialize(message))

    async def write(self, message: Any) -> None:
        """Sends a message, and waits while the connection's write buffer is full."""
        await self._connection.write(self._serialize(message))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)


class _Messages:
    """The incoming messages of a call that bypasses gRPC through a Unix socket."""

    def __init__(self, connection: FramedConnection, parse: Callable[[bytes], Any]) -> None:
        self._connection = connection
        self._parse = parse

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        data = await self._connection.read()
        if data is None:
            raise StopAsyncIteration
        return self._parse(data)

    async def each(self, take: Callable[[Any], Awaitable[None] | None]) -> None:
        """Passes each message to `take`. If `take` returns an awaitable, the next message waits for it."""
        parse = self._parse
        await self._connection.each(lambda data: take(parse(data)))
