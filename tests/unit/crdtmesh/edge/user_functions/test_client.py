"""The HTTP client of a user function, against a server that sends prepared bytes."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import socket
from collections.abc import AsyncIterator

import pytest

from crdtmesh.edge.user_functions import client
from crdtmesh.edge.user_functions.addresses import Target
from crdtmesh.edge.user_functions.client import Answer, MalformedAnswer, NoAnswer, Unreachable, UserFunction
from tests.waits import HANG_S

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
ZIPPED = gzip.compress(b"hello", mtime=0)


def sized(body: bytes, head: bytes = OK) -> bytes:
    return b"%bContent-Length: %d\r\n\r\n%b" % (head, len(body), body)


class Peer:
    """A server whose test writes the responses, and a client of it. The host's name has no address in DNS."""

    def __init__(self) -> None:
        self.accepted: list[asyncio.StreamWriter] = []
        self.heads: list[bytes] = []
        self.serving: list[asyncio.Task[None]] = []
        self._requests: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()

    async def start(self) -> asyncio.Server:
        server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.port = server.sockets[0].getsockname()[1]
        self.function = UserFunction(Target("my_function.invalid", self.port, ("127.0.0.1",)))
        return server

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted.append(writer)
        self.serving.append(asyncio.current_task())
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError), contextlib.closing(writer):
            while True:
                self.heads.append(head := await reader.readuntil(b"\r\n\r\n"))
                await reader.readexactly(int(head.partition(b"Content-Length: ")[2].partition(b"\r")[0]))
                self._requests.put_nowait(writer)

    async def begin(self, body: bytes = b"x") -> tuple[asyncio.Task[Answer], asyncio.StreamWriter]:
        """Starts a call, and returns it with the connection on which its request has arrived."""
        call = asyncio.create_task(self.function.post(body))
        return call, await asyncio.wait_for(self._requests.get(), HANG_S)

    async def answer(self, *pieces: bytes, closes: bool = False, body: bytes = b"x") -> Answer:
        """Makes a call whose response arrives in these pieces."""
        call, writer = await self.begin(body)
        for piece in pieces:
            writer.write(piece)
            for _ in range(5):  # lets the client read the piece
                await asyncio.sleep(0)
        if closes:
            writer.close()
        return await asyncio.wait_for(call, HANG_S)


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    made = Peer()
    async with await made.start():
        yield made
        await made.function.close()
        await asyncio.wait_for(asyncio.gather(*made.serving), HANG_S)


def pieces_of(data: bytes, is_split: bool) -> list[bytes]:
    """Returns a response in one piece, or its head and its body."""
    head, end, body = data.partition(b"\r\n\r\n")
    return [head + end, body] if is_split else [data]


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (sized(b"hello"), Answer(200, b"hello")),
        (sized(b""), Answer(200, b"")),
        (OK + b"content-length:2\r\n\r\nhi", Answer(200, b"hi")),
        (sized(b"hi", b"HTTP/1.0 200 OK\r\n"), Answer(200, b"hi")),
        (sized(b"hi", b"HTTP/1.1 500 \r\n"), Answer(500, b"hi")),
        (b"HTTP/1.1 204\r\n\r\n", Answer(204, b"")),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + sized(b"hi"), Answer(200, b"hi")),
        (CHUNKED + b"3\r\nabc\r\n2;x=y\r\nde\r\n0\r\nTrailer: x\r\n\r\n", Answer(200, b"abcde")),
        (OK + b"\r\nuntil the end", Answer(200, b"until the end")),
        # A redirect is not followed, and a body is not decompressed.
        (sized(b"", b"HTTP/1.1 307 Moved\r\nLocation: /other\r\n"), Answer(307, b"")),
        (sized(ZIPPED, OK + b"Content-Encoding: gzip\r\n"), Answer(200, ZIPPED)),
    ],
)
async def test_response_is_returned_as_it_was_sent(peer: Peer, data: bytes, expected: Answer, is_split: bool) -> None:
    assert expected == await peer.answer(*pieces_of(data, is_split), closes=True)


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize(
    "data",
    [
        b"SSH-2.0-OpenSSH\r\n\r\n",
        OK + b"Content-Length: -1\r\n\r\n",
        OK + b"Content-Length: 2\r\nContent-Length: 3\r\n\r\nhi",
        OK + b"X: " + b"x" * 20_000 + b"\r\n\r\n",
        CHUNKED + b"-1\r\n",
        OK + b"Content-Length: 1001\r\n\r\n",
        sized(b"x" * 1_001),
        CHUNKED + (b"1f4\r\n" + b"x" * 500 + b"\r\n") * 3,
        OK + b"\r\n" + b"x" * 1_001,
    ],
    ids=lambda value: repr(value)[:70],
)
async def test_invalid_or_oversized_response_is_refused(
    peer: Peer, monkeypatch: pytest.MonkeyPatch, data: bytes, is_split: bool
) -> None:
    monkeypatch.setattr(client, "ANSWER_SIZE_BYTES_MAX", 1_000)

    with pytest.raises(MalformedAnswer):
        await peer.answer(*pieces_of(data, is_split), closes=False)


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize("data", [sized(b"hello")[:-1], CHUNKED + b"3\r\nabc\r\n"], ids=["sized", "chunked"])
async def test_response_that_ends_within_its_body_is_no_answer(peer: Peer, data: bytes, is_split: bool) -> None:
    with pytest.raises(NoAnswer):
        await peer.answer(*pieces_of(data, is_split), closes=True)


