"""The features of the Go and TypeScript SDKs. The programs `sdk_clients/tenfold.*` have one step for each row."""

from __future__ import annotations

from typing import Final

from benchmarks.load import verify
from benchmarks.tenfold.meter import Run

_KEY_STEPS: Final = ("update", "get", "list", "watch", "delete", "compare-and-set", "lock", "fill a map", "look up")
_CALL_STEPS: Final = ("call", "all at once", "job", "publish", "consume", "send", "list calls", "cancel")


async def keys(run: Run) -> None:
    """Entries and locks."""
    await _measure(run, _KEY_STEPS)


async def calls(run: Run) -> None:
    """Calls, jobs and messages."""
    await _measure(run, _CALL_STEPS)


async def _measure(run: Run, steps: tuple[str, ...]) -> None:
    """Runs steps, each of which answers with the number of its right results."""
    names = run.names()
    for step in steps:
        async with run.row(step):
            verify(run.size, await run.worker.ask(step, run.tag, *names))
