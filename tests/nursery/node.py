"""Starts nodes and commands by forking a preloaded process (a "nursery"), because imports dominate startup time.

A fork behaves like `python -m crdtmesh.cli`, with its own session, environment, output and exit code. The manual's
nodes, its recipes and runbooks, and nodes with their own environment variables are real processes instead.
`tests.nursery.host` forks the first actor host of a forked node.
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
# Several nurseries, so that nodes iterate over sets in different orders, as separately started processes do.
NURSERIES = 2
_turns = itertools.count()


class NurseryNode(LocalNode):
    """A `LocalNode` that is forked from a nursery. It supports neither a launcher nor its own variables."""

    async def _begin(self, log: BinaryIO) -> Process:
        arguments = self._command()[self._command().index("up") :]
        return await fork(arguments, self._environment, log)


async def fork(
    arguments: Sequence[str], environment: Mapping[str, str], log: BinaryIO, folder: Path = Path()
) -> Forked:
    """Forks a `crdtmesh` process with these arguments and variables. Its standard error goes to `log`."""
    order: Order = {"arguments": [*arguments], "folder": str(folder.absolute()), "environment": {**environment}}
    return await _fork(_nursery(next(_turns) % NURSERIES), order, log)


class Forked:
    """A forked process with the interface of `asyncio.subprocess.Process`."""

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
    """Starts a nursery that exits with this process, and returns its socket."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.nursery.process", str(theirs.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=theirs.fileno(),  # unused, but must not be seekable, like a node's output
            cwd=ROOT,
            pass_fds=(theirs.fileno(),),
            start_new_session=True,
        )
    atexit.register(process.wait)
    atexit.register(ours.close)  # exit handlers run in reverse order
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
