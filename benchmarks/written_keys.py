"""The memory of three real nodes after a client has written registers of 22 bytes, and has read each once.

One node takes the writes, one receives them as pushes and serves the reads, and one joins afterwards. Each result is a
node's whole resident memory, divided by the number of keys. The goal is under 1 GB for two million keys:

    python -m benchmarks scale --case written_memory_bytes --keys 2000000

`node_memory_bytes` is the whole resident memory of one node that has only taken such writes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import progress
from benchmarks.load import run_loop, verify
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.sdk import Client

_SYSTEM: Final = "shop"
_IN_FLIGHT: Final = 128
_CATCH_UP_TIMEOUT_S: Final = 1_800.0


def measure(children: Children, keys: int) -> Iterator[Line]:
    """Yields one result for each of the three nodes."""
    writer = start_node(children, "writer")
    seeds = [str(writer.ready["gossip"])]
    reader = start_node(children, "reader", join=seeds)
    progress(f"scale: writing {keys:,} keys")
    run_loop(_for_each_key(str(writer.ready["grpc"]), range(keys), _write))
    run_loop(_catch_up(str(reader.ready["grpc"]), keys))
    progress(f"scale: reading {keys:,} keys")
    run_loop(_for_each_key(str(reader.ready["grpc"]), range(keys), _read))
    joiner = start_node(children, "joiner", join=seeds, timeout_s=_CATCH_UP_TIMEOUT_S)
    run_loop(_catch_up(str(joiner.ready["grpc"]), keys))
    for role, node in (("wrote", writer), ("received and read", reader), ("joined and fetched", joiner)):
        resident_bytes = psutil.Process(node.pid).memory_info().rss
        progress(f"scale: the node that {role} the keys has {resident_bytes // 10**6} MB")
        yield _line("written_memory_bytes", f"{role} {keys} keys: {resident_bytes // 10**6} MB", resident_bytes / keys)


def measure_growth(children: Children, keys: int) -> Iterator[Line]:
    """Yields the resident memory of a single node after a tenth of the keys, and after all."""
    node = start_node(children, "growing")
    for numbers in (range(keys // 10), range(keys // 10, keys)):
        progress(f"scale: writing {len(numbers):,} keys")
        run_loop(_for_each_key(str(node.ready["grpc"]), numbers, _write))
        yield _line("node_memory_bytes", f"{numbers.stop:,} keys", psutil.Process(node.pid).memory_info().rss)


def _line(case: str, subject: str, size_bytes: float) -> Line:
    return Line(
        bench="scale",
        case=case,
        base=None,
        subject=subject,
        concurrency=_IN_FLIGHT,
        ratio=None,
        base_rate=None,
        subject_rate=size_bytes,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
    )


async def _write(client: Client, number: int) -> None:
    await client.register(_SYSTEM, f"item-{number:07}").set(f"{number:022}")


async def _read(client: Client, number: int) -> None:
    verify(f"{number:022}", await client.register(_SYSTEM, f"item-{number:07}").get())


async def _for_each_key(address: str, keys: range, request: Callable[[Client, int], Awaitable[None]]) -> None:
    numbers = iter(keys)

    async def work(client: Client) -> None:
        for number in numbers:
            await request(client, number)

    async with Client(address, timeout=60) as client:
        await asyncio.gather(*(work(client) for _ in range(_IN_FLIGHT)))


async def _catch_up(address: str, keys: int) -> None:
    async with asyncio.timeout(_CATCH_UP_TIMEOUT_S), Client(address, timeout=60) as client:
        while True:
            status = await client.status()
            if any(each.system == _SYSTEM and each.entries >= keys for each in status.systems):
                return
            await asyncio.sleep(0.5)
