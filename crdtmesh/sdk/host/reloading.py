"""`crdtmesh up --reload`: hosts that follow the files of their actors.

`python -m crdtmesh.sdk.host.reloading` takes the arguments of a host and runs one in a child process. The child tells
which files it has imported below the current folder. When one of them changes, a second host starts beside the first.
As soon as the node has taken its actors, the first one is asked to leave; it ends its turns, so no call fails, and its
jobs have the drain timeout to finish. A host that can't load its actors says why, and the one before it goes on.

A node refuses an actor that two hosts declare as different things. Then the first host has to leave before the second
one is taken.

Only imported files are looked at, so it does not matter how many others the folder holds.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import json
import logging
import os
import signal
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from crdtmesh.observability import logs

log = logging.getLogger("crdtmesh.sdk.host")

PERIOD_S: Final = 0.3
"""How often the files are looked at: 20,000 of them take 50 ms."""

Stamp: TypeAlias = tuple[int, int, int] | None
"""When a file was changed, its size and its inode; None where it is gone, as while an editor saves it."""


class _Worker:
    """A host in a child process."""

    def __init__(self, process: asyncio.subprocess.Process, reports: asyncio.StreamReader) -> None:
        self.process = process
        self.files: set[str] = set()
        self._is_leaving = False
        self.verdict: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.ending = asyncio.create_task(self._end(reports))
        """Gives the exit code, once the process has ended and all that it told is read."""

    async def _end(self, reports: asyncio.StreamReader) -> int:
        async for line in reports:
            told = json.loads(line)
            if isinstance(told, str):
                self.files.add(told)
            elif not self.verdict.done():
                self.verdict.set_result(told[0])
        if not self.verdict.done():
            self.verdict.set_result("")
        return await self.process.wait()

    def leave(self, *, is_hurried: bool = False) -> None:
        """Asks the host to finish its jobs and turns and exit. Only a hurried request sends a second signal."""
        if is_hurried or not self._is_leaving:
            self._is_leaving = True
            with contextlib.suppress(ProcessLookupError):
                self.process.terminate()


class _Reloader:
    """Keeps one host running, and puts a new one in its place when its files change."""

    def __init__(self, arguments: Iterable[str], parent: int | None) -> None:
        self._arguments = list(arguments)
        self._parent = parent
        self._workers: list[_Worker] = []
        self._is_stopping = False

    async def run(self, node: int | None) -> int:
        """Returns the exit code of the host that ended by itself, or 0 after a stop.

        Args:
            node: the descriptor by which the node holds back the first host.
        """
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._signalled)
        current = await self._start(node)
        seen: dict[str, Stamp] = {}
        # Of the latest host that failed: it may have done so in a file that the one before has never seen.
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
            files = current.files | broken
            now = _stamps(files)
            changed = [path for path, stamp in now.items() if stamp != seen.setdefault(path, stamp)]
            if not changed or self._is_stopping:
                continue
            seen = await _settled(files)
            _forget_bytecode(changed)
            logs.event(log, logging.INFO, "host.reloading", files=", ".join(map(os.path.relpath, changed))[:200])
            new = await self._start()
            if await self._is_taken(new, current):
                current, broken = new, set()
            else:
                broken = new.files

    async def _start(self, node: int | None = None) -> _Worker:
        reader, writer = os.pipe()
        passed = [writer] if node is None else [writer, node]
        held = [] if node is None else ["--node-fd", str(node)]
        command = [sys.executable, "-m", "crdtmesh.sdk.host", *self._arguments, *held, "--reports-fd", str(writer)]
        try:
            process = await asyncio.create_subprocess_exec(*command, "--parent-pid", str(os.getpid()), pass_fds=passed)
        finally:
            for descriptor in passed:
                os.close(descriptor)
        reports = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reports), os.fdopen(reader, "rb")
        )
        worker = _Worker(process, reports)
        self._workers = [*(each for each in self._workers if each.process.returncode is None), worker]
        if self._is_stopping:
            worker.leave()
        return worker

    async def _is_taken(self, new: _Worker, current: _Worker) -> bool:
        """Has the new host take over, or leaves the current one in its place."""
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
    """The files as they are when nothing writes them any more: an editor, or a checkout, changes several."""
    before = _stamps(files)
    while True:
        await asyncio.sleep(PERIOD_S / 3)
        now = _stamps(files)
        if now == before:
            return now
        before = now


def _forget_bytecode(files: Iterable[str]) -> None:
    """Python takes a file for unchanged that was saved twice in a second with the same size."""
    for path in files:
        with contextlib.suppress(OSError, NotImplementedError):
            Path(importlib.util.cache_from_source(path)).unlink()


def _without(arguments: Sequence[str], *options: str) -> Iterator[str]:
    """Arguments without some options and their values."""
    given = iter(arguments)
    for argument in given:
        if argument in options:
            next(given)
        else:
            yield argument


def main() -> int:
    """Runs hosts until the first of them ends by itself, or a signal asks for an end; returns the exit code."""
    from crdtmesh.sdk.host.host import parser

    options = parser().parse_args()
    stop_logs = logs.configure(options.log_level, as_json=options.log_format == "json")
    try:
        arguments = _without(sys.argv[1:], "--node-fd", "--parent-pid")
        return asyncio.run(_Reloader(arguments, options.parent_pid).run(options.node_fd))
    finally:
        stop_logs()


if __name__ == "__main__":
    sys.exit(main())
