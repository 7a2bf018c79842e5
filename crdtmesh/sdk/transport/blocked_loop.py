"""Lets streams catch up after user code has blocked the event loop.

Without this, a synchronous consumer would work through all its prefetched messages before it sends an acknowledgement,
or notices that the node wants the messages back.
"""

import asyncio
from typing import Final

BLOCKED_S: Final = 0.02
"""User code that takes longer is followed by `catch_up`. A full window of faster messages takes about a second."""


async def catch_up() -> None:
    """Pauses briefly. One loop iteration is not enough, because a message passes through several tasks and a thread."""
    await asyncio.sleep(0.001)
