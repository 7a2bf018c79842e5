"""A host in a child process, as its supervisor knows it from its `reports`."""

import asyncio
import contextlib
import importlib.util
import json
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from crdtmesh.sdk.host.process.reports import REGISTERED


class ReportingHost:
    """A host that reports its source files and its registration.

    Attributes:
        files: the digest of each source file as the host imported it, by path.
        verdict: the node's first response to the registration; empty if the host ended without one.
        registered: set when the node has accepted the actors, or the host has ended.
        ending: returns the exit code, once the process has ended and all its reports are read.
    """

    def __init__(self, process: asyncio.subprocess.Process, reports: int) -> None:
        self.process = process
        self.files: dict[str, str] = {}
        self.verdict: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.registered = asyncio.Event()
        self.ending = asyncio.create_task(self._read(reports))
        self._is_leaving = False

    @classmethod
    async def start(cls, command: Sequence[str], passed: Sequence[int], **options: Any) -> ReportingHost:
        """Starts a host that inherits the file descriptors in `passed`. The options are those of `subprocess.Popen`."""
        reader, writer = os.pipe()
        try:
            process = await asyncio.create_subprocess_exec(
                *command, "--reports-fd", str(writer), pass_fds=[*passed, writer], **options
            )
        except BaseException:
            os.close(reader)
            raise
        finally:
            os.close(writer)
        return cls(process, reader)

    def leave(self, *, is_hurried: bool = False) -> None:
        """Sends SIGTERM, so that the host finishes its jobs and turns and exits.

        The signal is repeated only if `is_hurried`, because a second signal stops the host immediately.
        """
        if is_hurried or not self._is_leaving:
            self._is_leaving = True
            with contextlib.suppress(ProcessLookupError):
                self.process.terminate()

    async def _read(self, descriptor: int) -> int:
        reports = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reports), os.fdopen(descriptor, "rb")
        )
        async for line in reports:
            report = json.loads(line)
            if isinstance(report, dict):
                self.files |= report
            else:
                self._record(report)
        self._record("")
        return await self.process.wait()

    def _record(self, verdict: str) -> None:
        if not self.verdict.done():
            self.verdict.set_result(verdict)
        if verdict in (REGISTERED, ""):
            self.registered.set()


def forget_bytecode(files: Iterable[str]) -> None:
    """Deletes the cached bytecode of changed files.

    Python would reuse it if a file was edited within the same second and kept its size.
    """
    for path in files:
        with contextlib.suppress(OSError, NotImplementedError):
            Path(importlib.util.cache_from_source(path)).unlink()
