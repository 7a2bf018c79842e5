"""The WebSocket of an editor, once it is open: takes messages one after the other, and sends others within a bound.

asyncio calls it with the received bytes, and it calls the door. The tasks and queues of a general server between these
would cost as much as the rest of a keystroke's way. A reader that is too slow is closed, and comes back.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from crdtmesh.edge.documents.frames import BINARY, CLOSE, PING, PONG, TEXT, TOO_BIG, BadFrame, FrameReader, frame_of
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# One message: a large picture in a document, or all that an editor wrote while it was away.
MESSAGE_BYTES_MAX: Final = 8 << 20
# Up to here a longer one is read, so that its sender hears why it is refused; beyond, the connection just ends.
READ_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX

# A reader's largest backlog, beside the message that it is taking: a minute of a busy document, or a large picture.
QUEUED_BYTES_MAX: Final = 16 << 20

# Messages that are worked off before others get their turn.
_BUSY_MAX: Final = 16

# A connection that is cut is found out within two of these, so that its editor is gone everywhere within 30 s.
# Providers take a node that has said nothing for 30 s for lost, and don't see the pings of WebSocket itself.
KEEPALIVE_INTERVAL_S: Final = 12.0

# A client that is told to go has so long to take the remaining messages.
CLOSE_TIMEOUT_S: Final = 5.0

_NO_TEXT: Final = 1003
INTERNAL_ERROR: Final = 1011
TRY_AGAIN: Final = 1013
"""Close code: a provider connects again, and both sides bring each other up to date."""

_PING: Final = frame_of(b"", PING)

Wait: TypeAlias = Callable[[], Awaitable[object]]
"""A step that has to be awaited before the next message is taken."""


class Connection(asyncio.Protocol):
    """One connection.

    Args:
        transport: on which the handshake was answered.
        server: the protocol that served the connection until then, and hears of its end.
        still_here: a message that changes nothing, for when nothing else is to be said.
    """

    def __init__(self, transport: asyncio.Transport, server: asyncio.BaseProtocol, *, still_here: bytes) -> None:
        self._transport = transport
        self._server = server
        self._still_here = frame_of(still_here)
        self._loop = asyncio.get_running_loop()
        self._frames = FrameReader(READ_BYTES_MAX)
        self._take: Callable[[bytes], Wait | None] = _take_nothing
        # Messages that were not taken. While it is held none is: something has to be done before the next one.
        self._unread: deque[tuple[int, bytes]] = deque()
        self._is_held = True
        self._is_paused = False
        self._waiting: asyncio.Task[None] | None = None
        # Frames for which the transport has no room.
        self._unsent: deque[bytes] = deque()
        self._unsent_bytes = 0
        self._has_room = True
        self._is_closing = self._is_broken = False
        # Since the last look: whether anything came and was said, and how much was still to be sent then.
        self._is_heard = True
        self._is_quiet = False
        self._was_unsent = 0
        self._ended = asyncio.Event()
        self._timer = self._loop.call_later(KEEPALIVE_INTERVAL_S, self._check_liveness)
        transport.set_protocol(self)

    # --- methods that the door calls

    def read(self, take: Callable[[bytes], Wait | None]) -> None:
        """Begins to take messages, those first that have come."""
        self._take = take
        self._resume_processing()

    def write(self, frame: bytes) -> None:
        """Sends a frame, or closes the connection when its reader is too far behind."""
        if self._is_closing or self._transport.is_closing():
            return
        self._is_quiet = False
        if self._has_room:
            self._transport.write(frame)
            return
        # The first one may be a whole document, of any size.
        if self._unsent and self._unsent_bytes - len(self._unsent[0]) + len(frame) > QUEUED_BYTES_MAX:
            self._unsent.clear()
            self._unsent_bytes = 0
            self.close(TRY_AGAIN, "the connection is too slow for this document")
            return
        self._unsent.append(frame)
        self._unsent_bytes += len(frame)

    def close(self, code: int, reason: str) -> None:
        """Ends the connection behind the queued messages; the first code and reason count."""
        if self._is_closing:
            return
        # A close frame has 123 bytes for words.
        words = reason.encode()[:123].decode(errors="ignore").encode()
        self.write(frame_of(code.to_bytes(2, "big") + words, CLOSE))
        self._part()

    async def ended(self) -> None:
        """Waits until it has ended."""
        await self._ended.wait()

    # --- methods that asyncio calls

    def data_received(self, data: bytes) -> None:
        """Takes the messages that have come with this."""
        self._is_heard = True
        if self._is_broken:
            return
        try:
            self._unread.extend(self._frames.read(data))
        except BadFrame as error:
            self._is_broken = True
            self.close(error.code, str(error))
        if self._is_closing:
            self._close_if_peer_closed()
        elif not self._is_held:
            self._work()
        elif not self._is_paused:
            self._is_paused = True
            self._transport.pause_reading()

    def pause_writing(self) -> None:
        """The client does not read as fast as it is written to."""
        self._has_room = False

    def resume_writing(self) -> None:
        """It has read most of it."""
        self._has_room = True
        while self._unsent and self._has_room:
            frame = self._unsent.popleft()
            self._unsent_bytes -= len(frame)
            self._transport.write(frame)

    def connection_lost(self, error: Exception | None) -> None:
        """Ends."""
        self._is_closing = True
        self._timer.cancel()
        if self._waiting is not None:
            self._waiting.cancel()
        self._ended.set()
        self._server.connection_lost(error)

    # --- inside

    def _resume_processing(self) -> None:
        """Takes messages again."""
        self._is_held = False
        self._resume()
        self._work()

    def _resume(self) -> None:
        if self._is_paused and not self._transport.is_closing():
            self._is_paused = False
            self._transport.resume_reading()

    def _work(self) -> None:
        """Takes messages until one has to be waited for, or others should get their turn."""
        try:
            for _ in range(_BUSY_MAX):
                if not self._unread:
                    return
                wait = self._handle(*self._unread.popleft())
                if wait is not None:
                    self._hold(wait)
                    return
            self._hold(lambda: asyncio.sleep(0))
        except Exception:
            self._fail()

    def _handle(self, kind: int, content: bytes) -> Wait | None:
        if kind == BINARY and len(content) <= MESSAGE_BYTES_MAX:
            return self._take(content)
        if kind == BINARY:
            self.close(TOO_BIG, f"messages of at most {MESSAGE_BYTES_MAX} bytes expected, got {len(content)}")
        elif kind == TEXT:
            self.close(_NO_TEXT, "binary messages expected")
        elif kind == PING:
            self.write(frame_of(content, PONG))
        elif kind == CLOSE:
            self.write(frame_of(content[:2], CLOSE))
            self._part()
            self._transport.close()
        return None

    def _hold(self, wait: Wait) -> None:
        self._is_held = True
        self._waiting = self._loop.create_task(self._wait(wait))

    async def _wait(self, wait: Wait) -> None:
        try:
            await wait()
        except Exception:
            self._fail()
        else:
            self._resume_processing()

    def _fail(self) -> None:
        logs.event(_LOG, logging.ERROR, "editor.failed", exc_info=True)
        self.close(INTERNAL_ERROR, "the node failed; see its log")

    def _part(self) -> None:
        """Nothing more is said; a client that does not go by itself is cut off."""
        self._is_closing = True
        self._timer.cancel()
        self._loop.call_later(CLOSE_TIMEOUT_S, self._transport.abort)
        self._resume()
        self._close_if_peer_closed()

    def _close_if_peer_closed(self) -> None:
        """Ends when the client has closed, too. It sends its other unread messages again when it comes back."""
        if any(kind == CLOSE for kind, _ in self._unread):
            self._transport.close()
        self._unread.clear()

    def _check_liveness(self) -> None:
        """Ends a connection that is cut, and says on others that the node is still here."""
        unsent = self._transport.get_write_buffer_size()
        if not (self._is_heard or self._is_paused or unsent < self._was_unsent):
            self._transport.abort()
            return
        self._is_heard, self._was_unsent = False, unsent
        if self._is_quiet:
            self.write(self._still_here)
        self.write(_PING)
        self._is_quiet = True
        self._timer = self._loop.call_later(KEEPALIVE_INTERVAL_S, self._check_liveness)


def _take_nothing(_: bytes) -> None:
    """Before it is read."""
