"""Growth on three nodes with production defaults: the cost of waiting jobs, and whether storage levels off.

`waiting_jobs` submits `--jobs` jobs whose handlers never return, so that all but one for each host wait for a slot. It
reports the memory per job and the idle CPU share of each node, without its host.

`steady` submits jobs, publishes durable messages and writes expiring keys at a fixed rate for `--minutes`, through all
nodes in turn, and checks every result. Job results and keys expire after a minute. It prints the memory, disk size and
entry count of each node at intervals, and reports how much their peaks grew from the middle third of the run to the
last third. Peaks are compared because the sizes rise and fall: the log is replaced by checkpoints, and a removed entry
is counted until its shard trims its index, which waits for 1,024 dot ranges. Use `--minutes 90` for a result.

`visitors` reports the same figures for short-lived clients. Each connects, writes two instances that expire after a
minute, runs a job whose result is kept for a minute, and leaves. Use `--minutes 30` for a result.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
import urllib.request
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import Options, progress
from benchmarks.load import CpuMeter, payload, run_loop, verify
from benchmarks.measures import Line
from benchmarks.nodes import host_ready, start_node
from benchmarks.processes import Children, Server
from crdtmesh.sdk import Client, Context, ORSet, System, action

CASES: Final = ("waiting_jobs", "steady", "visitors")

NODES: Final = 3
RATE_PER_S: Final = 1.5
"""Jobs per second in the steady run, and as many messages, keys or visitors. Low enough to run beside other work."""
TTL_S: Final = 60

_SYSTEM: Final = "growth"
_WORKER: Final = "worker"
_TEMPLATES: Final = ("cart", "session")
_TOPIC: Final = "work"
_IN_FLIGHT: Final = 64
_READINGS: Final = 90
_READING_INTERVAL_MIN_S: Final = 5.0
_SETTLE_S: Final = 10.0
# The idle time in lengths of a sample: a minute by default, which includes the periodic work of a node, such as
# anti-entropy and the scans of its scheduler.
_IDLE_SAMPLES: Final = 30
_TIMEOUT_S: Final = 120.0

system = System(_SYSTEM)


@system.actor(_WORKER)
class Worker:
    """Runs the jobs."""

    @action
    def echo(self, ctx: Context, text: str) -> str:
        """Returns its argument."""
        del ctx
        return text

    @action(limit=1)
    async def hold(self, ctx: Context, text: str) -> None:
        """Occupies the only slot of its host until the host stops."""
        del ctx, text
        await asyncio.Event().wait()


@system.actor("cart", unnamed=True, state=ORSet, ttl=TTL_S)
class Cart:
    """A visitor's CRDT state."""

    @action
    def put(self, ctx: Context[ORSet[str]], item: str) -> int:
        """Adds an item, and returns the number of items."""
        ctx.state.add(item)
        return len(ctx.state)


@system.actor("session", unnamed=True, state=dict[str, bool], ttl=TTL_S)
class Session:
    """A visitor's single-writer state."""

    @action
    def put(self, ctx: Context[dict[str, bool]], item: str) -> int:
        """Adds an item, and returns the number of items."""
        ctx.state[item] = True
        return len(ctx.state)


