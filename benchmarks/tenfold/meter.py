"""One run of a feature at one size: its inputs, and the CPU time of its rows."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from benchmarks.load import verify
from benchmarks.processes import Server
from benchmarks.tenfold.workers import Worker
from crdtmesh.replication.state.expiry.expiry import GRACE_MS
from crdtmesh.sdk import Client

T = TypeVar("T")

IN_FLIGHT: Final = 32

PROBES: Final = 30
"""How often a small request is repeated beside the data."""

_POLL_S: Final = 0.04
_IDLE_CPU_S: Final = 0.002  # in one poll
_SETTLE_POLLS_MAX: Final = 500
_WAIT_S_MAX: Final = 300
_REMOVAL_S: Final = GRACE_MS / 1000 + 0.3


def cpu_s(pid: int) -> float:
    """Returns a process's CPU time. This is the clock of `clock_getcpuclockid`, because `/proc` counts in 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


@dataclass
class Run:
    """What a feature is given.

    Attributes:
        pids: the processes whose CPU time counts.
        worker: the program that makes the requests, if this one does not.
        tag: a prefix for names, because the runs of a feature share a node.
        costs_s: the CPU time of one operation, by row.
    """

    node: Server
    client: Client
    pids: list[int]
    worker: Worker
    size: int
    tag: str
    rng: random.Random
    costs_s: dict[str, float] = field(default_factory=dict)

    def names(self, prefix: str = "") -> list[str]:
        """Returns `size` distinct names of varying length, in random order."""
        numbers = self.rng.sample(range(self.size), self.size)
        return [f"{self.tag}{prefix}{self.rng.getrandbits(self.rng.randint(8, 64)):x}-{each}" for each in numbers]

    @contextlib.asynccontextmanager
    async def row(self, name: str, operations: int = 0) -> AsyncIterator[None]:
        """Measures a block, with the background work that it causes. It has `size` operations by default."""
        gc.collect()  # or this row would pay for the garbage of the earlier ones
        before_s = await self._settled_s()
        yield
        self.costs_s[name] = (await self._settled_s() - before_s) / (operations or self.size)

    @contextlib.asynccontextmanager
    async def deleting_row(self, name: str, operations: int = 0) -> AsyncIterator[None]:
        """Like `row`, and waits for the removal of what the block deleted, which only a long run would include."""
        async with self.row(name, operations):
            yield
            await asyncio.sleep(_REMOVAL_S)

    async def each(self, name: str, items: Iterable[T], call: Callable[[T], Awaitable[Any]]) -> list[Any]:
        """Measures one call for each item, and returns the results."""
        async with self.row(name):
            return await in_lanes(items, call)

    async def probe(self, name: str, request: Callable[[], Awaitable[object]], expected: object) -> None:
        """Measures a small request, whose cost should not depend on `size`. The first one may build an index."""
        verify(expected, await request())
        costs_s = []
        await self._settled_s()
        for _ in range(PROBES):
            before_s = self._cpu_s()
            verify(expected, await request())
            costs_s.append(self._cpu_s() - before_s)
        self.costs_s[name] = sorted(costs_s)[PROBES // 2]

    def _cpu_s(self) -> float:
        return sum(map(cpu_s, self.pids))

    async def _settled_s(self) -> float:
        """Waits until the processes are idle, and returns their CPU time."""
        used_s = self._cpu_s()
        for _ in range(_SETTLE_POLLS_MAX):
            await asyncio.sleep(_POLL_S)
            before_s, used_s = used_s, self._cpu_s()
            if used_s - before_s < _IDLE_CPU_S:
                break
        return used_s


async def in_lanes(items: Iterable[T], call: Callable[[T], Awaitable[Any]]) -> list[Any]:
    """Calls with each item, `IN_FLIGHT` at a time. Returns the results in the order in which the calls ended."""
    waiting, results = iter(items), []

    async def lane() -> None:
        for item in waiting:
            results.append(await call(item))  # noqa: PERF401 - the lanes share the list

    await asyncio.gather(*(lane() for _ in range(IN_FLIGHT)))
    return results


async def until(expected: object, read: Callable[[], Awaitable[object]]) -> None:
    """Polls until background work has produced a result."""
    async with asyncio.timeout(_WAIT_S_MAX):
        while await read() != expected:  # noqa: ASYNC110 - the work is in another process
            await asyncio.sleep(2 * _POLL_S)


async def count(items: AsyncIterator[Any]) -> int:
    """Returns the number of items."""
    return len([None async for _ in items])
