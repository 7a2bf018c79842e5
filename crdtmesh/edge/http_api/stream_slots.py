"""Limits the streamed responses, so that open pages leave connections for calls and health checks."""

from __future__ import annotations

import asyncio
from typing import Final

from crdtmesh.edge.http_api.request import Request

STREAMS_MAX: Final = 1_024
"""The most streams over the network. It equals the limit on watches, because most streams follow one."""


class StreamSlots:
    """Counts the open streams. Clients of the Unix socket are exempt, as they are from the limit on connections."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[object]] = set()

    @property
    def is_full(self) -> bool:
        """Whether a further stream would be refused."""
        return len(self._tasks) >= STREAMS_MAX

    def acquire(self, request: Request) -> bool:
        """Takes a slot until the task that serves the request ends. Returns False if none is free.

        The stream's generator could not free the slot, because it never starts if the client leaves early.
        """
        transport = request.transport
        if transport is None or not isinstance(transport.get_extra_info("sockname"), tuple):
            return True
        if self.is_full:
            return False
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return True
