"""Actors whose handlers start processes."""

import os
import subprocess

from crdtmesh.sdk import Context, PNCounter, System, action

system = System("laptop")


@system.actor("count", state=PNCounter)
class Count:
    @action
    def add(self, ctx: Context[PNCounter], amount: int) -> int:
        ctx.state.increment(amount)
        return ctx.state.value

    @action
    def start_child(self, ctx: Context[PNCounter]) -> list[int]:
        """Leaves an orphan running. Returns the ids of the host and the orphan."""
        return [os.getpid(), int(subprocess.check_output(["sh", "-c", "sleep 600 > /dev/null 2>&1 & echo $!"]))]
