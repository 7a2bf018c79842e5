"""Pace of a reader: messages that came while it was busy are read together, so that they can be joined.

A connection holds thousands of short messages before its node notices that nobody reads them. One after the other they
would show a slow reader the state of minutes ago.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, Generic, TypeVar

T = TypeVar("T")

JOINED_MIN: Final = 16
"""Of fewer messages that came while the reader was busy it sees each: it is soon done with them."""

BUSY_SHARE: Final = 0.1
"""Of the time that the reader was busy, so much goes into the search for more: a quick one waits for nothing."""

TAKEN_MAX: Final = 1_024
"""Messages that are taken together. Later messages wait at the node, which joins them itself."""


class ReadCoalescer(Generic[T]):
    """The messages of a stream, as many together as have come.

    Args:
        read: gives the next message.
    """

    def __init__(self, read: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._read = read
        # The next one, where it did not come in time. A read can't be given up without its call.
        self._next: asyncio.Task[T] | None = None
        self._given_s: float | None = None

    async def take(self) -> list[T]:
        """The next message, and those that have come behind it.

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
        """Gives up the read under way, before its stream is closed."""
        if self._next is not None and not self._next.cancel() and not self._next.cancelled():
            self._next.exception()  # nobody is to be warned that it was not looked at
