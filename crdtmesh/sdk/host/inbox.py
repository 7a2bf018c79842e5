"""Reads a host's stream ahead of its turns.

A turn's timeout counts from its arrival, and its cancellation comes after it on the stream. A host that read a batch
only when it had run the previous one would notice neither, and would run a backlog of expired calls.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeAlias

from crdtmesh.sdk.transport.blocked_loop import catch_up
from crdtmesh.sdk.transport.shortcut import ShortCall, each
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

BATCHES_MAX: Final = 8_192
"""Reading pauses at this many batches: one for each turn that a node may have in flight, and one to cancel it."""

# gRPC delivers a few messages in each pause. The limit keeps a steady flow of messages from holding up the turns.
_CATCH_UPS_MAX: Final = 10


Arrival: TypeAlias = tuple[pb.TurnBatch, float]
"""A batch, and the loop's time at which it was read. A named tuple would slow down every call."""


class Inbox:
    """The batches that have been read from the stream `call`, and not taken yet. `on_read` previews each of them."""

    def __init__(self, call: Any, on_read: Callable[[pb.TurnBatch], None]) -> None:
        self._call = call
        self._on_read = on_read
        self._loop = asyncio.get_running_loop()
        self._arrivals: deque[Arrival] = deque()
        self._taker: asyncio.Future[None] | None = None
        self._has_room: asyncio.Event | None = None  # only while reading is paused

    def __len__(self) -> int:
        return len(self._arrivals)

    async def read(self) -> None:
        """Reads until the stream ends.

        Raises:
            grpc.RpcError: the stream broke.
        """
        await each(self._call, self._put)

    async def take(self) -> Arrival:
        """Returns the next batch, and waits for one if necessary."""
        while not self._arrivals:
            if self._has_room is not None:
                self._has_room.set()
                self._has_room = None
            self._taker = self._loop.create_future()
            await self._taker
        return self._arrivals.popleft()

    async def catch_up(self) -> None:
        """Reads what has arrived while handlers blocked the event loop."""
        if isinstance(self._call, ShortCall):
            await asyncio.sleep(0)  # the next iteration reads the socket, but only after it has resumed this task
            await asyncio.sleep(0)
            return
        for _ in range(_CATCH_UPS_MAX):
            count = len(self._arrivals)
            await catch_up()
            if count == len(self._arrivals):
                return

    def _put(self, batch: pb.TurnBatch) -> Awaitable[None] | None:
        self._on_read(batch)
        self._arrivals.append((batch, self._loop.time()))
        if self._taker is not None and not self._taker.done():
            self._taker.set_result(None)
        return None if len(self._arrivals) < BATCHES_MAX else self._room()

    async def _room(self) -> None:
        if self._arrivals:
            self._has_room = asyncio.Event()
            await self._has_room.wait()
