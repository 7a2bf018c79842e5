"""Interface of a compared system: nodes that can be killed and restarted, and replicated counters."""

from __future__ import annotations

import os
import signal
from collections.abc import Sequence
from typing import Final, Protocol

from benchmarks.processes import Children, Server

NODES: Final = 3


class Counters(Protocol):
    """A client of one node. It raises its library's errors, after which the outcome is unknown."""

    async def increment(self, name: str) -> None:
        """Adds one; returns when the system acknowledges it."""

    async def read(self, name: str) -> int:
        """The count, as this node has it."""

    async def close(self) -> None:
        """Ends its connections."""


class Cluster(Protocol):
    """NODES nodes of a system, numbered from 0."""

    def __init__(self, children: Children) -> None:
        """Starts the nodes."""

    @property
    def servers(self) -> Sequence[Server]:
        """The nodes' processes."""

    @property
    def addresses(self) -> Sequence[str]:
        """The addresses for the module's `connect`, starting with those of the nodes."""

    async def leader(self) -> int:
        """Returns the node whose loss costs most, or any node if all are equal."""

    def start(self, number: int) -> None:
        """Starts a node that was killed, with its data."""


def kill(server: Server) -> None:
    """Ends a node and all that it started, as a power cut would."""
    os.killpg(server.pid, signal.SIGKILL)
    server.process.wait()
