"""What `test_pods` shares with other tests."""

from __future__ import annotations

import asyncio
import contextlib


async def pass_on(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copies one direction of a connection. When it ends, the other direction ends too."""
    with contextlib.closing(target), contextlib.suppress(ConnectionError):
        while data := await source.read(1 << 16):
            target.write(data)
            await target.drain()
