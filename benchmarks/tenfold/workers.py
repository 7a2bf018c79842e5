"""Client programs that stay running, so that their start does not hide how their work grows.

A worker reads one line with a JSON list of strings for each request, and answers with one line of JSON. As a program,
this module is the worker that runs `crdtmesh` commands, and it answers with their output.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import sys
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

from benchmarks.processes import ROOT, ChildFailed

_LINE_BYTES_MAX: Final = 64 << 20


class Worker:
    """A worker, which takes requests while it is `running`. Without a command, nothing is started."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command
        self._process: asyncio.subprocess.Process | None = None

    @contextlib.asynccontextmanager
    async def running(self, address: str) -> AsyncIterator[list[int]]:
        """Starts the program with a node's address, and yields the ids of the started processes."""
        if not self._command:
            yield []
            return
        pipe = asyncio.subprocess.PIPE
        process = self._process = await asyncio.create_subprocess_exec(
            *self._command, address, stdin=pipe, stdout=pipe, cwd=ROOT, limit=_LINE_BYTES_MAX
        )
        try:
            yield [process.pid]
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()

    async def ask(self, *words: object) -> Any:
        """Returns the answer to a request."""
        assert self._process and self._process.stdin and self._process.stdout  # noqa: PT018
        self._process.stdin.write(json.dumps([str(word) for word in words]).encode() + b"\n")
        if not (line := await self._process.stdout.readline()):
            raise ChildFailed(f"{self._command[-1]} has ended during {words}")
        return json.loads(line)


def _run_commands(address: str) -> None:
    from crdtmesh.cli.main import cli

    for line in sys.stdin:
        with contextlib.redirect_stdout(io.StringIO()) as output:
            try:
                cli.main([*json.loads(line), "--endpoint", address], prog_name="crdtmesh")
            except SystemExit as end:
                if end.code:
                    raise
        print(json.dumps(output.getvalue()), flush=True)


if __name__ == "__main__":
    _run_commands(sys.argv[1])
