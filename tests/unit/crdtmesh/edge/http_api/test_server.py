"""The HTTP server limits its connections, closes idle connections, and closes all at shutdown."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import cast

import pytest
from aiohttp import ClientError, ClientSession, web

from crdtmesh.edge.http_api.api import HttpApi
from crdtmesh.edge.http_api.connection import Connection
from crdtmesh.edge.http_api.request import Reply, Request
from crdtmesh.edge.http_api.server import (
    CONNECTIONS_MAX,
    IDLE_MAX_S,
    SWEEP_INTERVAL_S,
    UNAUTHENTICATED_BODY_BYTES_MAX,
    Connections,
    HttpServer,
)
from tests.unit.crdtmesh.edge.http_api.test_connection import Transport, post


class Api:
    """Responds once `may_answer` is set."""

    is_open = True

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()

    def is_certified(self, _: Request) -> bool:
        return True

    async def answer(self, request: Request) -> Reply:
        await self.may_answer.wait()
        return Reply(200, (), await request.read())


class Server:
    """Connections without sockets."""

    def __init__(self) -> None:
        self.api = Api()
        self.rejected: list[str] = []
        self.connections = Connections(
            cast("HttpApi", self.api), lambda reason, _: self.rejected.append(reason), handler=self.refuse
        )

    async def refuse(self, request: web.BaseRequest) -> web.StreamResponse:
        raise AssertionError(request)

    def open(self, *, idle_s: float = 0.0, data: bytes = b"") -> tuple[Connection, Transport]:
        """Opens a connection that has been idle for `idle_s` seconds."""
        connection, transport = self.connections(), Transport()
        connection.connection_made(transport)
        if data:
            connection.data_received(data)
        connection.waits_since_s -= idle_s
        return connection, transport


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    made = Server()
    yield made
    made.api.may_answer.set()
    await made.connections.shutdown(1.0)


class Sockets:
    """WebSockets whose clients disconnect before the handshake completes."""

    def serves(self, request: web.BaseRequest) -> bool:
        return request.path == "/socket"

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        raise ConnectionResetError("the page was closed")


async def test_client_that_closes_during_the_handshake_causes_no_error(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    server = HttpServer(cast("HttpApi", Api()), on_rejected=lambda *_: None, sockets=Sockets())
    await server.start(host="127.0.0.1", port=0, socket_path=tmp_path / "http.sock")
    try:
        async with ClientSession() as session:
            with pytest.raises(ClientError):
                await session.ws_connect(f"http://127.0.0.1:{server.port}/socket")
    finally:
        await server.stop()

    assert [] == caplog.records


async def test_idle_connections_are_closed(server: Server) -> None:
    _, new = server.open(idle_s=IDLE_MAX_S - 1)
    _, old = server.open(idle_s=IDLE_MAX_S + 1)
    _, busy = server.open(idle_s=IDLE_MAX_S + 1, data=post(b"a"))
    server.connections.sweep()

    assert [False, True, False] == [each.is_closed for each in (new, old, busy)]


@pytest.mark.slow
async def test_partial_request_goes_to_the_general_server(server: Server) -> None:
    _, transport = server.open(idle_s=SWEEP_INTERVAL_S + 1, data=post(b"abc")[:-1])
    server.connections.sweep()

    assert isinstance(transport.protocol, web.RequestHandler)


async def test_a_unix_socket_is_not_shut_out_by_the_network(server: Server) -> None:
    for _ in range(CONNECTIONS_MAX):
        server.open()
    here = Transport("/run/http.sock")
    server.connections().connection_made(here)

    assert not here.is_closed


async def test_large_body_on_a_guarded_endpoint_is_left_to_the_general_server(server: Server) -> None:
    server.api.is_open = False
    connections = Connections(cast("HttpApi", server.api), lambda *_: None, handler=server.refuse)
    transport = Transport()
    connection = connections()
    connection.connection_made(transport)
    connection.data_received(post(bytes(UNAUTHENTICATED_BODY_BYTES_MAX + 1))[:1_000])

    assert isinstance(transport.protocol, web.RequestHandler)
    await connections.shutdown(1.0)


async def test_one_connection_too_many_is_closed(server: Server) -> None:
    opened = [server.open()[1] for _ in range(CONNECTIONS_MAX + 1)]

    assert [CONNECTIONS_MAX] == [number for number, each in enumerate(opened) if each.is_closed]
    assert ["connections_full"] == server.rejected


async def test_request_in_flight_is_answered_before_shutdown(server: Server) -> None:
    _, transport = server.open(data=post(b"a"))
    ending = asyncio.create_task(server.connections.shutdown(5.0))
    await asyncio.sleep(0)
    assert not transport.is_closed

    server.api.may_answer.set()
    await ending

    assert [b"a"] == transport.written
    assert transport.is_closed
