"""The batching writer of a stream: items that accumulate during one write become the next message.

If the stream has a shortcut connection (`shortcuts`), an item is sent at once while no write is in progress.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, Generic, TypeVar

from crdtmesh.edge.grpc_api.calls.shortcuts import PassedContext

Item = TypeVar("Item")

# The limit of one stream's unsent bytes. Above it, the client's requests are not read until it has caught up.
QUEUED_BYTES_MAX: Final = 16 * 1024 * 1024


class Pump(Generic[Item]):
    """The outgoing side of one stream.

    Args:
        write: the stream's function for sending one message.
        batches: converts the accumulated items to messages.
        passed: the stream's context if it uses a local Unix socket, on which messages can be sent synchronously.
    """

    def __init__(
        self,
        write: Callable[[Any], Awaitable[None]],
        batches: Callable[[list[Item]], Iterable[Any]],
        *,
        passed: PassedContext | None = None,
    ) -> None:
        self._write = write
        self._batches = batches
        self._passed = passed
        # The Unix socket context (`_passed`) while `run` is idle, so that `put` can send directly; otherwise None.
        self._direct: PassedContext | None = None
        self._failure: Exception | None = None
        self._items: list[Item] = []
        self._queued_bytes = 0
        self._takes_long = False
        self._ready = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._is_ended = False

    def put(self, item: Item, size_bytes: int, *, takes_long: bool = False) -> None:
        """Sends an item, or queues it after others. With `takes_long`, its message is built in a thread."""
        if self._direct is not None and self._direct.has_room and not (self._items or takes_long):
            try:
                for message in self._batches([item]):
                    self._direct.send(message)
            except Exception as error:  # must fail this stream only, not the caller of `put`
                self._failure, self._direct = error, None
                self._ready.set()
            return
        self._items.append(item)
        self._queued_bytes += size_bytes
        self._takes_long |= takes_long
        self._ready.set()
        if self._queued_bytes > QUEUED_BYTES_MAX:
            self._has_room.clear()

    @property
    def has_room(self) -> bool:
        """Whether the queue is below its limit, so that more requests may be read."""
        return self._has_room.is_set()

    async def room(self) -> None:
        """Waits until the queue is below its limit."""
        if not self._has_room.is_set():
            await self._has_room.wait()

    def end(self) -> None:
        """Signals that no more items follow. `run` returns once the queued items are written."""
        self._is_ended = True
        self._ready.set()

    async def run(self) -> None:
        """Writes messages until `end` is called. It is cancelled together with the stream."""
        try:
            await self._write_all()
        finally:
            self.close()

    def close(self) -> None:
        """Frees the unsent items, and breaks the reference cycle of a stream and its pump. Nothing is sent later."""
        self._items = []
        self._batches = lambda items: ()
        self._failure = None

    async def _write_all(self) -> None:
        while True:
            if self._failure is not None:
                raise self._failure
            if not self._items:
                if self._is_ended:
                    return
                self._ready.clear()
                self._direct = self._passed
                await self._ready.wait()
                self._direct = None
                continue
            items, self._items = self._items, []
            self._queued_bytes = 0
            messages = self._batches(items)
            if self._takes_long:
                self._takes_long = False
                messages = await asyncio.to_thread(list, messages)
            for message in messages:
                await self._write(message)
            self._has_room.set()
