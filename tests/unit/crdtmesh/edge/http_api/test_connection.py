"""A connection serves common requests itself, and passes itself to a general server at the first unusual request."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncGenerator, Awaitable
from typing import Any

import pytest

from crdtmesh.edge.http_api import connection as connections
from crdtmesh.edge.http_api.connection import UNREAD_SIZE_BYTES_MAX, Connection
from crdtmesh.edge.http_api.request import Reply, Request

BODY_MAX = 1_000_000


def post(body: bytes, *fields: bytes) -> bytes:
    head = b"\r\n".join([b"POST / HTTP/1.1", b"Host: h", b"Content-Length: %d" % len(body), *fields])
    return head + b"\r\n\r\n" + body


class Transport(asyncio.Transport):
    """A fake transport that records its calls."""

    def __init__(self, at: Any = ("127.0.0.1", 9001)) -> None:
        super().__init__({"sockname": at})
        self.written: list[bytes] = []
        self.protocol: Any = None
        self.has_reader = True
        self.is_closed = False
        self.is_aborted = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.is_closed:
            raise RuntimeError("the handler is closed")  # as uvloop does
        self.written.append(bytes(data).rpartition(b"\r\n\r\n")[2])

    def pause_reading(self) -> None:
        self.has_reader = False

    def resume_reading(self) -> None:
        self.has_reader = True

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = protocol

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    def abort(self) -> None:
        self.is_aborted = True


class Successor(asyncio.Protocol):
    """The protocol that takes over the connection."""

    def __init__(self) -> None:
        self.data = b""
        self.transport: Any = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.data += data


class Server:
    """Echoes request bodies once `may_answer` is set."""

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.asked: list[bytes] = []
        self.cancelled = 0
        self.there: set[Connection] = set()
        self.taken = Successor()

    def answer(self, request: Request, /) -> Awaitable[Reply]:
        return self._answer(request)

    async def _answer(self, request: Request) -> Reply:
        body = await request.read()
        self.asked.append(body)
        try:
            await self.may_answer.wait()
        except asyncio.CancelledError:
            self.cancelled += 1
            raise
        if body == b"gone":
            raise ConnectionError(body)
        if body == b"fail":
            raise LookupError(body)
        return Reply(200, (), body)

    def successor(self) -> asyncio.Protocol:
        return self.taken

    def began(self, connection: Connection) -> None:
        self.there.add(connection)

    def ended(self, connection: Connection) -> None:
        self.there.discard(connection)


class Link:
    """A connection to a server, from the client's side."""

    def __init__(self) -> None:
        self.server = Server()
        self.transport = Transport()
        self.connection = Connection(self.server, body_size_bytes_max=BODY_MAX)
        self.connection.connection_made(self.transport)

    async def send(self, *pieces: bytes) -> list[bytes]:
        """Feeds these pieces to the connection, and returns the responses."""
        for piece in pieces:
            self.connection.data_received(piece)
        for _ in range(10):
            await asyncio.sleep(0)
        return self.transport.written


async def test_requests_are_answered_in_turn() -> None:
    link = Link()

    assert [b"a", b"b", b"c"] == await link.send(post(b"a"), post(b"b") + post(b"c"))


@pytest.mark.parametrize("at", [80, 100, 2_000])
async def test_a_body_may_come_in_pieces(at: int) -> None:
    link = Link()
    data = post(b"x" * 3_000)

    assert [b"x" * 3_000, b"y"] == await link.send(data[:at], data[at : at + 500], data[at + 500 :] + post(b"y"))


async def test_unusual_request_goes_to_the_successor_with_all_later_bytes() -> None:
    link = Link()
    unusual = post(b"b", b"Expect: 100-continue") + post(b"c")

    assert [b"a"] == await link.send(post(b"a") + unusual)
    assert unusual == link.server.taken.data
    assert link.transport is link.server.taken.transport
    assert link.server.taken is link.transport.protocol
    assert not link.server.there


async def test_a_connection_that_has_ended_is_not_handed_over() -> None:
    link = Link()
    link.transport.close()

    assert [] == await link.send(post(b"a", b"Expect: 100-continue"))
    assert link.transport.protocol is None


async def test_a_connection_that_ends_cancels_its_request() -> None:
    link = Link()
    link.server.may_answer.clear()
    await link.send(post(b"a"))
    link.connection.connection_lost(None)

    assert [] == await link.send()
    assert 1 == link.server.cancelled
    assert not link.server.there


async def test_little_input_is_buffered_while_a_request_is_served() -> None:
    link = Link()
    link.server.may_answer.clear()
    await link.send(post(b"a"), post(b"x" * UNREAD_SIZE_BYTES_MAX))
    assert not link.transport.has_reader

    link.server.may_answer.set()

    assert [b"a", b"x" * UNREAD_SIZE_BYTES_MAX] == await link.send()
    assert link.transport.has_reader


async def test_client_that_does_not_read_gets_no_further_responses() -> None:
    link = Link()
    link.connection.pause_writing()
    assert [] == await link.send(post(b"a"))

    link.connection.resume_writing()

    assert [b"a"] == await link.send()


async def test_client_that_does_not_read_does_not_delay_shutdown() -> None:
    link = Link()
    link.connection.pause_writing()
    link.connection.close()

    assert link.transport.is_aborted


async def test_disconnected_client_gets_no_response() -> None:
    link = Link()

    assert [] == await link.send(post(b"gone"))
    assert link.transport.is_aborted


async def test_nothing_is_written_once_the_connection_closes() -> None:
    link = Link()

    async def pieces() -> AsyncGenerator[bytes, None]:
        yield b"1"
        link.transport.close()
        yield b"2"

    async def answer(_: Request) -> Reply:
        return Reply(200, (), b"", pieces())

    link.server.answer = answer
    await link.send(post(b"a"))
    assert link.connection.serving is not None
    await link.connection.serving

    assert [b"", b"1\r\n1\r\n"] == link.transport.written


async def test_internal_error_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    link = Link()

    assert [b"the node failed; see its log", b"a"] == await link.send(post(b"fail"), post(b"a"))
    assert "http.failed" in caplog.text


async def test_internal_error_in_a_stream_ends_its_connection(caplog: pytest.LogCaptureFixture) -> None:
    link = Link()

    async def pieces() -> AsyncGenerator[bytes, None]:
        yield b"1"
        raise LookupError

    async def answer(_: Request) -> Reply:
        return Reply(200, (), b"", pieces())

    link.server.answer = answer

    assert [b"", b"1\r\n1\r\n"] == await link.send(post(b"a"))
    assert link.transport.is_closed
    assert "http.failed" in caplog.text


@pytest.mark.slow
async def test_stream_that_is_never_read_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "GONE_AFTER_S", 2)
    has_ended = asyncio.Event()

    async def pieces() -> AsyncGenerator[bytes, None]:
        try:
            while True:
                yield bytes(64 * 1024)
        finally:
            has_ended.set()

    class Streaming(Server):
        async def _answer(self, request: Request) -> Reply:
            return Reply(200, (), b"", pieces())

    owner = Streaming()
    loop = asyncio.get_running_loop()
    server = await loop.create_server(lambda: Connection(owner, body_size_bytes_max=BODY_MAX), "127.0.0.1", 0)
    with socket.create_connection(server.sockets[0].getsockname()) as client:
        client.sendall(post(b""))
        async with asyncio.timeout(30):
            await has_ended.wait()
        assert set() == owner.there
    server.close()