async def test_request_is_not_repeated_if_a_reused_connection_ends(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "IDLE_MAX_ALONE_S", HANG_S)
    await peer.answer(sized(b"hi"))

    with pytest.raises(NoAnswer):
        await peer.answer(closes=True)
    assert 1 == len(peer.accepted)
    assert 2 == len(peer.heads)


async def test_request_names_the_host_and_has_no_cookies(peer: Peer) -> None:
    await peer.answer(sized(b"hi", OK + b"Set-Cookie: user=ann\r\n"))
    await peer.answer(sized(b"hi"))

    assert b"Host: my_function.invalid:%d\r\n" % peer.port in peer.heads[1]
    assert b"Content-Type: application/octet-stream\r\n" in peer.heads[1]
    assert b"ann" not in peer.heads[1]


async def test_large_request_causes_no_warning(peer: Peer) -> None:
    assert b"hi" == (await peer.answer(sized(b"hi"), body=bytes(2 << 20))).body


@pytest.mark.parametrize("spare", [sized(b"ann's"), sized(b"ann's")[:-2]], ids=["whole", "begun"])
async def test_spare_response_is_not_given_to_the_next_call(
    peer: Peer, monkeypatch: pytest.MonkeyPatch, spare: bytes
) -> None:
    monkeypatch.setattr(client, "IDLE_MAX_ALONE_S", HANG_S)
    await peer.answer(sized(b"ann's"))
    peer.accepted[0].write(spare)
    await asyncio.sleep(0.01)

    assert b"ben's" == (await peer.answer(sized(b"ben's"))).body


@pytest.mark.parametrize(
    ("is_alone", "limit", "count"),
    [(True, "IDLE_MAX_ALONE_S", 2), (True, "", 1), (False, "IDLE_MAX_S", 2), (False, "IDLE_MAX_ALONE_S", 1)],
)
async def test_idle_limit_depends_on_whether_another_call_is_in_flight(
    peer: Peer, monkeypatch: pytest.MonkeyPatch, is_alone: bool, limit: str, count: int
) -> None:
    for name in ("IDLE_MAX_S", "IDLE_MAX_ALONE_S"):
        monkeypatch.setattr(client, name, 0.001 if name == limit else HANG_S)
    others = [] if is_alone else [(await peer.begin())[0]]
    for _ in range(2):
        await peer.answer(sized(b"hi"))
        await asyncio.sleep(0.005)
    for other in others:
        other.cancel()

    assert count == len(peer.accepted) - len(others)


async def test_most_recently_used_connection_is_reused(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("IDLE_MAX_S", "IDLE_MAX_ALONE_S"):
        monkeypatch.setattr(client, name, HANG_S)
    calls = [await peer.begin() for _ in range(3)]
    for call, writer in calls:
        writer.write(sized(b"hi"))
        await call

    call, writer = await peer.begin()
    call.cancel()
    assert calls[-1][1] is writer


async def test_cancelled_request_is_dropped_although_the_server_does_not_read() -> None:
    loop, size, received = asyncio.get_running_loop(), 64 << 20, 0
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        function = UserFunction(Target("127.0.0.1", listener.getsockname()[1], ("127.0.0.1",)))
        call = asyncio.create_task(function.post(bytes(size)))
        with (await loop.sock_accept(listener))[0] as accepted, contextlib.suppress(ConnectionError):
            await loop.sock_recv(accepted, 1)
            call.cancel()
            await asyncio.wait([call])
            while data := await loop.sock_recv(accepted, 1 << 20):
                received += len(data)
        await function.close()

    assert received < size // 2


async def test_function_that_does_not_listen_is_unreachable() -> None:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        function = UserFunction(Target("127.0.0.1", bound.getsockname()[1], ("127.0.0.1",)))
        for attempt in (function.post(b"x"), function.probe()):
            with pytest.raises(Unreachable):
                await attempt
        await function.close()
