"""Sensor readings in a stream on three nodes, beside Redis Streams and NATS JetStream with three replicas.

- bulk: memory and disk for `--keys` readings in appends of 1,000, and how the costs grow from a tenth of them.
- polls: the same memory and disk in appends of 20, for crdtmesh alone. It takes several minutes.
- single: the bytes written for each of twenty single appends a second.

A reading has two floats, one of twenty keys, and a time. The peers stamp their own times. Redis syncs each write,
and NATS does not, which is its default. A peer is left out if its server or its Python client is missing.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import json
import random
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

import psutil  # type: ignore[import-untyped]

from benchmarks.footprint.readings import cpu_s, figure, resident_mb, written_bytes
from benchmarks.harness import Options, progress
from benchmarks.measures import Line
from benchmarks.nodes import start_cluster
from benchmarks.processes import READY_TIMEOUT_S, ChildFailed, Children, Server
from benchmarks.systems.base import NODES
from benchmarks.systems.nats_servers import start_nats
from crdtmesh.sdk import Client, Record

CASES: Final = ("bulk", "polls", "single")

_START: Final = datetime(2030, 1, 1, tzinfo=UTC)
_SENSORS: Final = 20
_SINGLE_APPENDS: Final = 200
# Long enough for the last pushes, and for the disk writes that nothing waits for.
_SETTLE_S: Final = 3.0

Readings = Sequence[Record[dict[str, float]]]


class Cluster(NamedTuple):
    """A running system. The first process and folder are those of the node that takes the appends."""

    pids: list[int]
    folders: list[Path]
    append: Callable[[Readings], Awaitable[object]]
    stored: Callable[[], Awaitable[int]]


class Usage(NamedTuple):
    """What one node has used so far."""

    memory_mb: float
    disk_mb: float
    written_kb: float
    cpu_s: float


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs each case on a new cluster of each system."""
    for case in filter(options.wants, CASES):
        for name, start in _systems(with_peers=case != "polls").items():
            progress(f"streams: {case}, {name}")
            with Children(children.folder(name)) as own:
                figures = asyncio.run(_measure(case, start(own, own.folder("").parent), options.keys))
            for label, value, unit in figures:
                yield replace(figure(case, value, unit), bench="streams", subject=f"{name}: {label}")


def _systems(*, with_peers: bool) -> dict[str, Any]:
    systems: dict[str, Any] = {"crdtmesh": _crdtmesh}
    for name, start in (("redis", _redis), ("nats", _nats)) if with_peers else ():
        if shutil.which(f"{name}-server") and importlib.util.find_spec(name):
            systems[name] = start
        else:
            progress(f"streams: {name} is left out, because {name}-server or its Python client is missing")
    return systems


async def _measure(case: str, starting: Any, count: int) -> list[tuple[str, float, str]]:
    async with starting as cluster:
        readings = _readings()
        await cluster.append([next(readings)])
        if case == "single":
            return await _single(cluster, readings)
        return await _many(cluster, readings, count, 1_000 if case == "bulk" else _SENSORS)


async def _single(cluster: Cluster, readings: Iterator[Any]) -> list[tuple[str, float, str]]:
    before = await _usage(cluster)
    began_s = time.monotonic()
    for number in range(1, _SINGLE_APPENDS + 1):
        await cluster.append([next(readings)])
        await asyncio.sleep(began_s + number / _SENSORS - time.monotonic())
    own, *peers = [used.written_kb / _SINGLE_APPENDS for used in _since(before, await _usage(cluster))]
    return [("written for an append, at its node", own, "kB"), ("written for an append, at a peer", max(peers), "kB")]


