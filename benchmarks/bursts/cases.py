"""The bursts. Each runs on a new cluster, while another client creates an order twice a second."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Final

from benchmarks.bursts import actors, next_morning
from benchmarks.bursts.actors import DEVICE, ORDER, SESSION, SHELF, SYSTEM, TOPIC
from benchmarks.footprint.readings import cpu_s
from benchmarks.harness import progress
from benchmarks.volume.mesh import Node, start_voter
from benchmarks.volume.orders import Reading
from crdtmesh.sdk import CallError, Client

_SETUP_TIMEOUT_S: Final = 600
_BATCH: Final = 100
_VISITS: Final = 40
# After a start, expiry waits ten seconds for its first poll, and a voter as long before it repeats another's checks.
_EXPIRY_PAUSE_S: Final = 12


async def message(folder: Path, count: int) -> list[Reading]:
    """Publishes one plain message to all instances."""
    async with _cluster(folder) as nodes, _client(nodes) as client:
        await _spawn(nodes, SHELF, count)
        readings = await _measure(nodes, client.publish(SYSTEM, TOPIC, 100))
        return [Reading("missed", count - await _count_states(nodes, SHELF), "instances"), *readings]


async def timers(folder: Path, count: int) -> list[Reading]:
    """Starts the nodes after each instance has missed its hourly timer."""
    async with _cluster(folder) as nodes:
        await _spawn(nodes, DEVICE, count)
        await _pass_night(nodes)
        readings = await _measure(nodes, asyncio.sleep(3))
        return [Reading("missed", count - await _count_states(nodes, DEVICE), "instances"), *readings]


async def expiry(folder: Path, count: int) -> list[Reading]:
    """Starts the nodes after all instances have expired."""

    async def expire() -> None:
        await asyncio.sleep(_EXPIRY_PAUSE_S)
        await _settle(nodes)
        await asyncio.sleep(_EXPIRY_PAUSE_S)

    async with _cluster(folder) as nodes:
        async with _client(nodes) as client:
            for names in _batches(count):
                await asyncio.gather(*(client.invoke(SYSTEM, name, "begin", parent=SESSION) for name in names))
        await _pass_night(nodes)
        readings = await _measure(nodes, expire())
        async with _client(nodes) as client:
            left = len(await client.instances(SYSTEM, parent=SESSION))
        return [Reading("still listed", left, "instances"), *readings]


async def visits(folder: Path, count: int) -> list[Reading]:
    """Lets clients subscribe to a topic of their own and leave, as a web server does for each visitor."""
    async with _cluster(folder) as nodes:
        alone_s = await _visit_s(nodes)
        await _spawn(nodes, DEVICE, count // 2)
        beside_s = await _visit_s(nodes)
    return [Reading("visit", 1_000 * beside_s, "ms"), Reading("relative to no timers", beside_s / alone_s, "times")]


async def _visit_s(nodes: list[Node]) -> float:
    """Returns the CPU time that one visit costs all nodes."""
    before_s = _cpu_s(nodes)
    async with _client(nodes) as client:
        for number in range(_VISITS):
            topic = f"visitor-{number}"
            async with contextlib.aclosing(client.subscribe(SYSTEM, topic)) as messages:
                first = asyncio.ensure_future(anext(messages))
                while not first.done():
                    await client.publish(SYSTEM, topic, "welcome")
                    await asyncio.wait([first], timeout=0.05)
                first.result()
            await asyncio.sleep(0.1)
    await _settle(nodes)
    return (_cpu_s(nodes) - before_s) / _VISITS


async def _measure(nodes: list[Node], trigger: Awaitable[object]) -> list[Reading]:
    """Makes unrelated calls until `trigger` has ended and the nodes are idle."""

    async def burst() -> None:
        await trigger
        await _settle(nodes)

    for node in nodes:
        node.take_stall_s()
    before_s = _cpu_s(nodes)
    waits_s: list[float] = []
    wall_waits_s: list[float] = []
    failures = 0
    async with Client(nodes[0].grpc) as client, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(burst())
        while not running.done():
            began_s = time.monotonic()
            used_s = {node: cpu_s(node.pid) for node in nodes}
            try:
                await client.invoke(SYSTEM, f"order-{len(waits_s)}", "begin", parent=ORDER)
            except CallError as error:
                progress(f"bursts: a call failed: {error}")
                failures += 1
            waits_s.append(max(cpu_s(node.pid) - used_s[node] for node in nodes))
            wall_waits_s.append(time.monotonic() - began_s)
            await asyncio.sleep(0.5)
    return [
        Reading("longest stall", max(node.take_stall_s() for node in nodes), "s"),
        Reading("longest wait", max(waits_s), "s"),
        Reading("longest wait by the clock", max(wall_waits_s), "s"),
        Reading("failed calls", failures, "calls"),
        Reading("CPU time", _cpu_s(nodes) - before_s, "s"),
    ]


@contextlib.asynccontextmanager
async def _cluster(folder: Path) -> AsyncIterator[list[Node]]:
    async with contextlib.AsyncExitStack() as stack:
        nodes: list[Node] = []
        for name in "abc":
            nodes.append(Node(stack, folder, name, nodes[0] if nodes else None, actors=actors.__name__))
            await start_voter(nodes[-1])
        yield nodes


async def _pass_night(nodes: list[Node]) -> None:
    await _settle(nodes)
    await asyncio.gather(*(node.kill() for node in nodes))
    for node in nodes:
        node.run_as(next_morning.__name__)
    await asyncio.gather(*(node.start() for node in nodes))


async def _spawn(nodes: list[Node], template: str, count: int) -> None:
    async with _client(nodes) as client:
        for names in _batches(count):
            await client.spawn(SYSTEM, *names, parent=template)
    await _settle(nodes)


async def _count_states(nodes: list[Node], template: str) -> int:
    async with _client(nodes) as client:
        return len([entry.key async for entry in client.state.list(SYSTEM, parent=template, page_size=1_000)])


async def _settle(nodes: list[Node]) -> None:
    await asyncio.gather(*(node.settle() for node in nodes))


def _batches(count: int) -> list[list[str]]:
    names = [str(number) for number in range(count)]
    return [names[first : first + _BATCH] for first in range(0, count, _BATCH)]


def _client(nodes: list[Node]) -> Client:
    return Client(nodes[0].grpc, timeout=_SETUP_TIMEOUT_S)


def _cpu_s(nodes: list[Node]) -> float:
    return sum(cpu_s(node.pid) for node in nodes)
