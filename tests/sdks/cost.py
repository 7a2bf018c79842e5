"""`python -m tests.sdks.cost COMMAND...`: measures the CPU time per call of an SDK's client and host together.

Each argument is the full command of one SDK's program. The programs alternate, so that noise affects all equally.
"""

from __future__ import annotations

import asyncio
import secrets
import shlex
import sys
import tempfile
import time
from pathlib import Path

import psutil

from crdtmesh.trial.local_node import LocalNode
from tests.sdks.driver import Program

ROUNDS = 5
"""The least counts: other programs on the machine only add."""


class Side:
    """One SDK's program with its own node, and its lowest CPU time per call in microseconds."""

    def __init__(self, command: str, node: LocalNode, program: Program) -> None:
        self.command = command
        self._node = node
        self._program = program
        self._done = 0
        self.cost, self.rate = float("inf"), 0.0

    @classmethod
    async def start(cls, command: str, folder: Path) -> Side:
        """Starts the node and the program."""
        name = f"cost-{secrets.token_hex(4)}"
        node = LocalNode(name, folder, cluster=name, arguments=("--discovery", "none"))
        await node.start()
        return cls(command, node, await Program.start(shlex.split(command), node.grpc))

    async def measure(self, count: int, at_once: int) -> None:
        """Times `count` calls, all of which must take effect."""
        command = {"do": "many", "actor": "pn", "action": "do", "argument": [["increment", 1]], "at_once": at_once}
        process = psutil.Process(self._program.pid)
        before, begun = process.cpu_times(), time.monotonic()
        found = await self._program.ask({**command, "count": count})
        after, took = process.cpu_times(), time.monotonic() - begun
        self._done += count
        assert "gives" in found, found
        assert {"gives": self._done} == await self._program.ask({"do": "get", "key": "pn"})
        self.cost = min(self.cost, (after.user + after.system - before.user - before.system) / count * 1e6)
        self.rate = max(self.rate, count / took)

    async def end(self) -> None:
        """Kills the program and the node."""
        await self._program.kill()
        await self._node.kill()


async def main(commands: list[str]) -> None:
    """Prints two lines per command: for 64 calls in flight and for one."""
    with tempfile.TemporaryDirectory() as folder:
        sides = [await Side.start(command, Path(folder)) for command in commands]
        try:
            for at_once, count in ((64, 6_400), (1, 500)):  # the large batch comes first, to warm up JIT compilers
                for side in sides:
                    side.cost, side.rate = float("inf"), 0.0
                for _ in range(ROUNDS):
                    for side in sides:
                        await side.measure(count, at_once)
                for side in sides:
                    print(f"{at_once:3} at once: {side.cost:6.1f} µs a call, {side.rate:6.0f} calls/s  {side.command}")
        finally:
            for side in sides:
                await side.end()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
