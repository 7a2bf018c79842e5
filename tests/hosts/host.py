"""A virtual host: a real node with its own network namespace and small disk, and the faults that can be injected."""

from __future__ import annotations

import asyncio
import contextlib
import os
import resource
import shutil
import signal
import subprocess
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Final

from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.hosts.planted import launcher
from tests.hosts.wire import Wire

# Large enough for thousands of test runs, and small enough to fill quickly.
DISK_SIZE_BYTES: Final = 32 << 20

# Time for strace to report that it has attached to all threads, which takes a second on a loaded machine.
ATTACH_TIMEOUT_S: Final = 15.0

# Nine nodes may start at once on a busy machine, and the tests do not measure speed.
START_TIMEOUT_S: Final = 120.0

# A healthy node responds in milliseconds, but a busy machine may delay it for seconds.
CALL_TIMEOUT_S: Final = 6.0

CONNECTIONS: Final = 2

NO_VARIABLES: Final[Mapping[str, str]] = MappingProxyType({})


class Host:
    """A virtual machine with one node.

    Args:
        number: the host's index, from 0.
        folder: holds all its files.
        wire: its network.
        cluster: the node's cluster name.
        settings: arguments common to all nodes: the mesh size, and the paths of certificates and keys.
        has_disk: whether it gets a small file system of its own instead of a plain folder.
        bug: the bug to plant in the node, or empty.
        release: variables that make the node run the previous release until it is upgraded. Empty for this one.
        start_timeout_s: how long the node may take to become ready.
    """

    def __init__(
        self,
        number: int,
        folder: Path,
        *,
        wire: Wire,
        cluster: str,
        settings: tuple[str, ...],
        has_disk: bool,
        bug: str = "",
        release: Mapping[str, str] = NO_VARIABLES,
        start_timeout_s: float = START_TIMEOUT_S,
    ) -> None:
        self.name = f"h{number}"
        self.number = number
        self._disk = folder / f"disk-{self.name}"
        self._disk.mkdir(parents=True)
        self._has_disk = has_disk
        if has_disk:
            _run("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE_BYTES}", "tmpfs", str(self._disk))
        self._make_node = partial(
            LocalNode,
            self.name,
            folder,
            cluster=cluster,
            arguments=("--data-dir", str(self._disk / "d"), *settings, *wire.arguments(number)),
            launcher=(*wire.launcher(number), *launcher(bug)),
            start_timeout_s=start_timeout_s,
        )
        self._release = release
        self.node = self._make_node(environment=dict(release))
        self._tracer: asyncio.subprocess.Process | None = None
        self._clients: list[Client] = []

    async def start(self) -> None:
        """Starts the node and waits until it is ready."""
        await self.node.start()
        while len(self._clients) < CONNECTIONS:
            self._clients.append(Client(f"unix:{self.node.socket}", timeout=CALL_TIMEOUT_S))
            await self._clients[-1].__aenter__()

    @property
    def client(self) -> Client:
        """A client on the node's Unix socket, which network faults do not affect."""
        return self._clients[0]

    @property
    def client_of_crowd(self) -> Client:
        """A separate connection for black-box clients, whose short timeouts drop the connection to a busy node."""
        return self._clients[1]

    async def close(self) -> None:
        """Kills the node and discards its disk."""
        for client in self._clients:
            await client.__aexit__(None, None, None)
        await self.mend_syncs()
        await self.node.kill()
        if self._has_disk:
            with contextlib.suppress(subprocess.CalledProcessError):
                _run("umount", "--lazy", str(self._disk))
        shutil.rmtree(self._disk, ignore_errors=True)

    # --- fault injection

    async def kill(self) -> None:
        """Kills the node with SIGKILL."""
        await self.node.kill()

    def wipe_disk(self) -> None:
        """Deletes everything that the node has written. The node must not be running."""
        shutil.rmtree(self._disk / "d", ignore_errors=True)

    def pause(self) -> None:
        """Pauses the node with SIGSTOP."""
        self.node.signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resumes the node with SIGCONT."""
        self.node.signal(signal.SIGCONT)

    async def restart(self) -> None:
        """Stops the node with SIGTERM, and starts it again."""
        await self.node.stop()
        await self.node.start()

    async def update(self) -> None:
        """Restarts the node with the current version."""
        await self._restart_with(NO_VARIABLES)

    async def roll_back(self) -> None:
        """Restarts the node with the release that it began with."""
        await self._restart_with(self._release)

    async def _restart_with(self, variables: Mapping[str, str]) -> None:
        await self.node.stop()
        former, self.node = self.node, self._make_node(environment=dict(variables))
        self.node.grpc, self.node.gossip, self.node.links, self.node.http = (
            former.grpc, former.gossip, former.links, former.http,
        )  # fmt: skip
        await self.node.start()

    def fill_disk(self) -> str:
        """Makes writes fail, by filling the file system or by limiting the file size. Returns which method was used."""
        if not self._has_disk:
            resource.prlimit(self.node.pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
            return "RLIMIT_FSIZE 0"
        with (self._disk / "ballast").open("wb", buffering=0) as ballast, contextlib.suppress(OSError):
            while True:
                ballast.write(bytes(1 << 16))
        # Fill the remaining space, which is smaller than one write.
        free = os.statvfs(self._disk).f_bavail
        return f"tmpfs of {DISK_SIZE_BYTES >> 20} MiB, {free} blocks free"

    def free_disk(self) -> None:
        """Frees the disk space. The node only notices after a restart."""
        (self._disk / "ballast").unlink(missing_ok=True)

    async def break_syncs(self) -> None:
        """From now on the kernel answers each sync of the node with EIO.

        Raises:
            RuntimeError: strace can't be attached.
        """
        process = await asyncio.create_subprocess_exec(
            *("strace", "-f", "-p", str(self.node.pid), "-e", "trace=fsync,fdatasync"),
            *("-e", "inject=fsync,fdatasync:error=EIO"),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.PIPE,
        )
        assert process.stderr is not None
        self._tracer = process
        async with asyncio.timeout(ATTACH_TIMEOUT_S):
            line = await process.stderr.readline()
        if b"attached" not in line:
            await self.mend_syncs()
            raise RuntimeError(f"strace: {line.decode(errors='replace').strip()}")

    async def mend_syncs(self) -> int:
        """Lets syncs succeed again, and returns how many had failed."""
        process, self._tracer = self._tracer, None
        if process is None:
            return 0
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.send_signal(signal.SIGINT)
        _, said = await process.communicate()
        return said.count(b"(INJECTED)")


def _run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True)
