"""Length-prefixed messages over a Unix socket: the transport between processes of one machine, in place of gRPC's.

Both ends are here. The messages, and the request that opens a connection, stand in `edge.shortcuts` and
`sdk.shortcut`. Bytes are kept only as they arrive, and a reader that is slow stops the socket, not this process.
"""

from __future__ import annotations

import asyncio
import contextvars
import select
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final, cast

SHORTCUT_METADATA: Final = "crdtmesh-shortcut"
"""Under this name a call says by which key its connection is known."""

MESSAGE_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
"""Of gRPC's messages too. A whole state travels as one: the hard limit of an entry is 4 MiB, its protobuf form is at
most twice that, and a batch is cut at the same size."""

# With so much unread the socket is left alone until half of it is: one message of the greatest size may always come.
_UNREAD_BYTES_MAX: Final = MESSAGE_SIZE_BYTES_MAX

_HEADER_BYTES: Final = 4

# Linux tells of an end that is half closed, too.
_HANGUP: Final = getattr(select, "POLLRDHUP", 0)

Take = Callable[[bytes], Awaitable[None] | None]
"""Takes a message; returns an awaitable to wait for before the next one, or None."""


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
        self._hangup = select.poll()

    async def read(self) -> bytes | None:
        """The next message; None when the other end has closed, or broke the rules."""
        while not self._unread:
            if self._is_ended:
                return None
            self._reader = self._loop.create_future()
            await self._reader
        return self._next()

    async def each(self, take: Take) -> None:
        """Hands on each message until the other end has closed, in the turn of the loop in which it came.

        To wake a task for a message costs as much as the message. `take` runs outside of this task, in its context.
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
            if isinstance(self._pausing, Coroutine):  # the reader was cancelled, and nobody waits for it
                self._pausing.close()

    @property
    def has_room(self) -> bool:
        """Whether the other end takes more at once."""
        return self._room is None

    @property
    def is_ended(self) -> bool:
        """Whether the other end has closed, even if the loop has not come to it yet: nobody would read a message."""
        return self._is_ended or bool(self._hangup.poll(0))

    def send(self, message: bytes) -> None:
        """Sends a message. Of a closed connection the reader tells."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(len(message).to_bytes(_HEADER_BYTES, "big") + message)

    async def write(self, message: bytes) -> None:
        """Sends a message, and waits while the other end takes none."""
        self.send(message)
        if self._room is not None and self._transport is not None and not self._transport.is_closing():
            await self._room

    def end(self) -> None:
        """Says that nothing more will be written."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write_eof()

    def close(self) -> None:
        """Closes when all is sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Closes at once."""
        if self._transport is not None:
            self._transport.abort()

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The connection is up."""
        self._transport = cast("asyncio.Transport", transport)
        if (socket := transport.get_extra_info("socket")) is not None:
            self._hangup.register(socket.fileno(), _HANGUP)

    def data_received(self, data: bytes) -> None:
        """Splits the bytes that came into messages."""
        partial = self._partial
        partial += data
        start, end = 0, len(partial)
        with memoryview(partial) as view:
            while end - start >= _HEADER_BYTES:
                size = int.from_bytes(view[start : start + _HEADER_BYTES], "big")
                if size > MESSAGE_SIZE_BYTES_MAX:
                    self.abort()
                    return
                after = start + _HEADER_BYTES + size
                if after > end:
                    break
                self._unread.append(bytes(view[start + _HEADER_BYTES : after]))
                self._unread_bytes += size
                start = after
        if start:
            del partial[:start]
            if self._unread_bytes > _UNREAD_BYTES_MAX and not self._is_paused:
                self._pause(True)
            self._wake()

    def eof_received(self) -> bool:
        """The other end writes no more; messages to it still go out."""
        self._is_ended = True
        self._wake()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """The connection is closed."""
        del error
        self._is_ended = True  # from here on its number may be another one's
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
