"""Length-prefixed messages over a Unix socket, which replace gRPC's transport between processes on one machine.

Both ends use this module. The handshake is in `edge.grpc_api.calls.shortcuts` and `sdk.transport.shortcut`. Memory is
only allocated for bytes that have arrived, and a slow reader pauses the socket without blocking the process.
"""

from __future__ import annotations

import asyncio
import contextvars
import os
import socket
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final, cast

from crdtmesh.common.operating_system import hangup_probe

SHORTCUT_METADATA: Final = "crdtmesh-shortcut"
"""The metadata name under which a call presents the key of its shortcut connection."""

MESSAGE_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
"""The size limit of a message, here and in gRPC.

A whole state travels as one message. An entry's hard limit is 4 MiB, its protobuf encoding is at most twice that, and
the limit leaves as much again for the rest of a batch.
"""

# Above this many unread bytes, reading pauses until half of them are consumed. The largest message always fits.
_UNREAD_BYTES_MAX: Final = MESSAGE_SIZE_BYTES_MAX

HEADER_BYTES: Final = 4

Take = Callable[[bytes], Awaitable[None] | None]
"""Handles a message. Returns an awaitable that must complete before the next message, or None."""


class FramedConnection(asyncio.Protocol):
    """One end of a connection. One task reads, one writes."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._partial = bytearray()
        self._unread: deque[bytes] = deque()
        self._unread_bytes = 0
        self._reader: asyncio.Future[None] | None = None
        self._take: Take | None = None
        # The awaitable that `_take` returned, until the reader waits for it.
        self._pausing: Awaitable[None] | None = None
        self._room: asyncio.Future[None] | None = None
        self._is_paused = False
        self._is_ended = False
        self._has_hung_up = hangup_probe(None)

    async def read(self) -> bytes | None:
        """Returns the next message, or None if the other end has closed or violated the protocol."""
        while not self._unread:
            if self._is_ended:
                return None
            self._reader = self._loop.create_future()
            await self._reader
        return self._next()

    async def each(self, take: Take) -> None:
        """Passes each message to `take` in the loop iteration in which it arrives, until the other end closes.

        Waking a task would cost as much as the message itself, so `take` runs outside this task, in a copy of its
        context.
        """
        run = contextvars.copy_context().run

        def handed(message: bytes) -> Awaitable[None] | None:
            return run(take, message)

        try:
            while True:
                while self._unread:
                    if (pause := handed(self._next())) is not None:
                        await pause
                if self._is_ended:
                    return
                self._take, self._reader = handed, self._loop.create_future()
                await self._reader
                if (pause := self._pausing) is not None:
                    self._pausing = None
                    await pause
        finally:
            self._take = None
            if isinstance(self._pausing, Coroutine):  # the reader was cancelled before it could await this
                self._pausing.close()

    @property
    def has_room(self) -> bool:
        """Whether a message can be sent without waiting."""
        return self._room is None

    @property
    def is_ended(self) -> bool:
        """Whether the other end has closed, even if the event loop has not noticed it yet."""
        return self._is_ended or bool(self._has_hung_up())

    def send(self, message: bytes) -> None:
        """Sends a message. On a closed connection this does nothing, and the reading side reports the closure."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(len(message).to_bytes(HEADER_BYTES, "big") + message)

    async def write(self, message: bytes) -> None:
        """Sends a message, and waits while the write buffer is full."""
        self.send(message)
        if self._room is not None and self._transport is not None and not self._transport.is_closing():
            await self._room

    def end(self) -> None:
        """Closes the sending side of the connection."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write_eof()

    def close(self) -> None:
        """Closes after all buffered data is sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Closes at once."""
        if self._transport is not None:
            self._transport.abort()

    def detach(self) -> socket.socket:
        """Takes the non-blocking socket away from the event loop, and returns it. The caller must close it.

        Raises:
            OSError: the connection has ended or has unread data, or the process has too many open files.
        """
        if self._transport is None or self._is_ended or self._unread or self._partial:
            raise ConnectionError("the connection is not idle")
        detached = socket.socket(fileno=os.dup(self._transport.get_extra_info("socket").fileno()))
        detached.setblocking(False)
        self._transport.abort()
        return detached

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The connection is up."""
        self._transport = cast("asyncio.Transport", transport)
        if (socket := transport.get_extra_info("socket")) is not None:
            self._has_hung_up = hangup_probe(socket.fileno())

    def data_received(self, data: bytes) -> None:
        """Splits received bytes into messages."""
        partial = self._partial
        partial += data
        start, end = 0, len(partial)
        with memoryview(partial) as view:
            while end - start >= HEADER_BYTES:
                size = int.from_bytes(view[start : start + HEADER_BYTES], "big")
                if size > MESSAGE_SIZE_BYTES_MAX:
                    self.abort()
                    return
                after = start + HEADER_BYTES + size
                if after > end:
                    break
                self._unread.append(bytes(view[start + HEADER_BYTES : after]))
                self._unread_bytes += size
                start = after
        if start:
            del partial[:start]
            if self._unread_bytes > _UNREAD_BYTES_MAX and not self._is_paused:
                self._pause(True)
            self._wake()

    def eof_received(self) -> bool:
        """Ends reading. Messages can still be sent to the other end."""
        self._is_ended = True
        self._wake()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """The connection is closed."""
        del error
        self._is_ended = True  # its file descriptor may be reused from here on
        self._wake()
        self.resume_writing()

    def pause_writing(self) -> None:
        """The other end is slow."""
        if self._room is None:
            self._room = self._loop.create_future()

    def resume_writing(self) -> None:
        """The other end has caught up."""
        room, self._room = self._room, None
        if room is not None and not room.done():
            room.set_result(None)

    def _pause(self, is_paused: bool) -> None:
        self._is_paused = is_paused
        if self._transport is not None and not self._transport.is_closing():
            (self._transport.pause_reading if is_paused else self._transport.resume_reading)()

    def _next(self) -> bytes:
        message = self._unread.popleft()
        self._unread_bytes -= len(message)
        if self._is_paused and self._unread_bytes <= _UNREAD_BYTES_MAX // 2:
            self._pause(False)
        return message

    def _wake(self) -> None:
        reader, take = self._reader, self._take
        if reader is None or reader.done():
            return
        if take is not None:
            try:
                while self._unread and self._pausing is None:
                    self._pausing = take(self._next())
            except Exception as error:  # ends the reader
                self._take = self._reader = None
                reader.set_exception(error)
                return
            if self._pausing is None and not self._is_ended:
                return
        self._take = self._reader = None
        reader.set_result(None)
