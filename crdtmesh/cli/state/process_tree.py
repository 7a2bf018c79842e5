"""The processes of a command that `crdtmesh lock` runs, none of which may outlive the lock.

If the process that holds the lock is killed, the lock soon passes to another holder, so a guard then ends the command.
"""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Final
lazy import ctypes

from crdtmesh.common import processes

# Time from SIGTERM to SIGKILL. Another holder may already have the lock during this time.
ENDING_S: Final = 5.0

# SIGKILL is repeated at this interval, because a process may start children while it is being killed.
_KILL_AGAIN_S: Final = 0.1

# A scan of all processes takes some tens of milliseconds.
_SCAN_INTERVAL_S: Final = 1.0

_PR_SET_CHILD_SUBREAPER: Final = 36


class ProcessTree(ABC):
    """A command and its descendants. Create it before the command starts, and call `close` at the end.

    Attributes:
        marker: the name of a variable that must be in the command's environment.
    """

    def __init__(self) -> None:
        self.marker = processes.new_marker("LOCK_HOLDER")
        self._guard = subprocess.Popen(  # noqa: S603 - our own program
            processes.guard_command(self.marker, grace_s=ENDING_S),
            stdin=subprocess.PIPE,
            bufsize=0,
            start_new_session=True,
        )

    def add(self, pid: int) -> None:
        """Records the command's first process, which may clear its environment."""
        self._report(pid)

    async def wait(self, command: asyncio.subprocess.Process) -> int:
        """Waits for the command's first process, and returns its exit code."""
        return await command.wait()

    def send(self, number: int) -> None:
        """Sends a signal to all processes of the command."""
        processes.send(number, self._running())

    async def end(self, command: asyncio.subprocess.Process) -> None:
        """Ends all remaining processes of the command: SIGTERM first, and SIGKILL after `ENDING_S`."""
        self.send(signal.SIGTERM)
        ended = asyncio.ensure_future(self._ended(command))
        try:
            await asyncio.wait((ended,), timeout=ENDING_S)
        finally:
            while not ended.done():
                self.send(processes.KILL)
                await asyncio.wait((ended,), timeout=_KILL_AGAIN_S)

    def close(self) -> None:
        """Stops the guard, the helper process that would end the command if this process died."""
        with self._guard:
            self._guard.kill()

    def _report(self, pid: int) -> None:
        assert self._guard.stdin is not None
        with contextlib.suppress(OSError):  # the guard was killed
            self._guard.stdin.write(b"%d\n" % pid)

    @abstractmethod
    def _running(self) -> list[int]:
        """Returns the ids of the command's processes."""

    @abstractmethod
    async def _ended(self, command: asyncio.subprocess.Process) -> None:
        """Returns when no process of the command is left."""


class _AdoptedTree(ProcessTree):
    """For Linux: this process becomes a subreaper, so it adopts the command's orphans and none can escape.

    psutil cannot replace this. A scan misses a daemon that has left its parent and cleared its environment, and
    `Process.children` fails where `/proc/stat` is hidden, as under systemd's `ProcSubset=pid`.
    """

    def __init__(self) -> None:

        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        super().__init__()
        # Not part of the command: the guard, and children of a program that runs this CLI in-process.
        self._others = frozenset(_children(os.getpid()))

    def _roots(self) -> list[int]:
        return [pid for pid in _children(os.getpid()) if pid not in self._others]

    def _running(self) -> list[int]:
        found = self._roots()
        for pid in found:
            found += _children(pid)
        return list(dict.fromkeys(found))

    async def _ended(self, command: asyncio.subprocess.Process) -> None:
        def reap() -> None:
            # Read twice: /proc may omit a child while another child exits.
            while roots := self._roots() or self._roots():
                with contextlib.suppress(ChildProcessError):
                    os.waitpid(roots[0], 0)

        await command.wait()
        await asyncio.to_thread(reap)


class _ScannedTree(ProcessTree):
    """For systems without subreapers: finds orphans by a marker in their environment, or from earlier scans."""

    def __init__(self) -> None:
        super().__init__()
        self._descendants = processes.Descendants(self._guard.pid, self.marker)
        self._reported: set[int] = set()

    def add(self, pid: int) -> None:
        super().add(pid)
        self._descendants.add(pid)

    async def wait(self, command: asyncio.subprocess.Process) -> int:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_SCAN_INTERVAL_S):
                    return await command.wait()
            self._running()

    def _running(self) -> list[int]:
        found = self._descendants.find()
        for pid in set(found) - self._reported:
            self._report(pid)
        self._reported = set(found)
        return found

    async def _ended(self, command: asyncio.subprocess.Process) -> None:
        await command.wait()
        while self._running():  # noqa: ASYNC110 - only a parent can wait for a process
            await asyncio.sleep(_KILL_AGAIN_S)


def new_tree() -> ProcessTree:
    """Returns the kind of process tree that this system supports, with its cleanup process (the guard) started."""
    return _AdoptedTree() if sys.platform == "linux" else _ScannedTree()


def _children(pid: int) -> list[int]:
    """Returns the children of a process on Linux, including adopted orphans."""
    with contextlib.suppress(OSError):  # the process has exited
        return [int(each) for path in Path(f"/proc/{pid}/task").glob("*/children") for each in path.read_text().split()]
    return []
