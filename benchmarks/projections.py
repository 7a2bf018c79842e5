"""How fast a projection applies events, on three nodes.

`event_cost` compares events with ordinary calls that do the same work. The time of an event includes emitting it.
`catch_up` writes `--jobs` events, each in a call of its own and 20 to a source, and stops the clock when the projection
has applied the last. `rebuild` then runs `crdtmesh actors rebuild` with default options.
"""

from __future__ import annotations

import asyncio
import functools
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from statistics import median
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.load import run_loop, verify
from benchmarks.local_call import host_ready
from benchmarks.measures import Line, Ratio, Sample
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.sdk import Client, Context, System, action, applies, follows

CASES: Final = ("event_cost", "catch_up", "rebuild")

_IN_FLIGHT: Final = 128
_EVENTS_PER_SOURCE: Final = 20
_ROUND_EVENTS: Final = 2_000
_POLL_S: Final = 0.02

system = System("shop")


@dataclass
class Sold:
    """The event."""

    items: int


@dataclass
class Total:
    """The state of a source and of the projection."""

    items: int = 0


@system.actor("till", unnamed=True, state=Total, history="1d")
class Till:
    """A source."""

    @action
    def sell(self, ctx: Context[Total], events: int) -> None:
        """Emits this many events."""
        for _ in range(events):
            ctx.emit(Sold(1))

    @applies
    def sold(self, state: Total, event: Sold) -> None:
        """Counts an event."""
        state.items += event.items


@system.actor("sales", state=Total)
class Sales:
    """The projection."""

    @follows("till", from_start=True)
    def count(self, ctx: Context[Total], event: Sold) -> None:
        """Counts an event."""
        ctx.state.items += event.items

    @action
    def add(self, ctx: Context[Total], event: Sold) -> None:
        """Does the same in an ordinary call."""
        ctx.state.items += event.items

    @action
    def total(self, ctx: Context[Total]) -> int:
        """Returns the count."""
        return ctx.state.items


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs `event_cost` on one mesh, and the other cases on a second."""
    line = functools.partial(
        Line, bench="projections", concurrency=_IN_FLIGHT, server_cpu=None, p50_ms=None, p99_ms=None
    )
    if options.wants("event_cost"):
        calls, events = run_loop(_compare(_start_mesh(children, "cost"), options.pairs))
        rates = [median(sample.rate for sample in side) for side in (calls, events)]
        ratio = Ratio.of(calls, events)
        yield line(
            case="event_cost", subject="events", base="calls", ratio=ratio, base_rate=rates[0], subject_rate=rates[1]
        )
        children.stop_all()
    if options.wants("catch_up") or options.wants("rebuild"):
        timed = functools.partial(line, subject="three nodes", base=None, ratio=None, base_rate=None)
        address = _start_mesh(children, "behind")
        behind_s = run_loop(_catch_up(address, options.jobs))
        yield timed(case="catch_up", subject_rate=behind_s, unit=f"seconds after the last of {options.jobs:,} writes")
        if options.wants("rebuild"):
            began_s = time.monotonic()
            command = (sys.executable, "-m", "crdtmesh.cli", "actors", "rebuild", "shop/sales", "--endpoint", address)
            printed = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
            verify(f"rebuilt 1 actor from {options.jobs} events\n", printed)
            rebuild_s = time.monotonic() - began_s
            yield timed(case="rebuild", subject_rate=rebuild_s, unit=f"seconds for {options.jobs:,} events")


def _start_mesh(children: Children, name: str) -> str:
    """Starts three nodes, and returns the address of the first."""
    start = functools.partial(start_node, children, actors=f"{__name__}:system")
    first = start(f"{name}-1")
    for number in (2, 3):
        start(f"{name}-{number}", join=[str(first.ready["gossip"])])
    time.sleep(3)  # wait until the nodes agree on which node runs each actor
    return str(first.ready["grpc"])


async def _each(count: int, call: Callable[[int], Awaitable[object]]) -> None:
    numbers = iter(range(count))

    async def work() -> None:
        for number in numbers:
            await call(number)
            if number and not number % 20_000:
                progress(f"projections: {number:,} of {count:,} writes")

    await asyncio.gather(*(work() for _ in range(_IN_FLIGHT)))


async def _reach(mesh: Client, expected: int) -> None:
    while (total := await mesh.invoke("shop", "sales", "total")) < expected:  # noqa: ASYNC110 - another process counts
        await asyncio.sleep(_POLL_S)
    verify(expected, total)


async def _compare(address: str, pairs: int) -> tuple[list[Sample], list[Sample]]:
    """Returns the rates of calls and of events in each round."""
    calls: list[Sample] = []
    events: list[Sample] = []
    async with Client(address, timeout=60) as mesh:
        await host_ready(functools.partial(mesh.invoke, "shop", "sales", "total"))

        async def add(_: int) -> None:
            await mesh.invoke("shop", "sales", "add", Sold(1))

        async def sell(number: int) -> None:
            await mesh.invoke("shop", f"till-{number}", "sell", _EVENTS_PER_SOURCE, parent="till")

        for _ in range(pairs):
            for samples, count, call in (
                (calls, _ROUND_EVENTS, add),
                (events, _ROUND_EVENTS // _EVENTS_PER_SOURCE, sell),
            ):
                began_s = time.monotonic()
                await _each(count, call)
                await _reach(mesh, _ROUND_EVENTS * (len(calls) + len(events) + 1))
                samples.append(Sample(rate=_ROUND_EVENTS / (time.monotonic() - began_s)))
    return calls, events


async def _catch_up(address: str, count: int) -> float:
    """Returns the seconds from the last write until the projection has applied it."""
    sources = max(1, count // _EVENTS_PER_SOURCE)
    async with Client(address, timeout=60) as mesh:
        await host_ready(functools.partial(mesh.invoke, "shop", "sales", "total"))
        await _each(count, lambda number: mesh.invoke("shop", f"till-{number % sources}", "sell", 1, parent="till"))
        written_s = time.monotonic()
        progress(f"projections: {await mesh.invoke('shop', 'sales', 'total'):,} events applied at the last write")
        await _reach(mesh, count)
        return time.monotonic() - written_s
