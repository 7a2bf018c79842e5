"""Batching writer of a stream: the items that gather during one write are the next message.

An item that comes while nothing is written leaves at once where the stream has a connection of its own (`shortcuts`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, Generic, TypeVar

from crdtmesh.edge.grpc_api.shortcuts import PassedContext

Item = TypeVar("Item")

# The bytes that one stream may owe its reader. A reader that is slower than this is not read from until it catches up.
QUEUED_BYTES_MAX: Final = 16 * 1024 * 1024


class Pump(Generic[Item]):
    """The outgoing side of one stream.

    Args:
        write: sends one message; the stream's own.
        batches: turns the gathered items into messages.
        passed: the stream's context, if messages can be sent there at once.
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
        # The same, while `run` has nothing to write.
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
        """Sends an item, or queues it behind others; the message of one that takes long is made in a thread."""
        if self._direct is not None and self._direct.has_room and not (self._items or takes_long):
            try:
                for message in self._batches([item]):
                    self._direct.send(message)
            except Exception as error:  # of this stream alone, and not of the sender of the item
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
        """Whether more may be caused at once."""
        return self._has_room.is_set()

    async def room(self) -> None:
        """Waits until the reader has taken enough that more may be caused."""
        if not self._has_room.is_set():
            await self._has_room.wait()

    def end(self) -> None:
        """No more items: `run` returns when the queued ones are written."""
        self._is_ended = True
        self._ready.set()

    async def run(self) -> None:
        """Writes until `end`; cancelled when the stream is."""
        try:
            await self._write_all()
        finally:
            self._items = []  # a stream and its pump are a cycle, which may stay until a full collection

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
