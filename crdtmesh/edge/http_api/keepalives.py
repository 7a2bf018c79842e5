"""Heartbeats for server-sent events. Proxies close a silent response, and a page cannot tell it from a lost node."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Final, TypeVar

Answer = TypeVar("Answer")

KEEPALIVE_S: Final = 15.0
"""The longest silence of an event stream. Many proxies allow a minute, and some only half of that."""

HEARTBEAT: Final = b"event: heartbeat\ndata:\n\n"
"""An event that `onmessage` does not receive. `EventSource` hides comments, and events without data, from scripts."""


class Silence:
    """Says that `KEEPALIVE_S` have passed without an answer."""


async def with_silences(answers: AsyncGenerator[Answer]) -> AsyncGenerator[Answer | Silence]:
    """Yields the answers of a stream, and a `Silence` for each quiet interval."""
    async with contextlib.aclosing(answers):
        while True:
            # In a task, because a timeout would cancel the stream.
            pending = asyncio.ensure_future(anext(answers, None))
            try:
                while not pending.done():
                    await asyncio.wait([pending], timeout=KEEPALIVE_S)
                    if not pending.done():
                        yield Silence()
            finally:
                if pending.cancel():
                    await asyncio.wait([pending])
            if (answer := pending.result()) is None:
                return
            yield answer
