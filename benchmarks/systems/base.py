"""What the clusters of all compared systems share."""

from __future__ import annotations

import os
import signal
from typing import Final

from benchmarks.processes import Server

NODES: Final = 3


def kill(server: Server) -> None:
    """Ends a node and all that it started, as a power cut would."""
    os.killpg(server.pid, signal.SIGKILL)
    server.process.wait()
