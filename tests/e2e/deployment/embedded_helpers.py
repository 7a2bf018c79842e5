"""What `test_embedded` shares with other tests."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest_asyncio

from crdtmesh.node.data.users_socket import read_hello, users_socket_of
from tests.e2e.cli import eventually


@pytest_asyncio.fixture
async def data(tmp_path: Path) -> AsyncIterator[Path]:
    """A data directory whose node is ended with the test."""
    yield tmp_path / "home"
    await end_node(tmp_path / "home")


async def end_node(data: Path) -> None:
    if (pid := pid_of(data)) is not None:
        os.kill(pid, signal.SIGTERM)
        await eventually(lambda: asyncio.sleep(0, pid_of(data) is None))


def pid_of(data: Path) -> int | None:
    """Returns the embedded node's process id, or None if it is not running."""
    with socket.socket(socket.AF_UNIX) as connection:
        if connection.connect_ex(os.fspath(users_socket_of(data))):
            return None
        try:
            hello = read_hello(connection)
        except OSError:
            return None
        return None if hello is None else hello.pid


ACCOUNT = """
import os
from crdtmesh.sdk import System, action

system = System("shop")

@system.actor("bank")
class Bank:
    @action
    def account(self, ctx):
        return {release}, os.environ["ACCOUNT"]
"""

SERVER = """
import sys, crdtmesh
with crdtmesh.embedded("home", data_dir=sys.argv[1], actors="bank:system"):
    print(flush=True)
    sys.stdin.read()
"""


@pytest_asyncio.fixture
async def start_server(data: Path, tmp_path: Path):
    """Writes a release of the actors, and starts a program for it that stays attached until its input is closed."""
    started = []

    async def start(folder: str, release: object, account: str, on_import: str = "") -> asyncio.subprocess.Process:
        (tmp_path / folder).mkdir(exist_ok=True)
        (tmp_path / folder / "bank.py").write_text(ACCOUNT.format(release=release) + on_import)
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", SERVER, data, cwd=tmp_path / folder, env={**os.environ, "ACCOUNT": account}, **pipes
        )
        started.append(process)
        await process.stdout.readline()
        return process

    yield start
    for process in started:
        await end_server(process)


async def end_server(process: asyncio.subprocess.Process) -> bytes:
    """Returns what the program has logged."""
    process.stdin.close()
    return (await process.communicate())[1]
