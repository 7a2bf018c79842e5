"""Replicated, durable counters on three nodes: ours against Redis, NATS JetStream and Pekko Distributed Data.

`local` increments are acknowledged once they are on one node's disk, and `majority` increments on two of three. Both
rotate over 256 counters and verify the sums. `seen` is the time from the start of an increment at one node until a
client of another node reads it. `outage` kills the most important node while a client of each node increments
continuously. It reports the longest pause of any client, and how many acknowledged increments are missing after the
node returns.

Each system is called through its usual Python client, and is configured to sync before it responds; see
`benchmarks.systems`. A system that is not installed is skipped with a message. Our side runs a handler for each
increment. Redis is called through Sentinel, which slows its client, so its rates are measured in `benchmarks.key_value`
instead. The cases for jobs and durable messages are described in `benchmarks.queues`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import importlib
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from types import ModuleType
from typing import Final

from benchmarks.actors import COUNTERS
from benchmarks.harness import Options, Side, alternate, compare_sides, progress
from benchmarks.load import Job, drive, run_client, run_loop, verify
from benchmarks.measures import Line, Sample, compare, percentile
from benchmarks.processes import Children
from benchmarks.queues import cases as queues
from benchmarks.systems.base import NODES, Cluster, Counters, kill

LEVELS: Final = ("local", "majority")
SYSTEMS: Final = {"redis": (), "nats": ("majority",), "pekko": LEVELS}
"""The other systems, with the levels of writes whose rates are measured."""

COUNTER_CASES: Final = [f"{name}_{kind}" for name, levels in SYSTEMS.items() for kind in (*levels, "seen", "outage")]
CASES: Final = (*COUNTER_CASES, *queues.CASES)
OURS: Final = "crdtmesh"

CONCURRENCY: Final = 64
SEEN: Final = 50
OUTAGES: Final = 3

_BEFORE_S: Final = 2.0
# A killed node stays away until every system has detected the failure, and until all clients are served again.
_AWAY_S: Final = 10.0
_AGREED_TIMEOUT_S: Final = 60.0
_RETRY_S: Final = 0.01
_SAME_READS: Final = 10


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases against each installed system. Only one other system runs at a time."""
    ours = _module(OURS)
    for name, levels in SYSTEMS.items():
        cases = [case for case in COUNTER_CASES if case.startswith(name) and options.wants(case)]
        other = _installed(name) if cases else None
        if other is None:
            continue
        with Children(options.scratch_parent) as own:
            clusters = {other: other.Cluster(own), ours: ours.Cluster(own)}
            for level in levels:
                if (case := f"{name}_{level}") in cases:
                    yield from _rates(own, options, clusters, case)
            if (case := f"{name}_seen") in cases:
                yield _compared(clusters, case, _times_seen(clusters, options))
            if (case := f"{name}_outage") in cases:
                yield from _outages(clusters, case, min(OUTAGES, options.pairs))
    yield from queues.run(options)


def _module(name: str) -> ModuleType:
    return importlib.import_module(f"benchmarks.systems.{name}")


def _installed(name: str) -> ModuleType | None:
    try:
        module = _module(name)
    except ImportError as error:
        progress(f"{name} is left out: {error}; pip install '.[bench]'")
        return None
    missing = [program for program in module.PROGRAMS if shutil.which(program) is None]
    if missing:
        progress(f"{module.NAME} is left out: {', '.join(missing)} not found")
    return None if missing else module


# --- increments


def _rates(children: Children, options: Options, clusters: dict[ModuleType, Cluster], case: str) -> Iterator[Line]:
    clients = {module: module.__name__.rpartition(".")[2] for module in clusters}
    sides = {
        module.NAME: Side(
            command=("benchmarks.other_systems", clients[module]),
            servers=cluster.servers,
            address=",".join(cluster.addresses),
            case=case,
        )
        for module, cluster in clusters.items()
    }
    (base, base_side), (subject, side) = sides.items()
    for concurrency in (1, CONCURRENCY):
        yield from compare_sides(
            children,
            options,
            bench="other_systems",
            case=case,
            bases={base: base_side},
            subject=(subject, side),
            concurrency=concurrency,
        )


async def client(job: Job) -> Sample:
    """Increments for a while, and verifies that no increment is missing."""
    module = _module(sys.argv[1])
    counters: Counters = await module.connect(job.address.split(","), 0, is_majority=job.case.endswith("majority"))
    names = COUNTERS[: job.actors]
    before = await _sum(counters, names)
    done = 0

    async def call(number: int) -> None:
        nonlocal done
        await counters.increment(names[number % len(names)])
        done += 1

    sample = await drive(call, job)
    async with asyncio.timeout(_AGREED_TIMEOUT_S):
        while await _sum(counters, names) < before + done:  # noqa: ASYNC110 - NATS reads from any of its copies
            await asyncio.sleep(_RETRY_S)
    verify(before + done, await _sum(counters, names))
    await counters.close()
    return sample


async def _sum(counters: Counters, names: Sequence[str]) -> int:
    return sum([await counters.read(name) for name in names])


# --- seen at another node


def _times_seen(clusters: dict[ModuleType, Cluster], options: Options) -> dict[str, list[Sample]]:
    sides = {module.NAME: functools.partial(_time_seen, module, cluster) for module, cluster in clusters.items()}
    return alternate(sides, pairs=options.pairs, label="other_systems seen")


def _time_seen(module: ModuleType, cluster: Cluster) -> Sample:
    return run_loop(_seen(module, cluster))


