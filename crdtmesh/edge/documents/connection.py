"""An editor's WebSocket after the handshake: processes messages in order, and sends through a bounded queue.

This is a plain asyncio protocol that calls the session directly. The tasks and queues of aiohttp's WebSocket would make
a keystroke cost more (docs/internals/design/edge.md#websockets). A reader that is too slow is disconnected, and
its provider reconnects.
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

# The size limit of a message. It fits a large picture, or everything that an editor wrote while it was offline.
MESSAGE_BYTES_MAX: Final = 8 << 20
# A message up to this size is read before it is refused, so that its sender receives the reason. A larger message just
# ends the connection.
READ_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX

# The limit of a reader's backlog, not counting the first queued message. It fits a minute of a busy document, or a
# large picture.
QUEUED_BYTES_MAX: Final = 16 << 20

# The number of messages that are processed before yielding to the event loop.
_BUSY_MAX: Final = 16

# Interval of pings and keepalives. A dead connection is detected within two intervals, so its editor disappears on all
# nodes within 30 s. Yjs clients also consider a node dead after 30 s without a message, and they cannot see WebSocket
# pings.
KEEPALIVE_INTERVAL_S: Final = 12.0

# How long a client has to read the remaining messages after a close frame was queued.
CLOSE_TIMEOUT_S: Final = 5.0

_NO_TEXT: Final = 1003
INTERNAL_ERROR: Final = 1011
TRY_AGAIN: Final = 1013
"""Close code after which a Yjs client reconnects, and both sides synchronize again."""

_PING: Final = frame_of(b"", PING)

Wait: TypeAlias = Callable[[], Awaitable[object]]
"""A step that must be awaited before the next message is processed."""


class Connection(asyncio.Protocol):
    """One WebSocket connection.

    Args:
        transport: the transport on which the handshake was completed.
        server: the protocol that served the connection until then. It is notified when the connection ends.
        still_here: a message without effect, which is sent as a keepalive on an idle connection.
    """

    def __init__(self, transport: asyncio.Transport, server: asyncio.BaseProtocol, *, still_here: bytes) -> None:
        self._transport = transport
        self._server = server
        self._still_here = frame_of(still_here)
        self._loop = asyncio.get_running_loop()
        self._frames = FrameReader(READ_BYTES_MAX)
        self._take: Callable[[bytes], Wait | None] = _take_nothing
        # Received messages that are not processed yet. Processing pauses while `_is_held` is set.
        self._unread: deque[tuple[int, bytes]] = deque()
        self._is_held = True
        self._is_paused = False
        self._waiting: asyncio.Task[None] | None = None
        # Frames that wait because the transport's write buffer is full.
        self._unsent: deque[bytes] = deque()
        self._unsent_bytes = 0
        self._has_room = True
        self._is_closing = self._is_broken = False
        # For the liveness check: whether anything was received since the last check, whether nothing was sent, and the
        # size of the write buffer at that check.
        self._is_heard = True
        self._is_quiet = False
        self._was_unsent = 0
        self._ended = asyncio.Event()
        self._timer = self._loop.call_later(KEEPALIVE_INTERVAL_S, self._check_liveness)
        transport.set_protocol(self)

    # --- methods that the session calls

    def read(self, take: Callable[[bytes], Wait | None]) -> None:
        """Starts passing messages to `take`, beginning with those already received."""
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
        # The first queued frame does not count, because it may be a whole document of any size.
        if self._unsent and self._unsent_bytes - len(self._unsent[0]) + len(frame) > QUEUED_BYTES_MAX:
            self._unsent.clear()
            self._unsent_bytes = 0
            self.close(TRY_AGAIN, "the connection is too slow for this document")
            return
        self._unsent.append(frame)
        self._unsent_bytes += len(frame)

    def close(self, code: int, reason: str) -> None:
        """Closes the connection after the queued messages. Only the first call has an effect."""
        if self._is_closing:
            return
        # A close frame has 123 bytes for the reason.
        words = reason.encode()[:123].decode(errors="ignore").encode()
        self.write(frame_of(code.to_bytes(2, "big") + words, CLOSE))
        self._part()

    async def ended(self) -> None:
        """Waits until the connection has ended."""
        await self._ended.wait()

    # --- methods that asyncio calls

    def data_received(self, data: bytes) -> None:
        """Parses received bytes, and processes the complete messages."""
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
        """Sends the queued frames, because the write buffer has drained."""
        self._has_room = True
        while self._unsent and self._has_room:
            frame = self._unsent.popleft()
            self._unsent_bytes -= len(frame)
            self._transport.write(frame)

    def connection_lost(self, error: Exception | None) -> None:
        """Stops the keepalive timer and any pending step, and notifies the server."""
        self._is_closing = True
        self._timer.cancel()
        if self._waiting is not None:
            self._waiting.cancel()
        # Both refer back to this connection, and a reference cycle would stay until a full collection.
        self._waiting, self._take = None, _take_nothing
        self._ended.set()
        self._server.connection_lost(error)

    # --- internals

    def _resume_processing(self) -> None:
        """Resumes reading and processing messages."""
        self._is_held = False
        self._resume()
        self._work()

    def _resume(self) -> None:
        if self._is_paused and not self._transport.is_closing():
            self._is_paused = False
            self._transport.resume_reading()

    def _work(self) -> None:
        """Processes messages until one requires a wait, or until it is time to yield to the event loop."""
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
        """Stops sending, and aborts the connection if the client does not close it in time."""
        self._is_closing = True
        self._timer.cancel()
        self._loop.call_later(CLOSE_TIMEOUT_S, self._transport.abort)
        self._resume()
        self._close_if_peer_closed()

    def _close_if_peer_closed(self) -> None:
        """Closes if the client sent a close frame. Drops its other messages, which it resends after reconnecting."""
        if any(kind == CLOSE for kind, _ in self._unread):
            self._transport.close()
        self._unread.clear()

    def _check_liveness(self) -> None:
        """Aborts a dead connection, or else sends a ping and, if the connection was idle, a keepalive."""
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
    """The placeholder handler until `Connection.read` is called."""
