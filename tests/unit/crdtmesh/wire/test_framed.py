"""Framed messages over a local connection."""

from __future__ import annotations

import asyncio
import inspect
import socket
from collections.abc import AsyncIterator, Awaitable, Coroutine
from typing import Any

import pytest

from crdtmesh.wire.framed import MESSAGE_SIZE_BYTES_MAX, FramedConnection
from tests.waits import HANG_S

Pair = tuple[FramedConnection, FramedConnection]


async def _over(end: socket.socket) -> FramedConnection:
    _, connection = await asyncio.get_running_loop().create_unix_connection(FramedConnection, sock=end)
    return connection


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    left, right = socket.socketpair()
    ends = await _over(left), await _over(right)
    yield ends
    for end in ends:
        end.abort()


async def test_messages_arrive_whole_and_in_order(pair: Pair) -> None:
    sent = [b"", b"a", bytes(70_000), b"b" * 1_000_000, b"c"]

    async def write() -> None:
        for message in sent:
            await pair[0].write(message)

    writing = asyncio.create_task(write())
    assert sent == [await pair[1].read() for _ in sent]
    await writing


async def test_a_message_that_comes_byte_by_byte_is_one() -> None:
    connection = FramedConnection()
    for byte in b"\0\0\0\2hi\0\0\0\0":
        connection.data_received(bytes([byte]))

    assert b"hi" == await connection.read()
    assert b"" == await connection.read()


async def test_after_the_end_of_one_half_the_other_still_answers(pair: Pair) -> None:
    await pair[0].write(b"last")
    pair[0].end()
    assert [b"last", None] == [await pair[1].read(), await pair[1].read()]

    await pair[1].write(b"answer")
    pair[1].close()
    assert [b"answer", None] == [await pair[0].read(), await pair[0].read()]


async def test_a_length_beyond_the_limit_closes_before_anything_is_kept() -> None:
    left, right = socket.socketpair()
    connection = await _over(left)
    right.sendall((MESSAGE_SIZE_BYTES_MAX + 1).to_bytes(4, "big"))

    async with asyncio.timeout(HANG_S):
        assert await connection.read() is None
    right.close()


async def test_a_writer_waits_for_a_reader_that_does_not_read(pair: Pair) -> None:
    message = bytes(4 << 20)
    written = 0

    async def write() -> None:
        nonlocal written
        while written < 20:
            await pair[0].write(message)
            written += 1

    writing = asyncio.create_task(write())
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.5):
            await asyncio.shield(writing)
    assert written < 10

    async with asyncio.timeout(HANG_S):
        for _ in range(20):
            assert message == await pair[1].read()
        await writing


async def test_write_to_a_closed_connection_is_detected_by_the_reader(pair: Pair) -> None:
    pair[1].abort()
    async with asyncio.timeout(HANG_S):
        assert await pair[0].read() is None

    await pair[0].write(b"nobody")


async def test_messages_are_delivered_in_order_and_wait_for_a_requested_pause(pair: Pair) -> None:
    taken: list[bytes] = []
    may_go_on = asyncio.Event()

    async def wait() -> None:
        await may_go_on.wait()

    def take(message: bytes) -> Awaitable[None] | None:
        taken.append(message)
        return wait() if message == b"slow" else None

    reading = asyncio.create_task(pair[1].each(take))
    for message in (b"first", b"slow", b"last"):
        await pair[0].write(message)
    await asyncio.sleep(0.01)
    assert [b"first", b"slow"] == taken

    may_go_on.set()
    pair[0].end()
    async with asyncio.timeout(HANG_S):
        await reading
    assert [b"first", b"slow", b"last"] == taken


async def test_exception_in_a_message_handler_ends_only_its_reader(pair: Pair) -> None:
    def take(message: bytes) -> None:
        raise KeyError(message)

    reading = asyncio.create_task(pair[1].each(take))
    await asyncio.sleep(0)
    await pair[0].write(b"bad")
    with pytest.raises(KeyError, match="bad"):
        async with asyncio.timeout(HANG_S):
            await reading
    await pair[0].write(b"next")
    assert b"next" == await pair[1].read()


async def test_cancelled_reader_closes_its_connection() -> None:
    connection = FramedConnection()
    waits: list[Coroutine[Any, Any, None]] = []

    async def wait() -> None:
        """Never begins."""

    def take(_: bytes) -> Awaitable[None]:
        waits.append(wait())
        return waits[0]

    reading = asyncio.create_task(connection.each(take))
    await asyncio.sleep(0)
    connection.data_received(b"\0\0\0\1a")
    reading.cancel()
    await asyncio.wait([reading])
    assert [inspect.CORO_CLOSED] == [inspect.getcoroutinestate(each) for each in waits]
