"""A crdtmesh node with plain cores from any checkout. Its client is this checkout's Python SDK, on a Unix socket."""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, cast

from benchmarks.beside_pekko.node import Call, Load, Node, Outcome, Sighting
from benchmarks.nodes import start_node
from benchmarks.processes import Children, Machine, Server
from benchmarks.systems.base import kill
from crdtmesh.sdk import Client, Operation

_SYSTEM: Final = "benchmarks"

# Longer than a round, so that the round's own limit always comes first.
_TIMEOUT_S: Final = 600.0

_ELEMENTS_PER_UPDATE: Final = 2_000


class MeshNode:
    """See `Node`. Unless `is_durable` is set, the durability of all keys is `none`."""

    _server: Server
    _client: Client

    def __init__(self, children: Children, machine: Machine, *, checkout: Path, is_durable: bool) -> None:
        self._children = children
        self._machine = machine
        self._checkout = checkout
        self._settings = () if is_durable else ("--durability", "*=none")
        self._name = f"mesh-{machine.host.rpartition('.')[2]}"
        self._data = children.folder("data")
        self._while_running = contextlib.AsyncExitStack()
        self._sightings: list[Sighting] = []

    @property
    def pid(self) -> int:
        return self._server.pid

    async def start(self, seed: Node | None) -> None:
        self._server = await asyncio.to_thread(
            start_node,
            self._children,
            self._name,
            join=[str(seed._server.ready["gossip"])] if isinstance(seed, MeshNode) else [],
            arguments=("--data-dir", str(self._data), *self._settings, str(self._checkout)),
            module="benchmarks.node_of_sources",
            timeout_s=_TIMEOUT_S,
            machine=self._machine,
        )
        self._while_running.callback(self._kill_if_running)
        client = Client(str(self._server.ready["grpc"]), timeout=_TIMEOUT_S)
        self._client = await self._while_running.enter_async_context(client)

    def _kill_if_running(self) -> None:
        if self._server.process.poll() is None:
            kill(self._server)

    async def kill(self) -> None:
        await self._while_running.aclose()

    async def discard(self) -> None:
        self._server.process.terminate()
        await asyncio.to_thread(self._server.process.wait)
        await self._while_running.aclose()
        self._data = self._children.folder("data")

    async def members(self) -> int:
        majority = (await self._client.status()).majority
        return len(majority.voters) - len(majority.missing)

    async def apply(self, load: Load) -> Outcome:
        counters = [
            self._client.counter(_SYSTEM, f"{load.prefix}{number}", write=load.level, without_value=True)
            for number in range(load.keys)
        ]
        positions = iter(range(load.count_max))
        latencies_ns: list[int] = []
        start_ns = time.monotonic_ns()
        deadline_ns = start_ns + load.duration_ms * 1_000_000

        async def lane() -> None:
            for position in positions:
                number = position % load.keys
                sent_ns = time.monotonic_ns()
                await counters[number].increment(load.amount_for(number))
                done_ns = time.monotonic_ns()
                latencies_ns.append(done_ns - sent_ns)
                if done_ns >= deadline_ns:
                    return

        await asyncio.gather(*(lane() for _ in range(load.in_flight)))
        return Outcome(len(latencies_ns), time.monotonic_ns() - start_ns, statistics.median_low(latencies_ns))

    async def read(self, keys: Sequence[str]) -> list[int]:
        entries = await asyncio.gather(*(self._client.state.get(_SYSTEM, key, "PNCounter") for key in keys))
        return [cast("int", entry.value) if entry else 0 for entry in entries]

    async def read_all(self, prefix: str, count: int) -> list[int]:
        values = {entry.key: entry.value async for entry in self._client.state.list(_SYSTEM, prefix, page_size=1_000)}
        return [cast("int", values.get(f"{prefix}{number}", 0)) for number in range(count)]

    async def increment(self, key: str, level: str) -> Call:
        return await self._update(key, "PNCounter", [Operation("increment", (1,))], level)

    async def watch(self, key: str) -> None:
        sightings = self._sightings = []

        async def record() -> None:
            async for event in self._client.watch(_SYSTEM, key, interval_ms=0):
                seen_ns = time.monotonic_ns()
                if event.kind == "changed":
                    sightings.append(Sighting(cast("int", event.value), seen_ns))

        self._while_running.callback(asyncio.create_task(record()).cancel)

    async def sightings(self) -> list[Sighting]:
        return list(self._sightings)

    async def fill_set(self, key: str, size: int) -> None:
        additions = [Operation("add", (f"element-{number}",)) for number in range(size)]
        for first in range(0, size, _ELEMENTS_PER_UPDATE):
            await self._update(key, "ORSet", additions[first : first + _ELEMENTS_PER_UPDATE])

    async def add(self, key: str, element: str) -> Call:
        return await self._update(key, "ORSet", [Operation("add", (element,))])

    async def elements(self, key: str) -> set[str]:
        entry = await self._client.state.get(_SYSTEM, key, "ORSet")
        return set(cast("list[str]", entry.value)) if entry else set()

    async def collect_garbage(self) -> None:
        pass

    async def _update(self, key: str, type_name: str, operations: list[Operation], level: str = "local") -> Call:
        start_ns = time.monotonic_ns()
        await self._client.state.update(_SYSTEM, key, type_name, operations, write=level, without_value=True)
        return Call(start_ns, time.monotonic_ns())
