"""An HTTP server connection that serves simple GET and POST requests itself, and hands over to aiohttp otherwise.

A general server spends more time on a request than the node spends on the call in it
(`docs/internals/decisions/edge/http-requests.md`). Requests are answered sequentially, in order. While a request is
in flight, or the client is not reading, reading pauses once more than `UNREAD_SIZE_BYTES_MAX` are buffered.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator, Awaitable
from typing import Final, Protocol, cast

from crdtmesh.common.operating_system import enable_keepalive
from crdtmesh.edge.http_api.request import CLOSE, Reply, Request, WholeRequest, read_head, write_reply
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# The limit of bytes that are buffered beyond the current request. Reading resumes when that request is answered.
UNREAD_SIZE_BYTES_MAX: Final = 64 * 1024

GONE_AFTER_S: Final = 120
"""How long a client may be unreachable, or accept no data, before its connection is closed.

Phones and laptops leave a network without notice, and a quiet stream would otherwise keep its connection forever.
"""

_FAILED: Final = Reply(500, (("Content-Type", "text/plain; charset=utf-8"),), b"the node failed; see its log")


class ConnectionOwner(Protocol):
    """The server that a connection belongs to."""

    def answer(self, request: Request, /) -> Awaitable[Reply]:
        """Returns the response to a request. It is cancelled if the connection ends.

        Raises:
            ConnectionError: the connection has ended.
        """

    def successor(self) -> asyncio.Protocol:
        """Returns the protocol that takes over a connection, together with its unprocessed bytes."""

    def began(self, connection: Connection) -> None:
        """Called when a connection was made."""

    def ended(self, connection: Connection) -> None:
        """Called when a connection has ended, or was handed over."""


class Connection(asyncio.Protocol):
    """One HTTP connection.

    Args:
        server: the server that owns the connection.
        body_size_bytes_max: the largest body that is read here. A larger one is left to aiohttp.

    Attributes:
        serving: the task that answers the current request, if any.
        waits_since_s: when the connection began to wait for the next request, on the loop's clock.
    """

    def __init__(self, server: ConnectionOwner, *, body_size_bytes_max: int) -> None:
        self._server = server
        self._body_size_bytes_max = body_size_bytes_max
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self.serving: asyncio.Task[None] | None = None
        # The unprocessed bytes, their total size, and the size at which the next request is complete.
        self._pieces: list[bytes] = []
        self._unread = 0
        self._wanted = 0
        self._is_writable = True
        self._is_held_back = False
        # Completes when the write buffer has drained, during a streamed response.
        self._room: asyncio.Future[None] | None = None
        self.waits_since_s = self._loop.time()

    # --- methods that asyncio calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Registers the connection with its server, and enables TCP keepalive."""
        self._transport = cast("asyncio.Transport", transport)
        if self.is_by_network and (client := transport.get_extra_info("socket")) is not None:
            enable_keepalive(client, gone_after_s=GONE_AFTER_S)  # this still applies after `hand_over`
        self._server.began(self)

    def data_received(self, data: bytes) -> None:
        """Buffers bytes, and serves the next request if it is complete."""
        self._pieces.append(data)
        self._unread += len(data)
        if self.serving is None and self._is_writable:
            self._go_on()
        elif self._unread > UNREAD_SIZE_BYTES_MAX:
            self._is_held_back = True
            self._transport.pause_reading()

    def pause_writing(self) -> None:
        """Stops serving requests, because the client is not reading its responses."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """Resumes serving, because the write buffer has drained."""
        self._is_writable = True
        if self._room is not None and not self._room.done():
            self._room.set_result(None)
        if self.serving is None:
            self._go_on()

    def connection_lost(self, error: Exception | None) -> None:
        """Cancels the current request, because the client is gone."""
        if self.serving is not None:
            self.serving.cancel()
            self.serving = None  # a cancelled task keeps its frames, which refer to this connection
        self._server.ended(self)

    # --- methods that the server calls

    def hand_over(self) -> None:
        """Passes the connection to aiohttp, unless it is already closing, which aiohttp would never notice."""
        if self._transport.is_closing():
            return
        self._server.ended(self)
        successor = self._server.successor()
        self._transport.set_protocol(successor)
        successor.connection_made(self._transport)
        if self._pieces:
            successor.data_received(b"".join(self._pieces))

    def close(self) -> None:
        """Closes the connection. Buffered data is sent first, unless the client has stopped reading."""
        if self._is_writable:
            self._transport.close()
        else:
            self._transport.abort()

    @property
    def is_by_network(self) -> bool:
        """Whether the connection uses TCP rather than a Unix socket."""
        return isinstance(self._transport.get_extra_info("sockname"), tuple)

    @property
    def has_part(self) -> bool:
        """Whether the connection waits for the rest of a request."""
        return self.serving is None and self._is_writable and bool(self._pieces)

    # --- requests

    def _go_on(self) -> None:
        if self._is_held_back:
            self._is_held_back = False
            self._transport.resume_reading()
        if not self._pieces or self._unread < self._wanted:
            return
        data = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        found = read_head(data, body_size_bytes_max=self._body_size_bytes_max)
        if found is None:
            self.hand_over()
            return
        head, start = found
        self._wanted = start + head.length
        if len(data) < self._wanted:
            self._pieces = [data]
            return
        request = WholeRequest(head, data[start : self._wanted], self._transport)
        rest = data[self._wanted :]
        self._pieces, self._unread, self._wanted = [rest] if rest else [], len(rest), 0
        self.serving = self._loop.create_task(self._serve(request))

    async def _write_pieces(self, pieces: AsyncGenerator[bytes, None]) -> bool:
        """Writes a chunked body with backpressure. Returns True if the body was written completely."""
        try:
            async with contextlib.aclosing(pieces):
                async for piece in pieces:
                    if self._transport.is_closing():
                        return False
                    self._transport.write(b"%x\r\n%b\r\n" % (len(piece), piece) if piece else b"")
                    while not self._is_writable:
                        self._room = self._loop.create_future()
                        await self._room
        except ConnectionError:
            return False
        except Exception:
            # A bug in the node. The status line has been sent, so only an unterminated body can signal the failure.
            logs.event(_LOG, logging.ERROR, "http.failed", exc_info=True)
            return False
        self._transport.write(b"0\r\n\r\n")
        return True

    async def _serve(self, request: WholeRequest) -> None:
        try:
            reply = await self._server.answer(request)
        except ConnectionError:
            self._transport.abort()
            return
        except Exception:
            # The last handler for this request: its client must get an error even if the node has a bug.
            logs.event(_LOG, logging.ERROR, "http.failed", exc_info=True)
            reply = _FAILED
        if self._transport.is_closing():  # uvloop refuses writes from here on, one iteration before `connection_lost`
            return
        self._transport.write(write_reply(reply))
        is_complete = reply.pieces is None or await self._write_pieces(reply.pieces)
        if not is_complete or CLOSE in reply.fields:
            self._transport.close()
            return
        self.serving = None
        self.waits_since_s = self._loop.time()
        if self._is_writable:
            self._go_on()
