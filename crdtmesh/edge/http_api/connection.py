"""Server connection of the HTTP endpoint: answers usual requests itself, and hands over to aiohttp at the first other.

A general server spends more on a request than the node on the call in it
(`docs/decisions/edge/http-requests.md`). Requests are answered one after the other, in the order in which
they came. While a request is under way, or its client does not read, at most `UNREAD_SIZE_BYTES_MAX` are read ahead.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncGenerator, Awaitable
from typing import Final, Protocol, cast

from crdtmesh.edge.http_api.request import Reply, Request, WholeRequest, read_head, write_reply
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# Bytes that a client sent beyond the request that is served; reading goes on when that has its answer.
UNREAD_SIZE_BYTES_MAX: Final = 64 * 1024

GONE_AFTER_S: Final = 120
"""For so long a client may take nothing that is sent to it, or be out of reach. Phones and laptops leave a network
without a word, and a stream that says little would keep its connection for ever."""

_KEEPALIVE_PROBES: Final = 4

_FAILED: Final = Reply(500, (("Content-Type", "text/plain; charset=utf-8"),), b"the node failed; see its log")


class ConnectionOwner(Protocol):
    """The server that a connection belongs to."""

    def answer(self, request: Request, /) -> Awaitable[Reply]:
        """The answer to a request; cancelled when its connection ends.

        Raises:
            ConnectionError: the connection has ended.
        """

    def successor(self) -> asyncio.Protocol:
        """The protocol that takes a connection over, with all unanswered bytes."""

    def began(self, connection: Connection) -> None:
        """A connection was made."""

    def ended(self, connection: Connection) -> None:
        """A connection has ended, or was taken over."""


class Connection(asyncio.Protocol):
    """One HTTP connection.

    Args:
        keeper: its server.
        body_size_bytes_max: longest body that is read here.

    Attributes:
        serving: the request that is being answered, if any.
        waits_since_s: when it began to wait for the next one, on the loop's clock.
    """

    def __init__(self, server: ConnectionOwner, *, body_size_bytes_max: int) -> None:
        self._server = server
        self._body_size_bytes_max = body_size_bytes_max
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self.serving: asyncio.Task[None] | None = None
        # The bytes that were not served yet, their size, and the size at which the next request is whole.
        self._pieces: list[bytes] = []
        self._unread = 0
        self._wanted = 0
        self._is_writable = True
        self._is_held_back = False
        # Done when the client has read the written bytes, for an answer in pieces.
        self._room: asyncio.Future[None] | None = None
        self.waits_since_s = self._loop.time()

    # --- methods that asyncio calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begins."""
        self._transport = cast("asyncio.Transport", transport)
        if self.is_by_network:
            _enable_keepalive(transport.get_extra_info("socket"))
        self._server.began(self)

    def data_received(self, data: bytes) -> None:
        """Takes bytes, and serves the next request if it is whole."""
        self._pieces.append(data)
        self._unread += len(data)
        if self.serving is None and self._is_writable:
            self._go_on()
        elif self._unread > UNREAD_SIZE_BYTES_MAX:
            self._is_held_back = True
            self._transport.pause_reading()

    def pause_writing(self) -> None:
        """The client does not read its answers."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """The client has read its answers."""
        self._is_writable = True
        if self._room is not None and not self._room.done():
            self._room.set_result(None)
        if self.serving is None:
            self._go_on()

    def connection_lost(self, error: Exception | None) -> None:
        """The client is gone: cancels the request that is served."""
        if self.serving is not None:
            self.serving.cancel()
        self._server.ended(self)

    # --- methods that the server calls

    def hand_over(self) -> None:
        """Has the successor go on, unless the connection has ended, which the successor would not learn."""
        if self._transport.is_closing():
            return
        self._server.ended(self)
        successor = self._server.successor()
        self._transport.set_protocol(successor)
        successor.connection_made(self._transport)
        if self._pieces:
            successor.data_received(b"".join(self._pieces))

    def close(self) -> None:
        """Ends the connection, after the written bytes if its client reads them."""
        if self._is_writable:
            self._transport.close()
        else:
            self._transport.abort()

    @property
    def is_by_network(self) -> bool:
        """Whether the connection came in at an address, not at a Unix socket."""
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
        """Writes a body in chunks, no faster than its client reads; whether it was written to its end."""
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
        self._transport.write(b"0\r\n\r\n")
        return True

    async def _serve(self, request: WholeRequest) -> None:
        try:
            reply = await self._server.answer(request)
        except ConnectionError:
            self._transport.abort()
            return
        except Exception:
            # The outermost edge of a request: its client is to hear of a fault of ours.
            logs.event(_LOG, logging.ERROR, "http.failed", exc_info=True)
            reply = _FAILED
        if self._transport.is_closing():  # uvloop refuses writes from then on, a loop turn before `connection_lost`
            return
        self._transport.write(write_reply(reply))
        if reply.pieces is not None and not await self._write_pieces(reply.pieces):
            self._transport.close()
            return
        self.serving = None
        self.waits_since_s = self._loop.time()
        if self._is_writable:
            self._go_on()


def _enable_keepalive(client: socket.socket | None) -> None:
    """Has the kernel end the connection to a client that has gone, also after `hand_over`."""
    if client is None:
        return
    client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        (socket.TCP_KEEPIDLE, GONE_AFTER_S // 2),
        (socket.TCP_KEEPINTVL, max(1, GONE_AFTER_S // 2 // _KEEPALIVE_PROBES)),
        (socket.TCP_KEEPCNT, _KEEPALIVE_PROBES),
        (socket.TCP_USER_TIMEOUT, GONE_AFTER_S * 1_000),
    ):
        client.setsockopt(socket.IPPROTO_TCP, option, value)
