"""Three JVM nodes of Pekko Distributed Data with durable counters, behind a line protocol (`pekko_node`).

A write is acknowledged once this node's disk or a majority has it. Both are Pekko's own consistency levels.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from benchmarks.processes import Children, Server
from benchmarks.systems.base import NODES
from crdtmesh.trial.local_node import free_ports

NAME = "Pekko Distributed Data"
PROGRAMS = ("java", "javac", "mvn")

_SOURCE: Final = Path(__file__).parent / "pekko_node"
# Options that lmdb's Java binding needs on newer JVMs.
_OPENS: Final = ("--add-opens=java.base/java.nio=ALL-UNNAMED", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED")


class Cluster:
    """See `base.Cluster`."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._ports = free_ports(2 * NODES)
        self._folders = [children.folder(f"pekko-{number}") for number in range(NODES)]
        self._classes = _compiled(children)
        self.servers: list[Server] = [self._started(number) for number in range(NODES)]

    @property
    def addresses(self) -> Sequence[str]:
        """The addresses of the nodes' line protocol."""
        return [server.address for server in self.servers]

    async def leader(self) -> int:
        """Returns any node, because the data has no leader."""
        return 0

    def start(self, number: int) -> None:
        """Starts a node again."""
        self.servers[number] = self._started(number)

    def _started(self, number: int) -> Server:
        port, seeds = str(self._ports[number]), [str(each) for each in self._ports[NODES:]]
        command = ["java", *_OPENS, "-cp", self._classes, "Node"]
        arguments = [port, seeds[number], str(self._folders[number]), *seeds]
        return self._children.server(f"pekko-{number}", ["benchmarks.systems.program", port, *command, *arguments])


def _compiled(children: Children) -> str:
    """Compiles the node, and returns its class path."""
    libraries, classes = children.folder("libraries"), children.folder("classes")
    fetch = ["mvn", "-q", "-f", str(_SOURCE), "dependency:copy-dependencies", f"-DoutputDirectory={libraries}"]
    build = ["javac", "-cp", f"{libraries}/*", "-d", str(classes), str(_SOURCE / "Node.java")]
    for command in (fetch, build):
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=sys.stderr)
    return f"{classes}:{libraries}/*"


class Counters:
    """Sends requests as lines, matches responses by number, and fails over to the next node."""

    def __init__(self, addresses: Sequence[str], *, is_majority: bool) -> None:
        self._addresses = addresses
        self._level = "majority" if is_majority else "local"
        self._numbers = itertools.count()
        self._waiting: dict[int, asyncio.Future[str]] = {}
        self._writer: asyncio.StreamWriter | None = None
        self._answers: asyncio.Task[None] | None = None

    async def increment(self, name: str) -> None:
        """Increments a PNCounter."""
        await self._ask(self._level, name)

    async def read(self, name: str) -> int:
        """Returns this node's count."""
        return int(await self._ask("read", name))

    async def close(self) -> None:
        """Ends the connection."""
        if self._writer is not None:
            self._writer.close()

    async def connect(self) -> None:
        """Opens a connection to the first node that accepts it.

        Raises:
            ConnectionError: no node accepts a connection.
        """
        for address in self._addresses:
            host, _, port = address.rpartition(":")
            try:
                reader, self._writer = await asyncio.open_connection(host, int(port))
            except OSError:
                continue
            self._answers = asyncio.create_task(self._read(reader, self._writer))
            return
        raise ConnectionError("no node is there")

    async def _ask(self, request: str, name: str) -> str:
        if self._writer is None:
            await self.connect()
        assert self._writer is not None
        number = next(self._numbers)
        answer = self._waiting[number] = asyncio.get_running_loop().create_future()
        self._writer.write(f"{number} {request} {name}\n".encode())
        text: str = await answer
        if text == "failed":
            raise TimeoutError("the replicator gave up")
        return text

    async def _read(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while line := await reader.readline():
                number, text = line.decode().split()
                self._waiting.pop(int(number)).set_result(text)
        writer.close()
        self._writer = None
        waiting, self._waiting = self._waiting, {}
        for answer in waiting.values():
            answer.set_exception(ConnectionError("the node is gone"))


async def connect(addresses: Sequence[str], number: int, *, is_majority: bool) -> Counters:
    """A client of one node."""
    counters = Counters([*addresses[number:], *addresses[:number]], is_majority=is_majority)
    await counters.connect()
    return counters
