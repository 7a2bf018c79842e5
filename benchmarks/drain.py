"""CPU time to drain a backlog of durable messages, against the CPU time to publish it.

Three nodes, each with a host, store `--jobs` messages of 100 bytes for one consumer group. In the case `reader`, a
program then reads them. In the other cases, the actor of that name is resumed. The CPU time is that of the nodes and
their hosts. A second line compares the first fifth of the drain with the last, to show any cost of the backlog's size.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Final, NamedTuple

import psutil  # type: ignore[import-untyped]

from benchmarks import local_call
from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children, Server
from crdtmesh.sdk import Client, Context, PNCounter, System, action, listens

CASES: Final = ("reader", "stateless", "counter")

IN_FLIGHT: Final = 64
MESSAGE_BYTES: Final = 100

_PARTS: Final = 5
_POLL_S: Final = 0.25
_TIMEOUT_S: Final = 900.0

system: Final = System("drain")


@system.actor("counter", state=PNCounter)
class Counter:
    """A subscriber that writes its state, and with it the operation id, for each message."""

    @listens("counter")
    def take(self, ctx: Context[PNCounter], text: str) -> None:
        """Counts a message."""
        ctx.state.increment()


@system.actor("stateless")
class Stateless:
    """A subscriber that does nothing."""

    @listens("stateless")
    def take(self, ctx: Context[None], text: str) -> None:
        """Acknowledges a message."""

    @action
    def ping(self, ctx: Context[None]) -> None:
        """Shows that a host has connected."""


class Reading(NamedTuple):
    """The CPU time so far, and how many messages had been drained by then."""

    cpu_s: float
    drained: int

    def cost_since(self, earlier: Reading) -> float:
        """Returns the CPU time for each message since an earlier reading, in seconds."""
        return (self.cpu_s - earlier.cpu_s) / (self.drained - earlier.drained)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs each case on its own nodes."""
    for case in filter(options.wants, CASES):
        with Children(options.scratch_parent) as own:
            yield from run_loop(_measure(start_cluster(own, 3, actors="benchmarks.drain:system"), case, options.jobs))


async def _measure(servers: Sequence[Server], case: str, count: int) -> list[Line]:
    async with Client(str(servers[0].ready["grpc"])) as mesh, asyncio.timeout(_TIMEOUT_S):
        await local_call.host_ready(functools.partial(mesh.invoke, system.name, "stateless", "ping"))
        if case == "reader":
            await mesh.create_subscription(system.name, case, name=case)
        else:
            await mesh.pause_calls(system.name, case)
        await asyncio.sleep(3)  # the other hosts are still starting
        began_s = _cpu_s(servers)
        await _publish(mesh, case, count)
        readings = [Reading(_cpu_s(servers), 0)]
        async for drained in _read(mesh, count) if case == "reader" else _resume(mesh, case, count):
            if drained == count or drained - readings[-1].drained >= count // _PARTS:
                readings.append(Reading(_cpu_s(servers), drained))
                progress(f"drain {case}: {drained:,} of {count:,}")
    publish_s, drain_s = (readings[0].cpu_s - began_s) / count, readings[-1].cost_since(readings[0])
    # The last reading may be of only a few messages.
    last_part = next(each for each in reversed(readings) if count - each.drained >= count // _PARTS)
    growth = readings[1].cost_since(readings[0]) / readings[-1].cost_since(last_part)
    costs = f"{drain_s * 1e6:.0f} µs to drain a message, {publish_s * 1e6:.0f} µs to publish it"
    return [
        _line(case, drain_s / publish_s, f"times the CPU time of publishing ({costs})"),
        _line(case, growth, "times the CPU time in the first fifth of the drain as in the last"),
    ]


async def _publish(mesh: Client, topic: str, count: int) -> None:
    numbers = iter(range(count))

    async def publisher() -> None:
        for number in numbers:
            await mesh.publish(system.name, topic, f"{number:0{MESSAGE_BYTES}}", keep=True)

    await asyncio.gather(*(publisher() for _ in range(IN_FLIGHT)))


async def _read(mesh: Client, count: int) -> AsyncIterator[int]:
    """Reads all messages, and yields how many have been read."""
    seen: set[str] = set()
    async with contextlib.aclosing(mesh.subscribe(system.name, "reader", name="reader")) as messages:
        while len(seen) < count:
            message = await anext(messages)
            await message.accept()
            seen.add(message.value)
            yield len(seen)


async def _resume(mesh: Client, actor: str, count: int) -> AsyncIterator[int]:
    """Lets the actor take all messages, and yields how many it has taken."""
    await mesh.resume_calls(system.name, actor)
    pending = count
    while pending:
        await asyncio.sleep(_POLL_S)
        pending = sum(lag.pending for lag in (await mesh.status()).consumer_lags)
        yield count - pending


def _cpu_s(servers: Sequence[Server]) -> float:
    nodes = [psutil.Process(server.pid) for server in servers]
    processes = [each for node in nodes for each in (node, *node.children(recursive=True))]
    return float(sum(times.user + times.system for times in (each.cpu_times() for each in processes)))


def _line(case: str, figure: float, unit: str) -> Line:
    return Line(
        bench="drain",
        case=case,
        base=None,
        subject="crdtmesh",
        concurrency=IN_FLIGHT,
        ratio=None,
        base_rate=None,
        subject_rate=figure,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit=unit,
    )
