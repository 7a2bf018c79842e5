"""The idle cost and the disk writes of each of three nodes, for crdtmesh, etcd, Redis and NATS JetStream.

Every system syncs before it replies. A write sets one of 16 keys to 22 bytes. A window lasts ten times `--seconds`,
which is too short for a checkpoint or a compaction.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks import peers
from benchmarks.footprint import actors
from benchmarks.footprint.readings import cpu_s, figure, resident_mb, wake_ups, written_bytes
from benchmarks.harness import Options
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.nodes import host_ready, start_cluster
from benchmarks.processes import Children, Server
from benchmarks.shared_actors import SYSTEM_NAME
from benchmarks.systems.base import NODES
from crdtmesh.sdk import Client

_VALUE: Final = "v" * 22
_KEYS: Final = 16
_WINDOW_SAMPLES: Final = 10
_DAY_S: Final = 86_400

Write = Callable[[int], Awaitable[object]]


def of_crdtmesh(children: Children, options: Options) -> Iterator[Line]:
    """Measures nodes without hosts."""
    nodes = start_cluster(children, NODES)

    async def measure() -> list[Line]:
        async with Client(str(nodes[0].ready["grpc"])) as client:
            pids = [node.pid for node in nodes]
            return await _idle_and_writes(
                "crdtmesh", pids, lambda number: client.register(SYSTEM_NAME, _key(number)).set(_VALUE), options
            )

    yield from run_loop(measure())


def of_etcd(children: Children, options: Options) -> Iterator[Line]:
    """Measures etcd with its defaults."""
    if not peers.are_installed(peers.ETCD[:2], "etcd"):
        return
    from benchmarks.key_value.aetcd import connect
    from benchmarks.systems.etcd_servers import start_etcd

    servers = start_etcd(children, NODES)

    async def measure() -> list[Line]:
        async with connect(servers[0].address) as client:
            return await _idle_and_writes(
                "etcd", _programs(servers), lambda number: client.put(_key(number).encode(), _VALUE.encode()), options
            )

    yield from run_loop(measure())


def of_redis(children: Children, options: Options) -> Iterator[Line]:
    """Measures a primary and two replicas, with `appendfsync always`."""
    if not peers.are_installed(peers.REDIS[:2], "redis"):
        return
    from redis.asyncio import Redis

    from benchmarks.systems.redis_servers import start_redis

    servers = start_redis(children, NODES)

    async def measure() -> list[Line]:
        async with Redis.from_url(f"redis://{servers[0].address}") as client:
            return await _idle_and_writes(
                "redis", _programs(servers), lambda number: client.set(_key(number), _VALUE), options
            )

    yield from run_loop(measure())


def of_nats(children: Children, options: Options) -> Iterator[Line]:
    """Measures a key-value bucket with three replicas, and `sync_interval: always`."""
    if not peers.are_installed(peers.NATS, "nats"):
        return
    import nats

    from benchmarks.systems.nats_servers import start_nats

    servers = start_nats(children, NODES)

    async def measure() -> list[Line]:
        async with await nats.connect(f"nats://{servers[0].address}") as client, asyncio.timeout(60) as limit:
            bucket = None
            while bucket is None:
                await asyncio.sleep(0.2)
                with contextlib.suppress(nats.errors.Error, TimeoutError):  # the servers have not found each other yet
                    bucket = await client.jetstream(timeout=1).create_key_value(bucket="sensors", replicas=NODES)
            limit.reschedule(None)
            put = bucket.put
            return await _idle_and_writes(
                "nats", _programs(servers), lambda number: put(_key(number), _VALUE.encode()), options
            )

    yield from run_loop(measure())


def of_durable_work(children: Children, options: Options) -> Iterator[Line]:
    """Yields what one operation a second, or one held lock, writes to each node's disk in a day."""
    nodes = start_cluster(children, NODES, actors=f"{actors.__name__}:system")
    yield from run_loop(_durable_work(nodes, _WINDOW_SAMPLES * options.seconds))


async def _durable_work(nodes: Sequence[Server], window_s: float) -> list[Line]:
    lines: list[Line] = []
    pids = [node.pid for node in nodes]
    async with Client(str(nodes[0].ready["grpc"])) as client:

        async def measure(name: str, write: Write, rate: int = 1) -> None:
            per_s = await _bytes_per_second(pids, write, rate, window_s)
            lines.append(figure("durable_work", per_s * _DAY_S / 1e6, f"MB a day for {name}"))

        async def run_job(_: int) -> None:
            await (await client.submit(SYSTEM_NAME, "worker", "echo", _VALUE)).result()

        async def consume() -> None:
            async for message in client.subscribe(SYSTEM_NAME, "work", name="consumer"):
                await message.accept()

        await host_ready(partial(client.invoke, SYSTEM_NAME, "worker", "echo", ""))
        await asyncio.sleep(window_s / 2)  # the nodes store each other's announcements
        async with client.lock(SYSTEM_NAME, "leader"):
            await measure("a held lock", run_job, rate=0)
        await measure("an actor call a second", lambda _: client.invoke(SYSTEM_NAME, "visits", "add"))
        await measure("a compare-and-set a second", lambda number: client.state.swap(SYSTEM_NAME, _key(number), number))
        await measure("a job a second", run_job)
        await client.create_subscription(SYSTEM_NAME, "work", "consumer")
        consumer = asyncio.create_task(consume())
        await measure("a durable message a second", lambda _: client.publish(SYSTEM_NAME, "work", _VALUE, keep=True))
        consumer.cancel()
    return lines


async def _idle_and_writes(case: str, pids: Sequence[int], write: Write, options: Options) -> list[Line]:
    window_s = _WINDOW_SAMPLES * options.seconds
    await write(0)
    await asyncio.sleep(window_s / 2)
    before_s, before_wake_ups = _mean(cpu_s, pids), _mean(wake_ups, pids)
    idle_bytes = await _bytes_per_second(pids, write, 0, window_s)
    lines = [
        figure(case, _mean(resident_mb, pids), "MB when idle"),
        figure(case, 100 * (_mean(cpu_s, pids) - before_s) / window_s, "% of a core when idle"),
        figure(case, (_mean(wake_ups, pids) - before_wake_ups) / window_s, "wake-ups a second when idle"),
        figure(case, idle_bytes, "bytes a second to the disk when idle"),
    ]
    for rate in (1, 10):
        per_s = await _bytes_per_second(pids, write, rate, window_s)
        lines.append(figure(case, per_s / rate / 1e3, f"kB to the disk for each of {rate} writes a second"))
    return lines


async def _bytes_per_second(pids: Sequence[int], write: Write, rate: int, window_s: float) -> float:
    """Returns what a node sends to its disk during `rate` writes a second."""
    before, began_s = _mean(written_bytes, pids), time.monotonic()
    for number in range(round(rate * window_s)):
        await asyncio.sleep(began_s + number / rate - time.monotonic())
        await write(number)
    await asyncio.sleep(began_s + window_s - time.monotonic())
    return (_mean(written_bytes, pids) - before) / window_s


def _mean(reading: Callable[[int], float], pids: Sequence[int]) -> float:
    return statistics.fmean(map(reading, pids))


def _programs(servers: Sequence[Server]) -> list[int]:
    """Returns the processes of a peer's servers, without the Python processes that started them."""
    return [child.pid for server in servers for child in psutil.Process(server.pid).children()]


def _key(number: int) -> str:
    return f"sensor/{number % _KEYS}"