async def _many(cluster: Cluster, readings: Iterator[Any], count: int, size: int) -> list[tuple[str, float, str]]:
    before = await _usage(cluster)
    stages, appended = [], 0
    for target in (count // 10, count):
        while appended < target:
            batch = [*islice(readings, min(size, target - appended))]
            await cluster.append(batch)
            appended += len(batch)
        stages.append(_since(before, await _usage(cluster)))
    if (stored := await cluster.stored()) != count + 1:
        raise ChildFailed(f"expected {count + 1} readings, found {stored}")
    tenth, whole = ([*map(max, zip(*stage, strict=True))] for stage in stages)
    small, large = Usage(*tenth), Usage(*whole)
    small_cpu_s, large_cpu_s = (sum(used.cpu_s for used in stage) for stage in stages)
    return [
        ("memory of a node", large.memory_mb, "MB"),
        ("disk of a node", large.disk_mb, "MB"),
        ("CPU time of all nodes", large_cpu_s, "s"),
        ("growth of that CPU time from a tenth", large_cpu_s / max(small_cpu_s, 0.01), "times"),
        ("growth of the memory from a tenth", large.memory_mb / max(small.memory_mb, 0.1), "times"),
        ("growth of the disk from a tenth", large.disk_mb / max(small.disk_mb, 0.1), "times"),
    ]


def _readings() -> Iterator[Record[dict[str, float]]]:
    """Yields the readings of twenty sensors, each of which is read once a second with some jitter."""
    dice, number = random.Random(1), 0
    while True:
        value = {"moisture": round(dice.gauss(30, 3), 1), "celsius": round(dice.gauss(12, 2), 1)}
        yield Record(
            value, f"north-{number % _SENSORS}", _START + timedelta(milliseconds=50 * number + dice.randrange(20))
        )
        number += 1


async def _usage(cluster: Cluster) -> list[Usage]:
    await asyncio.sleep(_SETTLE_S)
    return [
        Usage(resident_mb(pid), _size_bytes(folder) / 1e6, written_bytes(pid) / 1e3, cpu_s(pid))
        for pid, folder in zip(cluster.pids, cluster.folders, strict=True)
    ]


def _size_bytes(folder: Path) -> int:
    return sum(each.stat().st_size for each in folder.rglob("*") if each.is_file())


def _since(before: list[Usage], after: list[Usage]) -> list[Usage]:
    pairs = zip(before, after, strict=True)
    return [Usage(*(new - old for old, new in zip(*pair, strict=True))) for pair in pairs]


def _folders(scratch: Path, content: str) -> list[Path]:
    """Returns the folders that have a node's file or folder of this name, in the order of their start."""
    found = [each.parent for each in scratch.glob(f"*/{content}")]
    return sorted(found, key=lambda folder: int(folder.name.partition("-")[0]))


def _programs(servers: Sequence[Server]) -> list[int]:
    return [psutil.Process(server.pid).children()[0].pid for server in servers]


@contextlib.asynccontextmanager
async def _crdtmesh(children: Children, scratch: Path) -> AsyncIterator[Cluster]:
    servers = await asyncio.to_thread(start_cluster, children, NODES)
    first, last = (Client(str(server.ready["grpc"]), timeout=60) for server in (servers[0], servers[-1]))

    async def count() -> int:
        return await last.stream("farm", "soil").trim(all=True)

    async with first, last:
        append = first.stream("farm", "soil").append_many
        yield Cluster([server.pid for server in servers], _folders(scratch, "data"), append, count)


@contextlib.asynccontextmanager
async def _redis(children: Children, scratch: Path) -> AsyncIterator[Cluster]:
    from redis.asyncio import Redis

    from benchmarks.systems.redis_servers import start_redis

    servers = start_redis(children, NODES)

    async def append(readings: Readings) -> None:
        pipeline = client.pipeline(transaction=False)
        for each in readings:
            fields: Any = {"key": each.key, **each.value}
            pipeline.xadd("soil", fields)
        await pipeline.execute()

    async def count() -> int:
        return int(await client.xlen("soil"))

    async with Redis.from_url(f"redis://{servers[0].address}", socket_timeout=60) as client:
        yield Cluster(_programs(servers), _folders(scratch, "appendonlydir"), append, count)


@contextlib.asynccontextmanager
async def _nats(children: Children, scratch: Path) -> AsyncIterator[Cluster]:
    import nats

    servers = start_nats(children, NODES, syncs=False)
    connection = await nats.connect(f"nats://{servers[0].address}")
    jetstream = connection.jetstream(timeout=5)
    async with asyncio.timeout(READY_TIMEOUT_S):
        while True:
            with contextlib.suppress(nats.errors.Error):  # the servers have no leader yet
                info = await jetstream.add_stream(name="soil", subjects=["soil.*"], num_replicas=NODES)
                break
            await asyncio.sleep(0.5)

    async def append(readings: Readings) -> None:
        *most, last = [(f"soil.{each.key}", json.dumps(each.value).encode()) for each in readings]
        for message in most:
            await connection.publish(*message)
        await jetstream.publish(*last, timeout=60)

    async def count() -> int:
        return int((await jetstream.stream_info("soil")).state.messages)

    leader = int(str(info.cluster and info.cluster.leader).rpartition("-")[2])
    nodes = [*zip(_programs(servers), _folders(scratch, "nats.conf"), strict=True)]
    nodes.insert(0, nodes.pop(leader))
    try:
        yield Cluster([pid for pid, _ in nodes], [folder for _, folder in nodes], append, count)
    finally:
        await connection.close()
