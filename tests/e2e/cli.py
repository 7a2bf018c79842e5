"""Runs the command line as a user would."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import tempfile
from dataclasses import dataclass
from typing import Any

from tests.nursery.node import fork
from tests.waits import HANG_S


@dataclass(frozen=True, slots=True)
class Ran:
    """A finished command."""

    code: int
    out: str
    err: str

    def json(self) -> Any:
        """Parses the standard output as JSON."""
        assert self.code == 0, self.err
        return json.loads(self.out)

    def error(self) -> Any:
        """Parses the error that `--format json` prints as the last line of standard error."""
        assert self.code != 0, self.out
        return json.loads(self.err.splitlines()[-1])


async def crdtmesh(*arguments: str, endpoint: str = "", timeout_s: float = HANG_S) -> Ran:
    """Runs one command."""
    with tempfile.TemporaryFile() as errors:
        process = await fork(arguments, _environment(endpoint), errors)
        out = await asyncio.wait_for(process.stdout.read(), timeout_s)
        code = await process.wait()
        errors.seek(0)
        return Ran(code, out.decode(), errors.read().decode())


async def python(*arguments: str, endpoint: str = "", timeout_s: float = HANG_S) -> Ran:
    """Runs a program to its end."""
    process = await start_python(*arguments, endpoint=endpoint)
    out, err = await asyncio.wait_for(process.communicate(), timeout_s)
    assert process.returncode is not None
    return Ran(process.returncode, out.decode(), err.decode())


async def start_python(*arguments: str, endpoint: str = "") -> asyncio.subprocess.Process:
    """Starts a program."""
    return await asyncio.create_subprocess_exec(
        *(sys.executable, *arguments),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env=_environment(endpoint),
    )


def _environment(endpoint: str) -> dict[str, str]:
    found = {key: value for key, value in os.environ.items() if not key.startswith("CRDTMESH_")}
    return {**found, "PYTHONFAULTHANDLER": "1", **({"CRDTMESH_ENDPOINT": endpoint} if endpoint else {})}


async def ended(process: asyncio.subprocess.Process, *, timeout_s: float = HANG_S) -> int | None:
    """Returns the exit code of a program that was asked to stop. If it hangs, fails the test with its stack trace."""
    try:
        await asyncio.wait_for(process.communicate(), timeout_s)
    except TimeoutError:
        process.send_signal(signal.SIGABRT)
        _, errors = await process.communicate()
        raise AssertionError(f"still running after {timeout_s} s\n{errors.decode()}") from None
    return process.returncode


async def eventually(check: Any, *, timeout_s: float = HANG_S) -> Any:
    """Repeats an async check until its result is truthy. On timeout, returns the last result."""
    loop = asyncio.get_running_loop()
    give_up_s = loop.time() + timeout_s
    while True:
        found = await check()
        if found or loop.time() > give_up_s:
            return found
        await asyncio.sleep(0.1)
