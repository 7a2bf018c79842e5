"""Implements `crdtmesh up --reload`: restarts the host when the source files of its actors change.

`python -m crdtmesh.sdk.host.reloading` takes the arguments of a host and runs that host in a child process. The child
reports which files it has imported from below the current folder. When one of them changes, a second host starts. Once
the node has accepted its actors, the old host is asked to leave. The old host finishes its turns, so no call fails, and
its jobs have the drain timeout to finish. If the new host can't load its actors, it prints the error and the old host
continues.

If the two hosts define an actor differently, the node accepts the new host only after the old one has left.

Only imported files are polled, so the number of other files in the folder does not matter.
"""

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from crdtmesh.observability import logs
from crdtmesh.sdk.host.process.reporting_host import ReportingHost, forget_bytecode
lazy from crdtmesh.sdk.host.host import parser

log = logging.getLogger("crdtmesh.sdk.host")

PERIOD_S: Final = 0.3
"""How often the files are polled. Polling 20,000 files takes 50 ms."""

Stamp: TypeAlias = tuple[int, int, int] | None
"""A file's modification time, size and inode; None if it is missing, for example while an editor saves it."""


class _Reloader:
    """Keeps one host running, and replaces it when its files change."""

    def __init__(self, arguments: Iterable[str], parent: int | None) -> None:
        self._arguments = list(arguments)
        self._parent = parent
        self._folder = os.path.join(os.getcwd(), "")
        self._workers: list[ReportingHost] = []
        self._is_stopping = False

    async def run(self, node: int | None) -> int:
        """Returns the exit code of the host that ended by itself, or 0 after a stop.

        Args:
            node: the file descriptor on which the first host waits until its node has joined the mesh.
        """
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._signalled)
        current = await self._start(node)
        seen: dict[str, Stamp] = {}
        # Files of the last host that failed to load. The error may be in a file that the running host never imported.
        broken: set[str] = set()
        while True:
            await asyncio.wait((current.ending,), timeout=PERIOD_S)
            if current.ending.done():
                if not self._is_stopping:
                    return current.ending.result()
                await asyncio.wait([worker.ending for worker in self._workers])
                return 0
            if self._parent is not None and os.getppid() != self._parent:
                self._stop()
            files = _project_files(current, self._folder) | broken
            now = _stamps(files)
            changed = [path for path, stamp in now.items() if stamp != seen.setdefault(path, stamp)]
            if not changed or self._is_stopping:
                continue
            seen = await _settled(files)
            forget_bytecode(changed)
            logs.event(log, logging.INFO, "host.reloading", files=", ".join(map(os.path.relpath, changed))[:200])
            new = await self._start()
            if await self._is_taken(new, current):
                current, broken = new, set()
            else:
                broken = _project_files(new, self._folder)

    async def _start(self, node: int | None = None) -> ReportingHost:
        passed = [] if node is None else [node]
        held = [] if node is None else ["--node-fd", str(node)]
        command = [sys.executable, "-m", "crdtmesh.sdk.host", *self._arguments, *held, "--allows-debugger"]
        try:
            worker = await ReportingHost.start([*command, "--parent-pid", str(os.getpid())], passed)
        finally:
            for descriptor in passed:
                os.close(descriptor)
        self._workers = [*(each for each in self._workers if each.process.returncode is None), worker]
        if self._is_stopping:
            worker.leave()
        return worker

    async def _is_taken(self, new: ReportingHost, current: ReportingHost) -> bool:
        """Waits for the new host to register, then stops the current host. Returns False if the new host failed."""
        verdict = await new.verdict
        if verdict:
            current.leave()
            return True
        if not self._is_stopping:
            logs.event(log, logging.WARNING, "host.not_reloaded", code=await new.ending)
        return False

    def _signalled(self) -> None:
        self._stop(is_hurried=self._is_stopping)

    def _stop(self, *, is_hurried: bool = False) -> None:
        self._is_stopping = True
        for worker in self._workers:
            worker.leave(is_hurried=is_hurried)


def _stamps(files: Iterable[str]) -> dict[str, Stamp]:
    found: dict[str, Stamp] = {}
    for path in files:
        try:
            status = os.stat(path)
        except OSError:
            found[path] = None
        else:
            found[path] = status.st_mtime_ns, status.st_size, status.st_ino
    return found


async def _settled(files: set[str]) -> dict[str, Stamp]:
    """Waits until the files stop changing and returns their times, sizes and inodes.

    An editor or a checkout may write several files.
    """
    before = _stamps(files)
    while True:
        await asyncio.sleep(PERIOD_S / 3)
        now = _stamps(files)
        if now == before:
            return now
        before = now


def _project_files(host: ReportingHost, folder: str) -> set[str]:
    """Returns the host's files below a folder, without those of a virtual environment."""
    return {path for path in host.files if path.startswith(folder) and "site-packages" not in path}


def _without(arguments: Sequence[str], *options: str) -> Iterator[str]:
    """Yields the arguments without the given options and their values."""
    given = iter(arguments)
    for argument in given:
        if argument in options:
            next(given)
        else:
            yield argument


def main() -> int:
    """Runs hosts until the current host exits by itself or a signal arrives. Returns the exit code."""
    options = parser().parse_args()
    stop_logs = logs.configure(options.log_level, as_json=options.log_format == "json")
    try:
        arguments = _without(sys.argv[1:], "--node-fd", "--parent-pid")
        return asyncio.run(_Reloader(arguments, options.parent_pid).run(options.node_fd))
    finally:
        stop_logs()


if __name__ == "__main__":
    sys.exit(main())