@dataclass(frozen=True, slots=True)
class _Node:
    name: str
    server: Server
    data: Path

    def memory_bytes(self) -> int:
        return int(psutil.Process(self.server.pid).memory_info().rss)

    def cpu_s(self) -> float:
        times = psutil.Process(self.server.pid).cpu_times()
        return float(times.user + times.system)

    def disk_bytes(self) -> int:
        total = 0
        for path in self.data.rglob("*"):
            with contextlib.suppress(FileNotFoundError):  # a temporary file was renamed
                total += path.stat().st_size if path.is_file() else 0
        return total

    async def gauge(self, name: str) -> int:
        """Returns the sum of a metric over all of its labels."""

        def scrape() -> str:
            with urllib.request.urlopen(f"http://{self.server.ready['http']}/metrics", timeout=_TIMEOUT_S) as response:
                return str(response.read().decode())

        lines = (await asyncio.to_thread(scrape)).splitlines()
        return round(sum(float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))))

    async def reading(self) -> dict[str, float]:
        """Returns the sizes that must level off, by their units."""
        return {
            "MB of memory": round(self.memory_bytes() / 1e6, 2),
            "MB on disk": round(self.disk_bytes() / 1e6, 2),
            "entries": await self.gauge("crdtmesh_replication_entries"),
        }


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Runs each case on nodes of its own."""
    for case in filter(options.wants, CASES):
        with Children(options.scratch_parent) as children:
            nodes = _start(children)
            if case == "waiting_jobs":
                yield from run_loop(_waiting_jobs(nodes, options.jobs, _IDLE_SAMPLES * options.seconds))
            elif case == "steady":
                yield from run_loop(_steady(nodes, 60 * options.minutes))
            else:
                yield from run_loop(_visitors(nodes, 60 * options.minutes))


def _start(children: Children) -> list[_Node]:
    nodes: list[_Node] = []
    for number in range(NODES):
        name, data = f"mesh-{number}", children.folder(f"data-{number}")
        join = [str(node.server.ready["gossip"]) for node in nodes]
        server = start_node(children, name, actors=f"{__name__}:system", join=join, arguments=("--data-dir", str(data)))
        nodes.append(_Node(name, server, data))
    return nodes


@contextlib.asynccontextmanager
async def _connected(nodes: Sequence[_Node]) -> AsyncIterator[list[Client]]:
    """Yields a client of each node, after every node has its host and knows all voters."""
    async with contextlib.AsyncExitStack() as stack:
        clients = []
        for node in nodes:
            client = await stack.enter_async_context(Client(str(node.server.ready["grpc"]), timeout=_TIMEOUT_S))
            await host_ready(functools.partial(client.invoke, _SYSTEM, _WORKER, "echo", ""))
            await _until_gauge([node], "crdtmesh_actor_hosts", 1)
            await _until_gauge([node], "crdtmesh_voters", NODES)
            clients.append(client)
        yield clients


async def _until_gauge(nodes: Sequence[_Node], name: str, expected: int) -> None:
    """Waits until a metric has a value on each node, and fails with the last value if it does not."""
    deadline_s = time.monotonic() + _TIMEOUT_S
    for node in nodes:
        while (value := await node.gauge(name)) != expected and time.monotonic() < deadline_s:  # noqa: ASYNC110 - polls
            await asyncio.sleep(1)
        verify((name, expected), (name, value))


async def _waiting_jobs(nodes: Sequence[_Node], count: int, idle_s: float) -> list[Line]:
    async with _connected(nodes) as clients:
        before = [node.memory_bytes() for node in nodes]
        numbers = iter(range(count))

        async def submit() -> None:
            for number in numbers:
                await clients[number % NODES].submit(_SYSTEM, _WORKER, "hold", payload(number).decode())
                if number % max(1, count // 10) == 0:
                    progress(f"growth: {number:,} of {count:,} jobs")

        await asyncio.gather(*(submit() for _ in range(_IN_FLIGHT)))
        await _until_gauge(nodes, "crdtmesh_work_waiting", count - NODES)
        progress(f"growth: measuring the idle nodes for {_SETTLE_S + idle_s:.0f} s")
        await asyncio.sleep(_SETTLE_S)
        used_s = [node.cpu_s() for node in nodes]
        await asyncio.sleep(idle_s)
        lines = []
        for node, memory, cpu_s in zip(nodes, before, used_s, strict=True):
            share, per_job = 100 * (node.cpu_s() - cpu_s) / idle_s, (node.memory_bytes() - memory) / count
            lines.append(_line("waiting_jobs", share, f"% of a core at {node.name}, idle with {count:,} jobs"))
            lines.append(_line("waiting_jobs", per_job / 1e3, f"kB of memory per job at {node.name}"))
        await _until_gauge(nodes, "crdtmesh_work_waiting", count - NODES)
        return lines


class _SteadyLoad:
    """The operations of the steady run. Each takes a sequence number, and raises if its result is wrong."""

    def __init__(self, clients: Sequence[Client]) -> None:
        self._clients = clients
        self._awaited: dict[str, asyncio.Event] = {}

    async def job(self, number: int) -> None:
        # A job with an id of the caller is stored differently from a job with a generated id.
        text, job_id = payload(number).decode(), f"job-{number}" if number % 2 else ""
        job = await self._client(number).submit(_SYSTEM, _WORKER, "echo", text, job_id=job_id, result_ttl=TTL_S)
        verify(text, await job.result())

    async def message(self, number: int) -> None:
        text = payload(number).decode()
        received = self._awaited[text] = asyncio.Event()
        await self._client(number).publish(_SYSTEM, _TOPIC, text, keep=True)
        await received.wait()
        del self._awaited[text]

    async def key(self, number: int) -> None:
        verify(
            number + 1, await self._client(number).counter(_SYSTEM, f"key-{number}", ttl=TTL_S).increment(number + 1)
        )

    async def consume(self, client: Client) -> None:
        async for message in client.subscribe(_SYSTEM, _TOPIC, name="consumer"):
            await message.accept()
            # Delivery is at least once, so a message may arrive again after it has been checked.
            if received := self._awaited.get(message.value):
                received.set()

    def _client(self, number: int) -> Client:
        return self._clients[number % NODES]


async def _steady(nodes: Sequence[_Node], duration_s: float) -> list[Line]:
    async with _connected(nodes) as clients:
        load = _SteadyLoad(clients)
        await clients[0].create_subscription(_SYSTEM, _TOPIC, "consumer")
        await asyncio.sleep(1)  # so that the other nodes know the subscription before they publish
        async with asyncio.TaskGroup() as tasks:
            consumers = [tasks.create_task(load.consume(client)) for client in clients]
            observer = tasks.create_task(_observe(nodes, duration_s))
            await asyncio.gather(*(_paced(operation, duration_s) for operation in (load.job, load.message, load.key)))
            readings = await observer
            for consumer in consumers:
                consumer.cancel()
    return _growth("steady", nodes, readings)


async def _visitors(nodes: Sequence[_Node], duration_s: float) -> list[Line]:
    async def visit(number: int) -> None:
        text = payload(number).decode()
        async with Client(str(nodes[number % NODES].server.ready["grpc"]), timeout=_TIMEOUT_S) as client:
            for template in _TEMPLATES:
                verify(1, await client.invoke(_SYSTEM, f"{template}-{number}", "put", text, parent=template))
            job = await client.submit(_SYSTEM, _WORKER, "echo", text, result_ttl=TTL_S)
            verify(text, await job.result())

    async with _connected(nodes) as clients:
        readings, _ = await asyncio.gather(_observe(nodes, duration_s), _paced(visit, duration_s))
        left = sum([len(await clients[0].instances(_SYSTEM, parent=template)) for template in _TEMPLATES])
    created = len(_TEMPLATES) * round(duration_s * RATE_PER_S)
    return [*_growth("visitors", nodes, readings), _line("visitors", left, f"instances left of {created:,}")]


def _growth(case: str, nodes: Sequence[_Node], readings: Sequence[Sequence[dict[str, float]]]) -> list[Line]:
    """Returns the peak of each size in the last third of a run, and its growth since the middle third."""
    third = max(1, len(readings) // 3)
    lines = []
    for index, node in enumerate(nodes):
        for unit in readings[0][index]:
            values = [reading[index][unit] for reading in readings]
            middle, last = max(values[-2 * third : -third]), max(values[-third:])
            lines.append(_line(case, last, f"{unit} at {node.name}, {last - middle:+,.1f} in the last third"))
    return lines


async def _paced(operation: Callable[[int], Awaitable[None]], duration_s: float) -> None:
    """Starts RATE_PER_S operations per second, however long each takes, and waits for all of them."""
    began_s = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for number in range(round(duration_s * RATE_PER_S)):
            await asyncio.sleep(began_s + number / RATE_PER_S - time.monotonic())
            tasks.create_task(asyncio.wait_for(operation(number), _TIMEOUT_S))


async def _observe(nodes: Sequence[_Node], duration_s: float) -> list[list[dict[str, float]]]:
    """Prints a reading of all nodes at intervals, and returns the readings."""
    count = max(3, min(_READINGS, int(duration_s / _READING_INTERVAL_MIN_S)))
    began_s, meter, readings = time.monotonic(), CpuMeter([node.server.pid for node in nodes]), []
    for number in range(1, count + 1):
        meter.start()
        await asyncio.sleep(began_s + duration_s * number / count - time.monotonic())
        reading = [await node.reading() for node in nodes]
        readings.append(reading)
        sizes = "; ".join(" ".join(f"{each[unit]:.6g}" for each in reading) + f" {unit}" for unit in reading[0])
        progress(f"growth: minute {(time.monotonic() - began_s) / 60:.1f}: {sizes}; CPU {meter.stop():.1f} % in total")
    return readings


def _line(case: str, figure: float, unit: str) -> Line:
    return Line(
        bench="growth",
        case=case,
        base=None,
        subject="crdtmesh",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=figure,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit=unit,
    )
