"""Supervisor of the actor host, the child process that runs user code for `up --actors`.

The host is started by exec, and restarted when it dies. While the node starts, the host imports its actors, reports
success, and waits until the node has joined. A new node whose module fails to import therefore never joins.

User code never runs in the node's process, because a blocking handler must not make peers suspect the node. The host
connects to the node's Unix socket like any other host.
"""

import asyncio
import contextlib
import logging
import os
import signal
import socket as sockets
import sys
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

from crdtmesh.node.actors.supervisor import Supervisor, process_options
from crdtmesh.observability import logs

_LOG = logging.getLogger(__name__)

# Exit code of `crdtmesh.sdk.host` if the actors can't be loaded or the node rejected them. A library may exit with the
# same code, so it stops the node only if the actors have never run.
REFUSED_CODE: Final = 2
# A blocking handler stalls all actors of the child. One minute is the default timeout of a call.
BLOCKED_TIMEOUT_S: Final = 60


class HostProcess(Supervisor):
    """Keeps the Python host running until stopped.

    Args:
        actors: `MODULE:SYSTEM`, imported with the current directory on the path.
        socket: the node's Unix socket.
        log_level: passed on to the child.
        has_registered: returns whether the node has accepted a host since it started.
        follows_files: whether the host is replaced when its files change (`sdk.host.reloading`).
    """

    def __init__(
        self,
        actors: str,
        *,
        socket: Path,
        log_level: str,
        stop_timeout_s: float,
        on_refused: Callable[[], None],
        has_registered: Callable[[], bool] = lambda: False,
        follows_files: bool = False,
        keeps_trying: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        super().__init__(actors, stop_timeout_s, on_refused, keeps_trying)
        self._command = [
            *(sys.executable, "-m", "crdtmesh.sdk.host.reloading" if follows_files else "crdtmesh.sdk.host", actors),
            *("--endpoint", f"unix:{socket}", "--parent-pid", str(os.getpid())),
            *("--log-level", log_level, "--log-format", logs.current_format()),
            *("--blocked-timeout", str(BLOCKED_TIMEOUT_S), "--drain-timeout", str(stop_timeout_s)),
        ]
        self._has_registered = has_registered
        self._was_loaded = False
        # The socket to a child that waits for `release`.
        self._held: sockets.socket | None = None
        self._is_released = False
        self._is_announced = False

    async def tried(self) -> None:
        """Waits until the first child has imported its actors, has exited, or has failed to start."""
        await self._is_tried.wait()

    def release(self) -> None:
        """Allows the current child and all later children to connect to the node."""
        self._is_released = True
        if self._held is not None:
            with contextlib.suppress(OSError):  # the child has exited
                self._held.send(b"1")

    def announced(self) -> None:
        """Allows the child to use standard output. Called after the node has printed that it is ready."""
        self._is_announced = True
        if self._held is not None:
            with contextlib.suppress(OSError):
                self._held.shutdown(sockets.SHUT_WR)

    async def _end_child(self, timeout_s: float) -> None:
        self._close_held()
        child = self._child
        if child is None or child.returncode is not None:
            return
        with contextlib.suppress(ProcessLookupError, PermissionError):
            child.terminate()
        await self._await_exit(child, timeout_s)

    async def _await_exit(self, child: asyncio.subprocess.Process, timeout_s: float) -> None:
        """Waits for a child that was asked to exit, and kills it after the timeout."""
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS raises the latter for a group of zombies
            try:
                await asyncio.wait_for(child.wait(), timeout_s)
            except TimeoutError:
                logs.event(_LOG, logging.WARNING, "host.killed", pid=child.pid)
                os.killpg(child.pid, signal.SIGKILL)  # with `--reload` the child only supervises the hosts
                await child.wait()

    def _close_held(self) -> None:
        if self._held is not None:
            self._held.close()
            self._held = None

    async def _start_child(self) -> asyncio.subprocess.Process:
        """Starts a child. Until `release` is called, the child waits before it connects.

        Raises:
            OSError: the system is out of file descriptors, processes or memory.
        """
        command, held = self._command, None
        passed: tuple[int, ...] = ()
        if not self._is_released:
            held, theirs = sockets.socketpair()
            command, passed = [*command, "--node-fd", str(theirs.fileno())], (theirs.fileno(),)
        try:
            child = await self._spawn(command, passed)
        except BaseException:
            if held is not None:
                held.close()
            raise
        finally:
            if held is not None:
                theirs.close()
        self._close_held()
        self._held = held
        # The node's start went on while the child was spawned, and this socket has missed its signals.
        if self._is_released:
            self.release()
        if self._is_announced:
            self.announced()
        return child

    async def _spawn(self, command: Sequence[str], passed: Sequence[int]) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(*command, pass_fds=passed, **process_options(os.environ))

    async def _exit_code(self) -> int:
        """Waits until the current child has exited. A child that was replaced meanwhile does not count."""
        assert self._child is not None
        if self._held is None or await self._has_loaded(self._held):
            self._was_loaded = True
            self._is_tried.set()
        while self._child.returncode is None:
            await self._child.wait()
        return self._child.returncode

    def _is_refusal(self, code: int) -> bool:
        return code == REFUSED_CODE and not (self._was_loaded and self._has_registered())

    async def _has_loaded(self, child: sockets.socket) -> bool:
        """Waits until a child that may not connect yet has imported its actors.

        Returns False if the child exits first.
        """
        child.setblocking(False)
        with contextlib.suppress(ConnectionError):
            return bool(await asyncio.get_running_loop().sock_recv(child, 1))
        return False
