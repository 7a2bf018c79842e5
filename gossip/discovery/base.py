"""The discovery interface: publishes this node, and reports candidates (addresses that may be nodes).

Discovery yields *candidates*: endpoints where a node of the cluster may be listening. Any host on the local network can
forge them, so a candidate is not trusted, and gets only a bounded number of contact attempts.
"""

import abc
import asyncio
import contextlib
from dataclasses import dataclass
from typing import Protocol

from gossip.identity import Endpoint


class OnCandidate(Protocol):
    """Receives the candidates of a discovery."""

    def __call__(self, endpoint: Endpoint, /, alias_of: str = "") -> None:
        """Takes one candidate. `alias_of` names a node that listens there, but announces another address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Announcement:
    """The information that discovery publishes about this node. Nodes with another `cluster` are ignored."""

    cluster: str
    node: str
    endpoint: Endpoint


class Discovery(Protocol):
    """One way to find nodes."""

    async def start(self, announcement: Announcement, on_candidate: OnCandidate) -> None:
        """Starts searching, and announces this node if the method supports it. Waits for neither."""

    async def close(self) -> None:
        """Stops searching and withdraws the announcement. Idempotent."""


class Rounds(abc.ABC):
    """Base class for a `Discovery` that polls for candidates periodically and does not announce this node."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._task: asyncio.Task[None] | None = None

    async def start(self, announcement: Announcement, on_candidate: OnCandidate) -> None:
        """Starts polling. `announcement` is not used."""
        self._task = asyncio.get_running_loop().create_task(self._run(on_candidate))

    async def close(self) -> None:
        """Stops polling."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task
            self._task = None

    async def _run(self, on_candidate: OnCandidate) -> None:
        while True:
            await self._offer(on_candidate)
            await asyncio.sleep(self._interval_s)

    @abc.abstractmethod
    async def _offer(self, on_candidate: OnCandidate) -> None:
        """Looks up the candidates once and passes each to `on_candidate`."""
