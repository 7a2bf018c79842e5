"""The pool from which the threads of a blocking client borrow sockets to its node."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final, Generic, TypeVar

import grpc.aio

from crdtmesh.sdk.transport.blocking_sockets import BlockingSocket
from crdtmesh.sdk.transport.unary import STREAMED_FROM

S = TypeVar("S", bound=BlockingSocket)

SOCKETS_MAX: Final = 8
"""Further concurrent calls go through the event loop, which batches them."""

# If no socket could be opened, as with a node on another machine, the next attempt follows after this many calls.
_CALLS_UNTIL_RETRY: Final = 10_000


class SocketPool(Generic[S]):
    """The sockets of one kind that belong to one channel.

    Any thread may call `take` and `give_back`. They need no lock, because they change the list of idle sockets in one
    atomic step. Sockets are opened and closed only on the event loop.

    Args:
        channel: the connected channel.
        open_socket: opens a socket on that channel, or returns None.
    """

    def __init__(self, channel: Any, open_socket: Callable[[Any], Awaitable[S | None]]) -> None:
        self.channel = channel
        self._open_socket = open_socket
        self._loop = asyncio.get_running_loop()
        self._sockets: set[S] = set()
        self._idle: list[S] = []
        self._misses = 0
        self._opening: asyncio.Task[None] | None = None
        self._is_closed = False

    @property
    def is_in_use(self) -> bool:
        """Whether a thread has borrowed a socket."""
        return len(self._idle) < len(self._sockets)

    def take(self) -> S | None:
        """Borrows a socket, or returns None if none is idle. After several such misses, another socket is opened."""
        try:
            return self._idle.pop()
        except IndexError:
            self._misses += 1
        if self._misses >= STREAMED_FROM and len(self._sockets) < SOCKETS_MAX:
            self._misses = 0
            self._loop.call_soon_threadsafe(self._grow)
        return None

    def give_back(self, borrowed: S) -> None:
        """Returns a socket to the pool, which closes it unless it is reusable."""
        if not borrowed.is_reusable:
            self._loop.call_soon_threadsafe(self._discard, borrowed)
            return
        self._idle.append(borrowed)
        if self._is_closed:
            self._loop.call_soon_threadsafe(self.close)

    def close(self) -> None:
        """Closes the idle sockets, and fails the calls on the others."""
        self._is_closed = True
        if self._opening is not None:
            self._opening.cancel()
        with contextlib.suppress(IndexError):
            while True:
                self._discard(self._idle.pop())
        for borrowed in self._sockets:
            borrowed.interrupt()

    def _discard(self, unused: S) -> None:
        self._sockets.discard(unused)
        unused.close()

    def _grow(self) -> None:
        is_opening = self._opening is not None and not self._opening.done()
        if not is_opening and not self._is_closed and len(self._sockets) < SOCKETS_MAX:
            self._opening = self._loop.create_task(self._add())

    async def _add(self) -> None:
        try:
            opened = await self._open_socket(self.channel)
        except grpc.aio.AioRpcError, OSError:
            opened = None
        if opened is None:
            self._misses = -_CALLS_UNTIL_RETRY
        else:
            self._sockets.add(opened)
            self.give_back(opened)
