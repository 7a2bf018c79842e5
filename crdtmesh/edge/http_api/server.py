"""HTTP server: glue between sockets and `api`.

Each connection begins in `connection`, which reads usual requests; aiohttp takes over the others.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any, Final, Protocol

from aiohttp import HttpVersion11, web
from aiohttp.http_exceptions import HttpProcessingError
from aiohttp.web_request import BaseRequest

from crdtmesh.common.networks import LOOPBACK, address_failure, listening
from crdtmesh.edge.grpc_api.call_guard import MALFORMED, OnRejected
from crdtmesh.edge.grpc_api.server import prepare_socket
from crdtmesh.edge.http_api.api import HttpApi
from crdtmesh.edge.http_api.connection import Connection
from crdtmesh.edge.http_api.request import BODY_SIZE_BYTES_MAX
from crdtmesh.edge.http_api.routes import Unusable
from crdtmesh.errors import StartError

# The longest body that is read before its client is identified, where not everyone may enter: an ordinary call.
UNAUTHENTICATED_BODY_BYTES_MAX: Final = 64 * 1024
# An SDK keeps a pool, the largest of 256. An idle connection costs some 10 kB, a busy one a body.
CONNECTIONS_MAX: Final = 1_024
# Pools of SDKs keep idle connections for up to 100 s; one that is closed under a request costs them a retry.
IDLE_MAX_S: Final = 120.0
# A body comes from the same machine, or from the next one. One that takes longer is an attack.
BODY_TIMEOUT_S: Final = 30.0
# How often idle connections are looked for.
SWEEP_INTERVAL_S: Final = 10.0
# SDKs put names into paths, three bytes for each byte that they escape. A name of thousands is answered in words.
LINE_SIZE_BYTES_MAX: Final = 64 * 1024


class _Request(BaseRequest):
    """A request that aiohttp reads, within our bounds."""

    _is_wanted = False

    @property
    def awaits_continue(self) -> bool:
        """Whether its client still waits for `100 Continue` before it sends the body."""
        return (
            self.version >= HttpVersion11
            and self.headers.get("Expect", "").lower() == "100-continue"
            and not self._is_wanted
        )

    async def read(self) -> bytes:
        """The body.

        Raises:
            Unusable: the body is too long, or takes too long.
        """
        if (self.content_length or 0) > BODY_SIZE_BYTES_MAX:
            raise _too_large()
        try:
            async with asyncio.timeout(BODY_TIMEOUT_S):
                if self.awaits_continue:
                    # Its client would else wait a second before it sends the body.
                    self._is_wanted = True
                    await self.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                    self.writer.output_size = 0  # the answer has not begun
                return await super().read()
        except TimeoutError:
            message = f"the whole body expected within {BODY_TIMEOUT_S:.0f} s; send it at once"
            raise Unusable(408, message, reason="body_too_slow") from None
        except web.HTTPRequestEntityTooLarge:
            raise _too_large() from None


def _too_large() -> Unusable:
    message = f"a body of at most {BODY_SIZE_BYTES_MAX} bytes expected; send a smaller payload"
    return Unusable(413, message, reason="body_too_large")


class _NoHttp(logging.Filter):
    """Counts requests that aiohttp can't parse: it logs a traceback for each, and anyone may send any number."""

    def __init__(self, on_rejected: OnRejected) -> None:
        super().__init__()
        self._on_rejected = on_rejected

    def filter(self, record: logging.LogRecord) -> bool:
        """Whether a record of aiohttp is logged."""
        error = None if record.exc_info is None else record.exc_info[1]
        if not isinstance(error, HttpProcessingError):
            return True
        self._on_rejected(MALFORMED, f"HTTP: {' '.join(error.message.split())}")
        return False


class Connections(web.Server):
    """Has each connection begin as one of ours; aiohttp's server, which this is, takes over the unusual ones.

    Args:
        api: answers requests.
        on_rejected: hears of connections beyond the bound.
        general: settings of aiohttp's server.
    """

    def __init__(self, api: HttpApi, on_rejected: OnRejected, **general: Any) -> None:
        super().__init__(**general)
        self.answer = api.answer
        # A longer body is read by aiohttp, which has its client checked first.
        self._body_size_bytes_max = BODY_SIZE_BYTES_MAX if api.is_open else UNAUTHENTICATED_BODY_BYTES_MAX
        self.successor = super().__call__
        self._on_rejected = on_rejected
        self._usual: set[Connection] = set()
        self._timer = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self.sweep)

    def __call__(self) -> Connection:  # type: ignore[override]  # asyncio wants a protocol, not aiohttp's
        """The protocol for a connection that was made."""
        return Connection(self, body_size_bytes_max=self._body_size_bytes_max)

    def began(self, connection: Connection) -> None:
        """Closes a connection if there are too many; clients on this machine are not shut out by others."""
        self._usual.add(connection)
        if len(self._usual) + len(self.connections) > CONNECTIONS_MAX and connection.is_by_network:
            self._on_rejected("connections_full", f"{CONNECTIONS_MAX} are open")
            connection.close()

    def ended(self, connection: Connection) -> None:
        """Forgets a connection."""
        self._usual.discard(connection)

    async def shutdown(self, timeout: float | None = None) -> None:  # noqa: ASYNC109  # aiohttp calls it so
        """Ends all connections, after requests that are answered in time."""
        self._timer.cancel()
        serving = [connection.serving for connection in self._usual if connection.serving is not None]
        if serving:
            await asyncio.wait(serving, timeout=timeout)
        for connection in list(self._usual):
            connection.close()
        await super().shutdown(timeout)

    def sweep(self) -> None:
        """Looks after connections that wait for their client, now and at each interval."""
        loop = asyncio.get_running_loop()
        for connection in list(self._usual):
            waits_s = loop.time() - connection.waits_since_s
            if connection.has_part and waits_s > SWEEP_INTERVAL_S:
                connection.hand_over()  # aiohttp waits for the rest, and says so when it does not come
            elif connection.serving is None and waits_s > IDLE_MAX_S:
                connection.close()
        self._timer = loop.call_later(SWEEP_INTERVAL_S, self.sweep)


