"""A simulated machine, made of a folder and environment variables, on which the manual's commands can run."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import sys
from dataclasses import dataclass
from pathlib import Path

from crdtmesh.trial.local_node import free_ports
from tests.nursery.node import Forked, fork
from tests.waits import HANG_S

SCRIPT = Path(sys.executable).with_name("crdtmesh")


@dataclass(frozen=True, slots=True)
class Machine:
    """Runs command lines as a user of that machine would."""

    folder: Path
    environment: dict[str, str]

    @classmethod
    def make(cls, folder: Path, *, cluster: str) -> Machine:
        """Creates a machine with free ports. Its node is named after the folder."""
        folder.mkdir()
        ports = dict(zip(("GOSSIP", "LINK", "GRPC", "HTTP", "JOIN"), free_ports(5), strict=True))
        environment = {
            **{key: value for key, value in os.environ.items() if not key.startswith("CRDTMESH_")},
            **{f"CRDTMESH_{name}_PORT": str(port) for name, port in ports.items()},
            "CRDTMESH_NAME": folder.name,
            "CRDTMESH_CLUSTER": re.sub(r"[^A-Za-z0-9]", "-", cluster),
            "XDG_DATA_HOME": str(folder),
            "XDG_CONFIG_HOME": str(folder / "config"),
        }
        return cls(folder, environment)

    async def run(self, line: str) -> str:
        """Runs a command line that must succeed, and returns its output."""
        process = await self.start(line)
        out, _ = await asyncio.wait_for(process.communicate(), HANG_S)
        assert 0 == process.returncode, f"{line}\n{(self.folder / 'log').read_text()}"
        return out.decode()

    async def start(self, line: str) -> asyncio.subprocess.Process:
        """Starts a command line in the background. Its standard error goes to the file `log`."""
        program, *arguments = shlex.split(line)
        with (self.folder / "log").open("ab") as log:
            return await asyncio.create_subprocess_exec(
                *(str(SCRIPT) if program == "crdtmesh" else program, *arguments),
                cwd=self.folder,
                env=self.environment,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                stderr=log,
            )

    async def start_quickly(self, line: str) -> asyncio.subprocess.Process | Forked:
        """Like `start`, but forks a `crdtmesh` command from a nursery, which saves its imports."""
        program, *arguments = shlex.split(line)
        if program != "crdtmesh":
            return await self.start(line)
        with (self.folder / "log").open("ab") as log:
            return await fork(arguments, self.environment, log, self.folder)
