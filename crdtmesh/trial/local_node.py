"""Runs a node as a local process that can be killed and restarted with its data; for the trial cluster and tests."""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import socket
import sys
from pathlib import Path
from typing import BinaryIO, Final, Protocol

from crdtmesh.errors import StartError

# A loaded machine imports everything in a few seconds; a node that is not ready by then never will be.
START_TIMEOUT_S: Final = 30.0
STOP_TIMEOUT_S: Final = 20.0

# Prefixes of the variables that configure a node, including Spawn's, which may name a real cluster's database.
_SETTINGS: Final = ("CRDTMESH_", "PROXY_", "SPAWN_", "USER_FUNCTION_")

# Ports are chosen below the ephemeral range (from 32768 on Linux, 49152 elsewhere), so that no outgoing connection
# takes the port of a node that is down. Each process starts at a different offset, so two rarely try the same port.
_FIRST_PORT: Final = 12_000
_PORTS: Final = 20_000
_turns = itertools.count(os.getpid() * 997)


def free_ports(count: int) -> list[int]:
    """Returns free loopback ports outside the ephemeral range.

    Raises:
        StartError: too few ports are free.
    """
    tried = (_FIRST_PORT + turn % _PORTS for turn in itertools.islice(_turns, _PORTS))
    found = list(itertools.islice(filter(_is_free, tried), count))
    if len(found) < count:
        raise StartError(f"{count} free ports of 127.0.0.1 expected above {_FIRST_PORT}, {len(found)} found")
    return found


def _is_free(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


class Process(Protocol):
    """The part of `asyncio.subprocess.Process` that a local node needs."""

    @property
    def pid(self) -> int:
        """The process id."""

    @property
    def returncode(self) -> int | None:
        """The exit code, or None while the process runs."""

    @property
    def stdout(self) -> asyncio.StreamReader | None:
        """The process's standard output."""

    async def wait(self) -> int:
        """Waits for the process to exit, and returns its exit code."""


class LocalNode:
    """One `crdtmesh up` on loopback. Its ports stay the same across restarts.

    Args:
        folder: the directory for its data and its log file.
        arguments: further arguments of `up`.
        environment: additional variables. This process's variables are inherited, except for a node's settings.
        launcher: a command prefix that executes the node in its own place, such as `nsenter --net=PATH --`.
        start_timeout_s: how long the node may take to become ready.

    Attributes:
        arguments: used by the next start.
    """

    def __init__(
        self,
        name: str,
        folder: Path,
        *,
        cluster: str,
        arguments: tuple[str, ...] = (),
        environment: dict[str, str] | None = None,
        launcher: tuple[str, ...] = (),
        start_timeout_s: float = START_TIMEOUT_S,
    ) -> None:
        self.name = name
        self.folder = folder
        self.log_path = folder / f"{name}.log"
        self.grpc, self.gossip, self.links, self.http = (f"127.0.0.1:{port}" for port in free_ports(4))
        self.socket = ""
        self.http_socket = ""
        self._cluster = cluster
        self.arguments = arguments
        self._launcher = launcher
        self._start_timeout_s = start_timeout_s
        self._environment = {key: value for key, value in os.environ.items() if not key.startswith(_SETTINGS)}
        self._environment.update(environment or {})
        self._process: Process | None = None
        self._output: asyncio.StreamReader | None = None  # what follows the line with which the node says it is ready
        # Makes a start wait for the previous process, which holds the ports and the data until it has exited.
        self._changing = asyncio.Lock()
        # For subclasses that start a different program: its module and arguments, and the descriptors it inherits.
        self._program: tuple[str, ...] = ("crdtmesh.cli", "up")
        self._inherited: tuple[int, ...] = ()

    @property
    def pid(self) -> int:
        """The id of the running process.

        Raises:
            StartError: the node is not running.
        """
        if self._process is None or self._process.returncode is not None:
            raise StartError(f"node {self.name} is not running; its log is {self.log_path}")
        return self._process.pid

    async def start(self) -> None:
        """Starts the process and waits until it is ready.

        Raises:
            StartError: it ended, or was not ready in time; the message has the end of its log.
        """
        async with self._changing:
            with self.log_path.open("ab") as log:
                self._process = process = await self._begin(log)
        assert process.stdout is not None
        try:
            line = await asyncio.wait_for(process.stdout.readline(), self._start_timeout_s)
        except TimeoutError:
            line = b""
        if not line:
            await self.kill()
            raise StartError(f"node {self.name} did not get ready; the end of {self.log_path}:\n{self.log_tail()}")
        self._output = process.stdout
        ready = json.loads(line)
        self.grpc, self.gossip, self.links, self.http = (ready[key] for key in ("grpc", "gossip", "links", "http"))
        self.socket, self.http_socket = ready["uds"], ready["http_uds"]

    async def kill(self) -> None:
        """Sends SIGKILL to the node's process group. For the node, this is like a power failure."""
        await self._end(signal.SIGKILL)

    async def stop(self) -> int:
        """Sends SIGTERM and waits for the node to exit. Kills it after `STOP_TIMEOUT_S`.

        Returns:
            The exit code.
        """
        return await self._end(signal.SIGTERM)

    async def ended(self) -> int:
        """Waits for a node that exits by itself, such as after `leave`. Kills it after `STOP_TIMEOUT_S`.

        Returns:
            The exit code.
        """
        return await self._end(0)

    def signal(self, number: int) -> None:
        """Sends a signal to the node's process alone, such as SIGSTOP."""
        os.kill(self.pid, number)

    def log_tail(self, lines: int = 15) -> str:
        """The last lines of the log."""
        text = self.log_path.read_text(errors="replace") if self.log_path.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    async def _begin(self, log: BinaryIO) -> Process:
        return await asyncio.create_subprocess_exec(
            *self._command(),
            stdout=asyncio.subprocess.PIPE,
            stderr=log,
            stdin=asyncio.subprocess.DEVNULL,
            env=self._environment,
            start_new_session=True,
            pass_fds=self._inherited,
        )

    async def _end(self, number: int) -> int:
        async with self._changing:
            return await self._end_process(number)

    async def _end_process(self, number: int) -> int:
        process = self._process
        if process is None:
            return 0
        if process.returncode is None:
            _signal_group(process.pid, number, whole=number == signal.SIGKILL)
            try:
                await asyncio.wait_for(process.wait(), STOP_TIMEOUT_S)
            except TimeoutError:
                _signal_group(process.pid, signal.SIGKILL, whole=True)
                await process.wait()
            if self._output is not None:  # the node's children keep its output open until they have ended too
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._output.read(), STOP_TIMEOUT_S)
        self._process = self._output = None
        code = process.returncode
        assert code is not None
        return code

    def _command(self) -> list[str]:
        return [
            *(*self._launcher, sys.executable, "-m", *self._program),
            *("--name", self.name, "--cluster", self._cluster, "--format", "json"),
            *("--data-dir", str(self.folder / self.name), "--bind", "127.0.0.1"),
            *("--gossip-port", _port(self.gossip), "--link-port", _port(self.links)),
            *("--grpc-port", _port(self.grpc), "--http-port", _port(self.http), "--join-port", "0"),
            *self.arguments,
        ]


def _port(address: str) -> str:
    return address.rpartition(":")[2]


def _signal_group(pid: int, number: int, *, whole: bool) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS raises the latter for a group of zombies
        if whole:
            os.killpg(pid, number)
        else:
            os.kill(pid, number)
