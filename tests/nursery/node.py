"""Nodes and commands that begin as forks of a process that has loaded the program: most of a start is loading it.

From there on nothing differs from `python -m crdtmesh.cli`: each is a process with a session, variables, output and an
end of its own. The manual's tests start nodes and commands by their script, and so does each test that gives its node
variables.
"""

from __future__ import annotations

import asyncio
import atexit
import functools
import itertools
import json
import os
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import BinaryIO

from crdtmesh.trial.local_node import LocalNode, Process
from tests.nursery.process import Order

ROOT = Path(__file__).parents[2]
# Each has another order of its sets, as processes that are started by themselves have.
NURSERIES = 2
_turns = itertools.count()


class NurseryNode(LocalNode):
    """A `LocalNode` without launcher and variables of its own."""

    async def _begin(self, log: BinaryIO) -> Process:
        arguments = self._command()[self._command().index("up") :]
        return await fork(arguments, self._environment, log)


async def fork(arguments: Sequence[str], environment: Mapping[str, str], log: BinaryIO) -> Forked:
    """A process with these arguments of `crdtmesh` and these variables; its errors go to the file."""
    order: Order = {"arguments": [*arguments], "folder": str(Path.cwd()), "environment": {**environment}}
    return await _fork(_nursery(next(_turns) % NURSERIES), order, log)


class Forked:
    """A process, with what `asyncio.subprocess.Process` has."""

    def __init__(self, pid: int, stdout: asyncio.StreamReader, code: asyncio.Task[int]) -> None:
        self.pid = pid
        self.stdout = stdout
        self._code = code

    @property
    def returncode(self) -> int | None:
        return self._code.result() if self._code.done() else None

    async def wait(self) -> int:
        return await asyncio.shield(self._code)


@functools.cache
def _nursery(_: int) -> socket.socket:
    """The endpoint of a nursery, which ends with this process."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.nursery.process", str(theirs.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=theirs.fileno(),  # nothing is printed there; like a node's, it can't be sought in
            cwd=ROOT,
            pass_fds=(theirs.fileno(),),
            start_new_session=True,
        )
    atexit.register(process.wait)
    atexit.register(ours.close)  # the last one goes first
    return ours


async def _fork(door: socket.socket, order: Order, log: BinaryIO) -> Forked:
    ours, theirs = socket.socketpair()
    output, written = os.pipe()
    with theirs:
        socket.send_fds(door, [json.dumps(order).encode()], [theirs.fileno(), written, log.fileno()])
    os.close(written)
    loop = asyncio.get_running_loop()
    stdout = asyncio.StreamReader()
    pipe, _ = await loop.connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(stdout), os.fdopen(output, "rb", buffering=0)
    )
    told, answer = await asyncio.open_unix_connection(sock=ours)
    pid = int(await told.readline())

    async def ended() -> int:
        code = int(await told.readline())
        answer.close()
        pipe.close()
        return code

    return Forked(pid, stdout, asyncio.create_task(ended(), name=f"end of {pid}"))
