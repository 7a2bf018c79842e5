"""Durable work on three nodes with production defaults: calls, schedules, messages, events, a mirror.

`kept_call` calls an action that requests an effect with `keep=True`, against a plain effect and against no effect. A
sample ends when all effects have run. `schedules` has 10,000 schedules that are due every minute, and measures the time
from the start of a minute until all have run. `backlog` publishes 100,000 messages of 100 bytes to a subscription
without a reader, measures a node's peak memory growth, and then reads them all. `mirror` writes `--keys` entries to one
node, half of them instances of one template. It measures the time until `crdtmesh mirror` has them, and its lag at
2,000 changes per second. `emit` compares an actor that emits an event with one that changes its state directly, on one
node.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import sqlite3
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks import local_call
from benchmarks.actors import COUNTERS, RELAYS, SHELF, SYSTEM_NAME
from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.load import Job, drive, run_client, run_loop, verify
from benchmarks.measures import Line, Sample
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from benchmarks.systems.crdtmesh import Cluster
from crdtmesh.sdk import Client

CASES: Final = ("kept_call", "emit", "schedules", "backlog", "mirror")

IN_FLIGHT: Final = 64
SCHEDULES: Final = 10_000
MESSAGES: Final = 100_000
MESSAGE_BYTES: Final = 100
CHANGES_PER_S: Final = 2_000

_CHANGES_S: Final = 10
_LOOK_S: Final = 0.02
_TIMEOUT_S: Final = 300.0


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs each case on its own nodes."""
    for case in filter(options.wants, CASES):
        with Children(options.scratch_parent) as own:
            if case == "kept_call":
                yield from _kept_calls(own, options)
            elif case == "emit":
                yield from _events(own, options)
            elif case == "schedules":
                yield run_loop(_schedules(Cluster(own)))
            elif case == "backlog":
                yield run_loop(_backlog(Cluster(own)))
            else:
                node = start_node(own, "mirrored", actors="benchmarks.actors:system")
                file = children.folder("mirror") / "mirror.sqlite"
                yield from run_loop(_mirror(str(node.ready["grpc"]), file, options.keys))


def _kept_calls(children: Children, options: Options) -> Iterator[Line]:
    cluster = Cluster(children)
    direct, plain, kept = (
        Side(command=("benchmarks.kept_work",), servers=cluster.servers, address=cluster.addresses[0], case=case)
        for case in ("direct", "plain", "kept")
    )
    yield from compare_sides(
        children,
        options,
        bench="kept_work",
        case="kept_call",
        bases={"plain effects": plain, "calls without an effect": direct},
        subject=("kept effects", kept),
        concurrency=IN_FLIGHT,
    )


def _events(children: Children, options: Options) -> Iterator[Line]:
    node = start_node(children, "emitting", actors="benchmarks.actors:system")
    opaque, emitting = (
        Side(command=local_call.COMMAND, servers=(node,), address=str(node.ready["grpc"]), case=case)
        for case in ("opaque_durable", "event_durable")
    )
    yield from compare_sides(
        children,
        options,
        bench="kept_work",
        case="emit",
        bases={"opaque updates": opaque},
        subject=("events", emitting),
        concurrency=IN_FLIGHT,
    )


async def client(job: Job) -> Sample:
    """Increments counters through effects. The time includes waiting for the last effect."""
    async with Client(job.address) as mesh:
        await _ready(mesh)
        before, asked = await _counted(mesh), 0

        async def call(number: int) -> None:
            nonlocal asked
            at = number % job.actors
            if job.case == "direct":
                await mesh.invoke(SYSTEM_NAME, COUNTERS[at], "increment", 1)
            else:
                await mesh.actor(SYSTEM_NAME, RELAYS[at]).relay(counter=COUNTERS[at], keep=job.case == "kept")
            asked += 1

        began_s = time.perf_counter()
        sample = await drive(call, job)
        await _until_counted(mesh, before + asked)
        return dataclasses.replace(sample, rate=asked / (time.perf_counter() - began_s), cpu_us=None)


async def _schedules(cluster: Cluster) -> Line:
    async with Client(cluster.addresses[0], timeout=_TIMEOUT_S) as mesh:
        await _ready(mesh)

        async def schedule(number: int) -> None:
            await mesh.schedule(SYSTEM_NAME, f"shelf-{number}", "tick", number, cron="* * * * *", parent=SHELF)

        await _each(SCHEDULES, schedule, "schedules")
        # Schedules that became due during the setup have all run once the count is stable for a second.
        before = -1
        while before != (before := await _counted(mesh)):  # noqa: ASYNC110 - they are counted at other nodes, too
            await asyncio.sleep(1)
        await asyncio.sleep(60 - time.time() % 60)
        began_s = time.perf_counter()
        await _until_counted(mesh, before + SCHEDULES)
        return _line("schedules", time.perf_counter() - began_s, f"s until {SCHEDULES:,} have run")


