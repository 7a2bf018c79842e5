"""An editor's connection: what it receives, what the node accepts from it, and how it closes."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from crdtmesh.edge.documents import connection
from crdtmesh.edge.documents.connection import QUEUED_BYTES_MAX, TRY_AGAIN, Connection, Wait
from crdtmesh.edge.documents.frames import BINARY, CLOSE, PING, PONG, frame_of
from tests.unit.crdtmesh.edge.documents.frames_helpers import masked, read


class Transport:
    """A fake transport that records frames. The test signals backpressure manually."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, bytes]] = []
        self.ends: list[str] = []
        self.is_reading = True
        self.unsent = 0

    def set_protocol(self, _: object) -> None:
        """Does nothing, because the test calls the protocol directly."""

    def write(self, frame: bytes) -> None:
        self.sent += read(frame)

    def get_write_buffer_size(self) -> int:
        return self.unsent

    def is_closing(self) -> bool:
        return bool(self.ends)

    def pause_reading(self) -> None:
        self.is_reading = False

    def resume_reading(self) -> None:
        self.is_reading = True

    def close(self) -> None:
        self.ends.append("close")

    def abort(self) -> None:
        self.ends.append("abort")

    def connection_lost(self, _: object) -> None:
        """Records that the server was notified."""
        self.ends.append("lost")


def made() -> tuple[Transport, Connection]:
    transport = Transport()
    return transport, Connection(cast("Any", transport), cast("Any", transport), still_here=b"here")


async def test_messages_are_sent_in_order_before_the_close() -> None:
    transport, editor = made()
    editor.write(frame_of(b"a"))
    editor.pause_writing()
    editor.write(frame_of(b"b"))
    editor.close(4403, "é" * 100)
    editor.write(frame_of(b"late"))
    assert [(BINARY, b"a")] == transport.sent

    editor.resume_writing()
    words = (4403).to_bytes(2, "big") + "é".encode() * 61
    assert [(BINARY, b"a"), (BINARY, b"b"), (CLOSE, words)] == transport.sent
    editor.data_received(masked(frame_of(words[:2], CLOSE)))
    assert ["close"] == transport.ends


async def test_slow_reader_is_disconnected_but_a_large_document_is_allowed() -> None:
    transport, editor = made()
    editor.pause_writing()
    editor.write(frame_of(bytes(2 * QUEUED_BYTES_MAX)))
    editor.write(frame_of(bytes(QUEUED_BYTES_MAX - 100)))
    editor.write(frame_of(bytes(100)))
    editor.resume_writing()

    [(kind, content)] = transport.sent
    assert (CLOSE, TRY_AGAIN) == (kind, int.from_bytes(content[:2], "big"))


async def test_messages_are_handled_in_order_including_early_messages() -> None:
    transport, editor = made()
    taken: list[bytes] = []
    done = asyncio.Event()

    def take(message: bytes) -> Wait | None:
        taken.append(message)
        return done.wait if message == b"long" else None

    for content in (b"a", b"long", b"b"):
        editor.data_received(masked(frame_of(content)))
    assert ([], False) == (taken, transport.is_reading)
    editor.read(take)
    assert ([b"a", b"long"], True) == (taken, transport.is_reading)
    editor.data_received(masked(frame_of(b"c"))[:3])
    assert not transport.is_reading

    done.set()
    for _ in range(4):
        await asyncio.sleep(0)
    assert ([b"a", b"long", b"b"], True) == (taken, transport.is_reading)


async def test_many_messages_do_not_starve_other_connections() -> None:
    _, editor = made()
    taken: list[bytes] = []
    editor.read(taken.append)
    editor.data_received(masked(frame_of(b"a")) * 100)
    assert len(taken) < 100
    for _ in range(100):
        await asyncio.sleep(0)
    assert 100 == len(taken)


async def test_closing_client_gets_a_reply_and_the_server_is_notified() -> None:
    transport, editor = made()
    editor.read(lambda _: None)
    editor.data_received(masked(frame_of(b"x", PING)) + masked(frame_of(b"\x03\xe8bye", CLOSE)))
    assert ([(PONG, b"x"), (CLOSE, b"\x03\xe8")], ["close"]) == (transport.sent, transport.ends)

    editor.connection_lost(None)
    await editor.ended()
    assert "lost" == transport.ends[-1]


async def test_dead_connection_is_detected_but_a_slow_reader_is_kept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection, "KEEPALIVE_INTERVAL_S", 3600.0)
    transport, editor = made()
    editor.read(lambda _: None)
    editor._check_liveness()
    editor.data_received(masked(frame_of(b"", PONG)))
    transport.unsent = 100
    editor._check_liveness()
    transport.unsent = 50
    editor._check_liveness()
    assert ([], [(PING, b""), (BINARY, b"here")]) == (transport.ends, transport.sent[:2])

    editor._check_liveness()
    assert ["abort"] == transport.ends
