"""Real nodes whose release can change at each start, and the commands of each node's own release."""

import asyncio
import os
import subprocess
import sys

from crdtmesh.errors import StartError
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.interop.released import ROOT, unpack
from tests.waits import HANG_S

CURRENT = "current"
APPLICATION = "till_app:system"
_SOURCE = """
from crdtmesh.sdk import Context, System, action

system = System("shop")

@system.actor("till", state=dict)
class Till:
    @action
    def sell(self, ctx: Context) -> int:
        ctx.state["sold"] = ctx.state.get("sold", 0) + 1
        return ctx.state["sold"]
"""


class Versions:
    """Nodes of one cluster. `sources` keeps the unpacked releases, so that tests share their byte code."""

    def __init__(self, folder, sources):
        self.nodes = {}
        self._folder = folder
        self._sources = sources
        self._releases = {}
        (folder / "till_app.py").write_text(_SOURCE)

    def _variables(self, release):
        source = ROOT if release == CURRENT else self._sources / release
        if not source.exists():
            unpack(source, release)
        return {"PYTHONPATH": f"{source}{os.pathsep}{self._folder}", "PYTHONSAFEPATH": "1"}

    async def start(self, name, release, *arguments, join=None):
        """Starts or restarts a node. It joins the nodes named in `join`, and by default all others."""
        if name not in self.nodes:
            self.nodes[name] = LocalNode(name, self._folder, cluster="versions", start_timeout_s=HANG_S)
        node = self.nodes[name]
        await node.stop()
        others = [each for each in self.nodes if each != name] if join is None else join
        joins = [f"--join={self.nodes[each].gossip}" for each in others]
        node.arguments = ("--discovery", "static" if joins else "none", *joins, *arguments)
        node._environment.update(self._variables(release))
        self._releases[name] = release
        await node.start()

    async def refusal(self, name, release):
        """Returns the end of the log of a node that must not start."""
        try:
            await self.start(name, release)
        except StartError as error:
            return " ".join(str(error).split())
        raise AssertionError(f"{name} has started on {release}")

    async def form(self, release, *arguments, names="abc"):
        """Starts voters, and gives them a counter with the value 7."""
        for name in names:
            await self.start(name, release, *arguments)
        counter = "state update shop/sold --type PNCounter increment"
        await self.until(names[0], f"{counter} 0 --write to({len(names)})")
        await self.until(names[0], f"{counter} 7 --write all")

    async def python(self, release, *arguments):
        """Starts a program of a release. Its standard output includes its errors."""
        environment = os.environ | self._variables(release)
        return await asyncio.create_subprocess_exec(
            sys.executable, *arguments, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )

    async def command(self, name, line, release=None):
        """Runs a command at a node. Returns its exit code, and its output on one line."""
        arguments = ("-m", "crdtmesh", *line.split(), "--endpoint", self.nodes[name].grpc)
        process = await self.python(release or self._releases[name], *arguments)
        output, _ = await process.communicate()
        return process.returncode, " ".join(output.decode().split())

    async def until(self, name, line, *, says="", lacks=None):
        """Repeats a command until it succeeds with such an output, and returns the output."""
        output = ""

        async def has_succeeded():
            nonlocal output
            code, output = await self.command(name, line)
            if code == 0 and says in output and (lacks is None or lacks not in output):
                return True
            return await asyncio.sleep(0.5, False)

        assert await eventually(has_succeeded), output
        return output

    async def stop(self, names):
        await asyncio.gather(*(self.nodes[name].stop() for name in names))

    async def kill(self):
        await asyncio.gather(*(node.kill() for node in self.nodes.values()))