async def _seen(module: ModuleType, cluster: Cluster) -> Sample:
    writer = await module.connect(cluster.addresses, 0, is_majority=False)
    reader = await module.connect(cluster.addresses, 1, is_majority=False)
    name = COUNTERS[0]
    times_ms = []
    for _ in range(SEEN):
        count = await writer.read(name)
        began_s = time.perf_counter()
        await writer.increment(name)
        while await reader.read(name) <= count:
            pass
        times_ms.append(1e3 * (time.perf_counter() - began_s))
        await asyncio.sleep(_RETRY_S)
    times_ms.sort()
    await writer.close()
    await reader.close()
    p50_ms = percentile(times_ms, 0.5)
    return Sample(rate=p50_ms, p50_ms=p50_ms, p99_ms=percentile(times_ms, 0.99))


def _compared(clusters: dict[ModuleType, Cluster], case: str, samples: dict[str, list[Sample]]) -> Line:
    base, subject = (module.NAME for module in clusters)
    return compare(
        bench="other_systems", case=case, concurrency=1, base=(base, samples[base]), subject=(subject, samples[subject])
    )


# --- an outage


class _Writer:
    """Increments its own counter continuously."""

    def __init__(self, counters: Counters, name: str) -> None:
        self.counters, self.name = counters, name
        self.done = 0
        self.pause_s = 0.0
        self._last_s = time.perf_counter()
        self._is_over = False

    async def run(self) -> None:
        """Runs until `stop_s` is called. A flag is used because client libraries sometimes swallow a cancellation."""
        while not self._is_over:
            try:
                await self.counters.increment(self.name)
            except Exception:  # whatever a client library raises while its server is away
                await asyncio.sleep(_RETRY_S)
                continue
            now_s = time.perf_counter()
            self.pause_s = max(self.pause_s, now_s - self._last_s)
            self._last_s = now_s
            self.done += 1

    def stop_s(self) -> float:
        """Stops the writer, and returns the longest pause between two acknowledgements in seconds."""
        self._is_over = True
        return max(self.pause_s, time.perf_counter() - self._last_s)


def _outages(clusters: dict[ModuleType, Cluster], case: str, count: int) -> Iterator[Line]:
    """Yields a line with the longest pauses, and a line with the total of lost acknowledged increments."""
    pauses: dict[str, list[Sample]] = {module.NAME: [] for module in clusters}
    lost = dict.fromkeys(pauses, 0)
    for number in range(count):
        for module, cluster in clusters.items():
            pause_ms, missing = run_loop(_outage(module, cluster))
            progress(f"other_systems outage {number + 1}/{count}: {module.NAME} {pause_ms:,.0f} ms, {missing} lost")
            pauses[module.NAME].append(Sample(rate=pause_ms))
            lost[module.NAME] += missing
    line = _compared(clusters, case, pauses)
    yield dataclasses.replace(line, unit="longest pause, ms")
    assert line.base is not None
    yield dataclasses.replace(
        line, ratio=None, base_rate=lost[line.base], subject_rate=lost[line.subject], unit="acknowledged and lost"
    )


async def _outage(module: ModuleType, cluster: Cluster) -> tuple[float, int]:
    """Kills and restarts a node. Returns a client's longest pause in ms, and the acknowledged increments lost."""
    names = COUNTERS[:NODES]
    clients = [await module.connect(cluster.addresses, number, is_majority=False) for number in range(NODES)]
    for name in names:
        await clients[0].increment(name)
    before = await _agreed(module, cluster, names)  # this shows that the nodes replicate to each other
    writers = [_Writer(counters, name) for counters, name in zip(clients, names, strict=True)]
    async with asyncio.TaskGroup() as group:
        for writer in writers:
            group.create_task(writer.run())
        await asyncio.sleep(_BEFORE_S)
        number = await cluster.leader()
        kill(cluster.servers[number])
        await asyncio.sleep(_AWAY_S)
        await _served_again(writers)
        pause_s = max([writer.stop_s() for writer in writers])
    for counters in clients:
        await counters.close()
    cluster.start(number)
    after = await _agreed(module, cluster, names)
    done = [writer.done for writer in writers]
    progress(f"other_systems outage: {module.NAME} acknowledged {done}, has {after}, had {before}")
    lost = sum(max(0, start + count - end) for start, count, end in zip(before, done, after, strict=True))
    return 1e3 * pause_s, lost


async def _served_again(writers: Sequence[_Writer]) -> None:
    """Waits for another acknowledgement to each writer, so that a long pause is measured to its end."""
    counts = [writer.done for writer in writers]
    deadline_s = time.perf_counter() + _AGREED_TIMEOUT_S
    for writer, count in zip(writers, counts, strict=True):
        while writer.done == count and time.perf_counter() < deadline_s:  # noqa: ASYNC110
            await asyncio.sleep(_RETRY_S)


async def _agreed(module: ModuleType, cluster: Cluster, names: Sequence[str]) -> list[int]:
    """Waits until all nodes have read the same counts for a while, and returns them."""
    async with asyncio.timeout(_AGREED_TIMEOUT_S):
        clients = [await module.connect(cluster.addresses, number, is_majority=False) for number in range(NODES)]
        same = 0
        counts: list[list[int]] = []
        while same < _SAME_READS:
            await asyncio.sleep(0.5)
            before = counts
            with contextlib.suppress(Exception):  # a restarted node may not accept requests yet
                counts = [[await counters.read(name) for name in names] for counters in clients]
            same = same + 1 if counts and counts == before and all(each == counts[0] for each in counts) else 0
        for counters in clients:
            await counters.close()
    return counts[0]


if __name__ == "__main__":
    run_client(client)
