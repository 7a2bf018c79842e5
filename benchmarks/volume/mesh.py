"""crdtmesh's side of the benchmark: real nodes with hosts, which are called while others join."""

import asyncio
import contextlib
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from aiohttp import ClientSession

from benchmarks import beating_node
from benchmarks.footprint.readings import cpu_s, resident_mb
from benchmarks.harness import progress
from benchmarks.load import verify
from benchmarks.volume import orders, stores
from benchmarks.volume.orders import SYSTEM, TEMPLATE, Reading, disk_mb, name_of, order_of
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.sdk import CallError, Client
from crdtmesh.trial.local_node import LocalNode

_TIMEOUT_S: Final = 3_600.0
_CALLED_ORDERS: Final = 8
_IDLE_SHARE: Final = 0.1


class Node(LocalNode):
    """A node that hosts the system of the module `actors`, and records its stalls. `stack` kills it."""

    def __init__(
        self,
        stack: contextlib.AsyncExitStack,
        folder: Path,
        name: str,
        seed: LocalNode | None = None,
        *,
        actors: str = orders.__name__,
    ) -> None:
        self.data = folder / name
        self._stalls = folder / f"{name}.stalls"
        self._stalls.write_bytes(beating_node.FIGURE.pack(0))
        discovery = ("--discovery", "static", "--join", seed.gossip) if seed else ("--discovery", "none")
        super().__init__(
            name,
            folder,
            cluster="benchmarks",
            arguments=(*discovery, "--actors", f"{actors}:system"),
            environment={beating_node.VARIABLE: str(self._stalls)},
            start_timeout_s=_TIMEOUT_S,
        )
        self.run_as(beating_node.__name__)
        stack.push_async_callback(self.kill)

    def run_as(self, module: str) -> None:
        """Sets the module that provides the command line at the next start."""
        self._program = (module, "up")

    def take_stall_s(self) -> float:
        """Returns the longest stall since the previous call."""
        with self._stalls.open("r+b") as file:
            (longest_s,) = beating_node.FIGURE.unpack(file.read())
            file.seek(0)
            file.write(beating_node.FIGURE.pack(0))
        return float(longest_s)

    async def settle(self) -> None:
        """Waits until the work that follows a start or a join has ended."""
        while True:
            before_s = cpu_s(self.pid)
            await asyncio.sleep(3)
            if cpu_s(self.pid) - before_s < 3 * _IDLE_SHARE:
                return


async def measure_sizes(folder: Path, count: int) -> list[Reading]:
    """Measures a single node with `count` orders, and a second node that joins it."""
    async with contextlib.AsyncExitStack() as stack:
        first = Node(stack, folder, "first")
        await _fill([first], count)
        start_s = cpu_s(first.pid)
        await first.settle()
        return [
            Reading("start", start_s, "s"),
            Reading("memory", resident_mb(first.pid), "MB"),
            Reading("disk", disk_mb(first.data), "MB"),
            Reading("stall of the web UI", await _browse(first), "s"),
            Reading("backup", await _back_up(first), "s"),
            *await _join([first], Node(stack, folder, "second", first), count),
        ]


async def measure_replacement(folder: Path, count: int) -> list[Reading]:
    """Replaces a dead node of three in the worse order: the dead node is still a voter while the new one joins."""
    async with contextlib.AsyncExitStack() as stack:
        first = Node(stack, folder, "first")
        second = Node(stack, folder, "second", first)
        dead = Node(stack, folder, "dead", first)
        await _fill([first, second, dead], count)
        await first.settle()
        await dead.kill()
        await first.settle()
        return await _join([first, second], Node(stack, folder, "new", first), count)


async def _fill(nodes: Sequence[Node], count: int) -> None:
    """Forms a cluster, and restarts it with the orders."""
    for node in nodes:
        await start_voter(node)
    for node in reversed(nodes):
        await node.stop()
    progress(f"volume: storing {count:,} orders")
    entries = (
        entry
        for number in range(count)
        for entry in stores.entries_of(ActorAddress(SYSTEM, name_of(number), TEMPLATE), order_of(number))
    )
    stores.add_entries([node.data for node in nodes], entries)
    await asyncio.gather(*(node.start() for node in nodes))


async def start_voter(node: Node) -> None:
    """Starts a node, and waits until it votes and is idle."""
    await node.start()
    async with asyncio.timeout(_TIMEOUT_S), Client(node.grpc, timeout=60) as client:
        while node.name not in (await client.status()).majority.voters:  # noqa: ASYNC110 - no event signals it
            await asyncio.sleep(0.2)
    await node.settle()


async def _join(ready: Sequence[Node], new: Node, count: int) -> list[Reading]:
    """Calls some orders twice a second until the new node votes and is idle."""
    progress("volume: a node joins")
    for node in ready:
        node.take_stall_s()
    failures = 0
    async with Client(ready[0].grpc) as client, asyncio.TaskGroup() as tasks:
        joining = tasks.create_task(start_voter(new))
        while not joining.done():
            results = await asyncio.gather(*(_succeeds(client, number) for number in range(_CALLED_ORDERS)))
            failures += results.count(False)
            await asyncio.sleep(0.5)
    async with Client(new.grpc) as client:
        verify([count], [each.entries for each in (await client.status()).systems if each.system == SYSTEM])
    return [
        Reading("join", cpu_s(new.pid), "s"),
        Reading("stall of a join", max(node.take_stall_s() for node in ready), "s"),
        Reading("failed calls", failures, "calls"),
    ]


async def _succeeds(client: Client, number: int) -> bool:
    try:
        verify(number, await client.invoke(SYSTEM, name_of(number), "remind", parent=TEMPLATE))
    except CallError as error:
        progress(f"volume: a call failed: {error}")
        return False
    return True


async def _browse(node: Node) -> float:
    """Makes the requests of each view of the web UI, and returns the longest stall."""
    order = f"{SYSTEM}/{name_of(7)}?parent={TEMPLATE}"
    lists = (f"state/{SYSTEM}", f"state/{SYSTEM}?parent={TEMPLATE}&prefix=a7", "state/_mesh")
    node.take_stall_s()
    async with ClientSession(raise_for_status=True) as session:
        for path in (
            "status",
            "members",
            "actors",
            "calls",
            "kept-calls",
            *lists,
            f"explain/{order}",
            f"changes/{order}",
        ):
            async with session.get(f"http://{node.http}/mesh/v1/{path}") as response:
                await response.read()
    await asyncio.sleep(0.1)  # a stall is recorded after its end
    return node.take_stall_s()


async def _back_up(node: Node) -> float:
    """Returns the CPU time of `crdtmesh backup` beside the running node."""
    before = os.times()
    command = ("-m", "crdtmesh.cli", "backup", str(node.folder / "backup"), "--data-dir", str(node.data))
    process = await asyncio.create_subprocess_exec(sys.executable, *command, stdout=sys.stderr)
    verify(0, await process.wait())
    after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system