class Sockets(Protocol):
    """Serves WebSockets."""

    def serves(self, request: web.BaseRequest) -> bool:
        """Whether a request opens a WebSocket of these."""

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serves a WebSocket until it ends."""


class HttpServer:
    """Serves one TCP port and one Unix socket.

    Args:
        api: answers requests.
        on_rejected: hears of connections that are refused, by reason and detail.
        sockets: serves WebSockets; None where there are none.
    """

    def __init__(self, api: HttpApi, *, on_rejected: OnRejected, sockets: Sockets | None = None) -> None:
        self._api = api
        self._sockets = sockets
        self._on_rejected = on_rejected
        self._runner: web.ServerRunner | None = None
        self._connections: Connections | None = None
        self._socket: Path | None = None
        self.port = 0

    async def start(self, *, host: str, port: int, socket_path: Path, context: ssl.SSLContext | None = None) -> None:
        """Binds both addresses and starts serving.

        Args:
            host: an IP address.
            port: 0 takes a free one; see `port` afterwards.
            socket_path: in a folder of mode 0700, which is made if absent.
            context: for TLS on the port; None for plain TCP.

        Raises:
            StartError: an address can't be had; nothing is served.
        """
        loop = asyncio.get_running_loop()

        def request(message: Any, payload: Any, protocol: Any, writer: Any, task: Any) -> _Request:
            return _Request(message, payload, protocol, writer, task, loop, client_max_size=BODY_SIZE_BYTES_MAX)

        log = logging.Logger("aiohttp.server")  # noqa: LOG001 - its filter counts for this server alone
        log.parent = logging.getLogger("aiohttp")
        log.addFilter(_NoHttp(self._on_rejected))
        # Compressed bodies are unpacked by their readers, within bounds: a small body could become a huge one.
        server = self._connections = Connections(
            self._api,
            self._on_rejected,
            handler=self._answer_or_end,
            request_factory=request,
            access_log=None,
            logger=log,
            auto_decompress=False,
            max_line_size=LINE_SIZE_BYTES_MAX,
            keepalive_timeout=IDLE_MAX_S,
            # A client that closes the connection waits for no answer: its call is cancelled.
            handler_cancellation=True,
        )
        self._runner = web.ServerRunner(server, shutdown_timeout=1.0)
        await self._runner.setup()
        try:
            await web.SockSite(self._runner, listening(host, port), ssl_context=context).start()
        except OSError as error:
            raise StartError(
                f"HTTP port {port} on {host} is unavailable: {address_failure(error)}; "
                "set another by --http-port, CRDTMESH_HTTP_PORT or PROXY_HTTP_PORT"
            ) from None
        self.port = self._runner.addresses[0][1]
        prepare_socket(socket_path, "--http-socket")
        try:
            await web.UnixSite(self._runner, socket_path).start()
        except OSError as error:
            raise StartError(
                f"the Unix socket {socket_path} is unavailable: {error.strerror}; set another by --http-socket"
            ) from None
        self._socket = socket_path
        socket_path.chmod(0o600)

    async def add_loopback(self) -> None:
        """Also serves the port on 127.0.0.1, without TLS.

        Raises:
            StartError: the port is taken there.
        """
        assert self._runner is not None
        try:
            await web.SockSite(self._runner, listening(LOOPBACK, self.port)).start()
        except OSError as error:
            raise StartError(f"HTTP port {self.port} on {LOOPBACK} is unavailable: {address_failure(error)}") from None

    def connection(self) -> asyncio.Protocol:
        """The protocol for a connection that came in at another port."""
        assert self._connections is not None
        return self._connections()

    async def stop(self) -> None:
        """Refuses new connections, and ends the open ones."""
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner = None
        if self._socket is not None:
            with contextlib.suppress(OSError):  # gone, or on a disk that is read-only: the next start removes it
                self._socket.unlink()
            self._socket = None

    async def _answer_or_end(self, request: _Request) -> web.StreamResponse:
        """As `_answer`. If the client leaves meanwhile that is no fault, for which aiohttp would log a traceback."""
        try:
            return await self._answer(request)
        except ConnectionError:
            if request.transport is not None:
                request.transport.abort()
            return web.Response()  # aiohttp can't send it any more

    async def _answer(self, request: _Request) -> web.StreamResponse:
        """The answer to a request that aiohttp has read."""
        if self._sockets is not None and self._sockets.serves(request) and self._api.is_certified(request):
            return await self._sockets.serve(request)
        status, fields, body, pieces = await self._api.answer(request)
        if pieces is not None:
            return await _stream(request, web.StreamResponse(status=status, headers=dict(fields)), pieces)
        response = web.Response(status=status, headers=dict(fields), body=body)
        if request.awaits_continue:
            # Nobody can tell whether the body comes behind this answer.
            response.force_close()
            request.content.feed_eof()
        if not request.keep_alive or request.awaits_continue:
            # Node's client would send its next request on a connection that is said to be kept.
            response.headers["Connection"] = "close"
        return response


async def _stream(
    request: _Request, response: web.StreamResponse, pieces: AsyncGenerator[bytes, None]
) -> web.StreamResponse:
    """Sends a body while it is made.

    Raises:
        ConnectionError: its end is missing, or the client has gone.
    """
    async with contextlib.aclosing(pieces):
        await response.prepare(request)
        async for piece in pieces:
            await response.write(piece)
    await response.write_eof()
    return response
