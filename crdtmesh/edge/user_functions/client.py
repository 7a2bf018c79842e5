"""The HTTP client for one user function. It sends each request in one write, and limits the size of each response.

A general client is not used, for three reasons (`docs/internals/decisions/edge/http-client.md`). Some user functions
treat the first bytes that arrive as the whole request. Connections must go only to addresses that were checked. And
this code runs for every turn, so it must be fast.
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from typing import Final, cast

from crdtmesh.edge.user_functions.addresses import Target
from crdtmesh.edge.user_functions.response import Answer, AnswerReader, MalformedAnswer
from crdtmesh.links.dialling import dial

PATH: Final = "/api/v1/actors/actions"

# A response contains a whole state. The limit equals that of a message at the gRPC endpoint.
ANSWER_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
# Further turns wait for a connection. Spawn's proxy has 30 per core, and the SDKs' servers have between one and a few
# hundred threads.
CONNECTIONS_MAX: Final = 128
# Some servers close idle connections after only 5 s. A new connection is better than one that the server may close
# during the request.
IDLE_MAX_S: Final = 1.0
# The idle limit if no other call is in flight. If a few threads serve all connections, as in the Spring Boot example, a
# reused connection may belong to the very thread that is waiting for this call. A new connection goes to another
# thread, unless the waiting thread is the one that accepts connections (`docs/guides/spawn.md`).
IDLE_MAX_ALONE_S: Final = 0.005
CONNECT_TIMEOUT_S: Final = 5.0
# Linux only. `_Connection.data_received` explains its purpose.
_QUICKACK: Final[int | None] = getattr(socket, "TCP_QUICKACK", None)


class Unreachable(Exception):
    """No connection could be made; nothing was sent."""


class NoAnswer(Exception):
    """The request was sent and the connection ended without an answer; the request's outcome is unknown."""


class UserFunction:
    """The HTTP client of one user function (an actor host that the node calls over HTTP)."""

    def __init__(self, target: Target) -> None:
        self._loop = asyncio.get_running_loop()
        self._idle: deque[_Connection] = deque()
        self._count = 0
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._is_closed = False
        self.move(target)

    def move(self, target: Target) -> None:
        """Sets the addresses for new connections."""
        self._target = target
        self._head = (
            f"POST {PATH} HTTP/1.1\r\nHost: {target.authority}\r\nConnection: keep-alive\r\n"
            "Accept: application/octet-stream\r\nContent-Type: application/octet-stream\r\nContent-Length: "
        ).encode()

    async def post(self, body: bytes) -> Answer:
        """Sends one request and waits for its answer, without a time limit; if cancelled, closes the connection.

        Raises:
            Unreachable: no connection could be made.
            NoAnswer: the connection ended before an answer.
            MalformedAnswer: the answer is not HTTP, or too large.
        """
        if self._count >= CONNECTIONS_MAX:
            await self._room()
        self._count += 1
        connection = self._kept() or await self._new()
        try:
            answer = await connection.send(b"%b%d\r\n\r\n%b" % (self._head, len(body), body))
        except BaseException:
            connection.close()
            raise
        finally:
            self._release(connection)
        return answer

    async def probe(self) -> None:
        """Opens a connection, and keeps it for the next request.

        Raises:
            Unreachable: no connection could be made.
        """
        self._count += 1
        self._release(await self._new())

    def close(self) -> None:
        """Closes idle connections now, and busy connections after their responses."""
        self._is_closed = True
        for connection in self._idle:
            connection.close()
        self._idle.clear()

    async def _room(self) -> None:
        """Waits until fewer than `CONNECTIONS_MAX` calls are in flight."""
        while self._count >= CONNECTIONS_MAX:
            free: asyncio.Future[None] = self._loop.create_future()
            self._waiting.append(free)
            try:
                await free
            except asyncio.CancelledError:
                if free.done() and not free.cancelled():
                    self._wake_next()
                raise

    def _kept(self) -> _Connection | None:
        """Takes the most recently used idle connection, and closes expired ones. Returns None to open a new one."""
        now_s = self._loop.time()
        while self._idle and self._idle[0].idle_since_s < now_s - IDLE_MAX_S:
            self._idle.popleft().close()
        while self._idle:
            connection = self._idle.pop()
            if not connection.is_open:
                continue
            if self._count > 1 or connection.idle_since_s >= now_s - IDLE_MAX_ALONE_S:
                return connection
            # Keep the other connections, because this may be the first of many calls.
            connection.close()
            break
        return None

    async def _new(self) -> _Connection:
        """Opens a connection for a call that is already counted. On failure, the call's slot is released."""
        try:
            return await self._connect()
        except BaseException:
            self._give_back()
            raise

    async def _connect(self) -> _Connection:
        problem = "no address"
        for address in self._target.addresses:
            try:
                return await dial(_Connection, address, self._target.port, timeout_s=CONNECT_TIMEOUT_S)
            except TimeoutError:
                problem = f"no connection within {CONNECT_TIMEOUT_S:.0f} s"
            except OSError as error:
                problem = error.strerror or str(error)
        raise Unreachable(problem)

    def _release(self, connection: _Connection) -> None:
        if connection.is_open and not self._is_closed:
            connection.idle_since_s = self._loop.time()
            self._idle.append(connection)
        else:
            connection.close()
        self._give_back()

    def _give_back(self) -> None:
        self._count -= 1
        self._wake_next()

    def _wake_next(self) -> None:
        while self._waiting:
            free = self._waiting.popleft()
            if not free.done():
                free.set_result(None)
                return