async def _backlog(cluster: Cluster) -> Line:
    processes = [psutil.Process(server.pid) for server in cluster.servers]
    async with Client(cluster.addresses[0], timeout=_TIMEOUT_S) as mesh:
        await _ready(mesh)
        async with contextlib.aclosing(mesh.subscribe(SYSTEM_NAME, "news", name="away")) as messages:
            first = asyncio.ensure_future(anext(messages))
            while not first.done():
                await mesh.publish(SYSTEM_NAME, "news", "", keep=True)
                await asyncio.wait([first], timeout=1)
            await first.result().accept()
        before = [process.memory_info().rss for process in processes]

        async def publish(number: int) -> None:
            await mesh.publish(SYSTEM_NAME, "news", f"{number:0{MESSAGE_BYTES}}", keep=True)

        await _each(MESSAGES, publish, "messages")
        await asyncio.sleep(1)
        grown = max(process.memory_info().rss - rss for process, rss in zip(processes, before, strict=True))
        missing = {f"{number:0{MESSAGE_BYTES}}" for number in range(MESSAGES)}
        async with asyncio.timeout(_TIMEOUT_S):
            async for message in mesh.subscribe(SYSTEM_NAME, "news", name="away"):
                missing.discard(message.value)
                await message.accept()
                if not missing:
                    break
        return _line("backlog", grown / 1e6, f"MB at a node for {MESSAGES:,} messages")


async def _mirror(address: str, file: Path, keys: int) -> list[Line]:
    async with Client(address, timeout=_TIMEOUT_S) as mesh:
        await _ready(mesh)

        async def write(number: int) -> None:
            if number % 2:
                await mesh.invoke(SYSTEM_NAME, f"shelf-{number}", "write", f"item {number}", parent=SHELF)
            else:
                await mesh.counter(SYSTEM_NAME, f"stock-{number}").increment()

        await _each(keys, write, "entries")
        command = ("-m", "crdtmesh.cli", "mirror", f"{SYSTEM_NAME}/", str(file), "--follow", "--endpoint", address)
        began_s = time.perf_counter()
        mirror = await asyncio.create_subprocess_exec(sys.executable, *command, stdout=asyncio.subprocess.PIPE)
        try:
            assert mirror.stdout is not None
            await mirror.stdout.readline()
            took_s = time.perf_counter() - began_s
            verify(keys // 2, _asked(file, f"SELECT count(*) FROM {SHELF}"))
            behind_s = await _behind(mesh, file)
        finally:
            mirror.terminate()
            await mirror.wait()
    return [
        _line("mirror", took_s, f"s until {keys:,} entries are there"),
        _line("mirror", behind_s, f"s behind after {CHANGES_PER_S:,} changes a second"),
    ]


async def _behind(mesh: Client, file: Path) -> float:
    """Changes entries at a fixed rate, and returns the mirror's lag after the last change."""
    began_s, count = time.perf_counter(), _CHANGES_S * CHANGES_PER_S

    async def change(number: int) -> None:
        await asyncio.sleep(began_s + number / CHANGES_PER_S - time.perf_counter())
        await mesh.counter(SYSTEM_NAME, f"sold-{number % 1_000}").increment()

    await _each(count, change, "changes")
    query = "SELECT total(value) FROM entries WHERE name >= 'sold-' AND name < 'sold.'"
    async with asyncio.timeout(_TIMEOUT_S):
        while _asked(file, query) < count:  # noqa: ASYNC110 - another process writes the file
            await asyncio.sleep(_LOOK_S)
    return time.perf_counter() - began_s - _CHANGES_S


def _asked(file: Path, query: str) -> int:
    with contextlib.closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
        return int(database.execute(query).fetchone()[0])


async def _ready(mesh: Client) -> None:
    await local_call.host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, COUNTERS[0], "read"))


async def _each(count: int, do: Callable[[int], Awaitable[None]], what: str) -> None:
    """Calls `do` for each number below `count`, with IN_FLIGHT calls at a time."""
    numbers = iter(range(count))

    async def worker() -> None:
        for number in numbers:
            await do(number)
            if number % max(1, count // 10) == 0:
                progress(f"kept_work: {number:,} of {count:,} {what}")

    await asyncio.gather(*(worker() for _ in range(IN_FLIGHT)))


async def _counted(mesh: Client) -> int:
    return sum(await asyncio.gather(*(mesh.counter(SYSTEM_NAME, name).get() for name in COUNTERS)))


async def _until_counted(mesh: Client, expected: int) -> None:
    async with asyncio.timeout(_TIMEOUT_S):
        while (counted := await _counted(mesh)) < expected:  # noqa: ASYNC110 - they are counted at other nodes, too
            await asyncio.sleep(5 * _LOOK_S)
    verify(expected, counted)


def _line(case: str, figure: float, unit: str) -> Line:
    return Line(
        bench="kept_work",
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


if __name__ == "__main__":
    run_client(client)
