"""Runs real processes as on macOS or Windows; see `sitecustomize.py`. On a real Mac, nothing is simulated."""

import asyncio
import os
import sys
from pathlib import Path

import psutil

from tests.e2e.cli import Ran, eventually

FOLDER = Path(__file__).parent

# Starts `sleep` in the background, and prints its process id.
SLEEPER = "sleep 600 > /dev/null 2>&1 & echo $!"


def variables(platform):
    """Returns the variables that make a process and its children simulate a platform."""
    if sys.platform == platform:
        return {}
    paths = [str(FOLDER), *filter(None, [os.environ.get("PYTHONPATH")])]
    return {"SIMULATED_PLATFORM": platform, "PYTHONPATH": os.pathsep.join(paths)}


class Machine:
    """Runs Python programs and `crdtmesh` on a platform, with further environment variables."""

    def __init__(self, platform, **more):
        own = {key: value for key, value in os.environ.items() if not key.startswith("CRDTMESH_")}
        self._environment = {**own, **variables(platform), **more}

    async def start(self, *arguments):
        return await asyncio.create_subprocess_exec(
            *(sys.executable, *map(str, arguments)),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=self._environment,
        )

    async def python(self, *arguments):
        process = await self.start(*arguments)
        out, err = await process.communicate()
        return Ran(process.returncode, out.decode(), err.decode())

    async def crdtmesh(self, *arguments):
        return await self.python("-m", "crdtmesh.cli", *arguments)


async def ends(pid):
    """Returns whether a process ends soon. If it does not, it is killed."""

    async def has_ended():
        try:
            return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    if await eventually(has_ended, timeout_s=15):
        return True
    psutil.Process(pid).kill()
    return False