class _Connection(asyncio.Protocol):
    """One connection, with at most one request in flight."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._socket: socket.socket | None = None
        self._reader: AnswerReader | None = None
        self._answer: asyncio.Future[Answer] | None = None
        self.idle_since_s = 0.0

    @property
    def is_open(self) -> bool:
        """Whether a request can be sent."""
        return self._transport is not None and not self._transport.is_closing()

    def send(self, request: bytes) -> asyncio.Future[Answer]:
        """Sends a request, and returns a future of its answer.

        Raises:
            Unreachable: the connection ended before.
        """
        transport = self._transport
        if transport is None or transport.is_closing():
            raise Unreachable("the connection ended before the request")
        self._reader = AnswerReader(body_size_bytes_max=ANSWER_SIZE_BYTES_MAX)
        answer = self._answer = self._loop.create_future()
        transport.write(request)
        return answer

    def close(self) -> None:
        """Closes at once."""
        if self._transport is not None:
            self._transport.abort()
            self._transport = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._socket = transport.get_extra_info("socket")

    def data_received(self, data: bytes) -> None:
        if self._reader is None:
            self.close()  # data without a request
            return
        try:
            answer = self._reader.receive(data)
        except MalformedAnswer as error:
            self._fail(error)
            return
        self._finish(answer)
        if answer is None and _QUICKACK is not None and self._socket is not None:
            # Some servers, such as Java's built-in one, write the head and the body separately. Nagle's algorithm holds
            # back the body until the head is acknowledged, and our kernel would delay that by 40 ms.
            self._socket.setsockopt(socket.IPPROTO_TCP, _QUICKACK, 1)

    def eof_received(self) -> None:
        if self._reader is not None:
            try:
                self._finish(self._reader.receive_eof())
            except MalformedAnswer as error:
                self._fail(error)

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self._fail(NoAnswer(str(error) if error is not None else "the connection was closed without an answer"))

    def _finish(self, answer: Answer | None) -> None:
        if answer is None:
            return
        waiting, self._answer, self._reader = self._answer, None, None
        if not answer.is_reusable:
            self.close()
        if waiting is not None and not waiting.done():
            waiting.set_result(answer)

    def _fail(self, error: Exception) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(error)
        self.close()
