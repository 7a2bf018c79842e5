"""The clock and the clients that the handlers of one host reach through their context."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime


class Surroundings:
    """Provides `ctx.now`, `ctx.client` and `ctx.blocking_client`. Create it on the host's event loop.

    Args:
        endpoint: the address of the host's node; None in a test kit that has no node.
        now: returns the time in UTC.
    """

    def __init__(self, endpoint: str | None, now: Callable[[], datetime]) -> None:
        self.now = now
        self._endpoint = endpoint

    async def close(self) -> None:
        """Releases what handlers have opened."""
