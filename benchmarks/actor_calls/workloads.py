"""The work of each case, in terms of the calls that a client module passes in. Every result is checked."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from benchmarks.key_value.workloads import increments, key_of
from benchmarks.load import Job, drive, payload, verify
from benchmarks.measures import Sample


async def measure(
    job: Job, *, echo: Callable[[str, str], Awaitable[str]], increment: Callable[[str], Awaitable[int]]
) -> Sample:
    """Runs the work of `job.case`. Both functions take an actor's name, and `increment` returns the new count."""
    if job.case == "increment":
        return await increments(increment, job)

    async def call(number: int) -> None:
        text = payload(number).decode()
        verify(text, await echo(key_of(number), text))

    return await drive(call, job)
