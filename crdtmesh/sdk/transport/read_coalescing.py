"""Reads together all messages that arrived while the reader was busy, so that they can be merged.

A connection buffers thousands of small messages before the node notices that they are not being read. If they were
delivered one at a time, a slow reader would see state that is minutes old.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, Generic, TypeVar

T = TypeVar("T")

JOINED_MIN: Final = 16
"""If at least this many messages are waiting, they are merged. A smaller backlog is delivered one by one."""

BUSY_SHARE: Final = 0.1
"""Fraction of the reader's last processing time for which further messages are collected into its next batch.

A slow reader thus gets its whole backlog at once, and a fast reader hardly waits.
"""

TAKEN_MAX: Final = 1_024
"""The most messages that are read together. Later messages wait at the node, which merges them itself."""


class ReadCoalescer(Generic[T]):
    """Reads the messages of a stream in batches.

    Args:
        read: returns the next message.
    """

    def __init__(self, read: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._read = read
        # A read that did not finish in time. It is kept because cancelling it would cancel the whole call.
        self._next: asyncio.Task[T] | None = None
        self._given_s: float | None = None

    async def take(self) -> list[T]:
        """Returns the next message, and further messages that can be read within a short time; see `BUSY_SHARE`.

        Raises:
            CallError: as the stream does.
        """
        now_s = asyncio.get_running_loop().time
        busy_s = 0.0 if self._given_s is None else now_s() - self._given_s
        taken = [await self._read() if self._next is None else await self._awaited(self._next)]
        until_s = now_s() + BUSY_SHARE * busy_s
        while len(taken) < TAKEN_MAX and (left_s := until_s - now_s()) > 0:
            self._next = asyncio.create_task(self._read())
            await asyncio.wait({self._next}, timeout=left_s)
            if not self._next.done() or self._next.exception() is not None:
                break
            taken.append(await self._awaited(self._next))
        self._given_s = now_s()
        return taken

    async def _awaited(self, message: asyncio.Task[T]) -> T:
        await asyncio.wait({message})
        self._next = None
        return message.result()

    def close(self) -> None:
        """Cancels the pending read. Call this before closing the stream."""
        if self._next is not None and not self._next.cancel() and not self._next.cancelled():
            self._next.exception()  # avoids the warning "exception was never retrieved"
