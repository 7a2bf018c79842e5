"""The actors of `benchmarks.failover`. They report their host's process id, so that the right node is stopped."""

from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from crdtmesh.sdk import Context, System, action

SYSTEM_NAME: Final = "failover"

system = System(SYSTEM_NAME)


@dataclass
class Count:
    """An opaque state."""

    count: int = 0


@system.actor("account", unnamed=True, state=Count)
class Account:
    """A template of single-writer actors."""

    @action
    def add(self, ctx: Context[Count]) -> list[int]:
        """Counts the call, and returns the count and the host's process id."""
        ctx.state.count += 1
        return [ctx.state.count, os.getpid()]


@system.actor("worker")
class Worker:
    """Runs the job."""

    @action
    async def hold(self, ctx: Context, folder: str) -> None:
        """Creates a file that is named after the host's process id, and never returns."""
        del ctx
        await asyncio.to_thread(Path(folder, str(os.getpid())).touch)
        await asyncio.Event().wait()
