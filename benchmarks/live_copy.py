"""Live copies: `get` against redis-py's `GET`, and the cost of a filter, of loading and of memory as the copy grows.

`get` reads from 10,000 orders, as dicts and as dataclasses. Its baseline is the blocking redis-py, which is the faster
one, and does not parse the JSON. `growth` runs at a hundredth, a tenth and all of 100,000 orders, or of fewer `--keys`.
Its filter scans all orders for the 20 largest open ones. Each size is loaded by a new process.

A copy converts each version of a value once, so only the first round of `get_dataclass` pays for that.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import json
import multiprocessing
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from typing import Any, Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import Options, progress
from benchmarks.load import run_loop, verify
from benchmarks.measures import Line, Ratio, percentile
from benchmarks.nodes import start_node
from benchmarks.peers import REDIS, are_installed
from benchmarks.processes import Children
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Client, sync
from crdtmesh.trial.local_node import free_ports
from crdtmesh.wire import payloads

CASES: Final = ("get", "growth")
ORDERS_MAX: Final = 100_000
FILTER: Final = 'SELECT * FROM "order" WHERE status = ? ORDER BY total DESC LIMIT 20'

_SYSTEM: Final = "shop"
_IN_FLIGHT: Final = 256
_QUERIES: Final = 100

_LINE: Final = Line(
    bench="live_copy",
    case="",
    base=None,
    subject="live copy",
    concurrency=1,
    ratio=None,
    base_rate=None,
    subject_rate=None,
    server_cpu=None,
    p50_ms=None,
    p99_ms=None,
)
_line = functools.partial(dataclasses.replace, _LINE)


@dataclasses.dataclass
class Order:
    """The state of one instance."""

    status: str
    total: int
    customer: str
    items: dict[str, int]


def _order(number: int) -> dict[str, Any]:
    status = "paid" if number % 4 else "open"
    return vars(Order(status, number * 7_919 % 100_003, f"customer-{number % 977}", {"milk": 2, "tea": number % 5}))


def run(children: Children, options: Options) -> Iterator[Line]:
    """Fills one node in three steps, and measures after each."""
    address = str(start_node(children, "live").ready["grpc"])
    most = min(options.keys, ORDERS_MAX)
    sizes = (most // 100, most // 10, most) if options.wants("growth") else (most // 10,)
    written = 0
    for size in sizes:
        progress(f"live_copy: writing {size:,} orders")
        run_loop(_write(address, iter(range(written, size))))
        written = size
        if options.wants("growth"):
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
                yield from process.submit(_growth, address, size).result()
        if size == most // 10 and options.wants("get") and are_installed(REDIS, "get"):
            yield from _gets(children, address, size, rounds=options.pairs)


async def _write(address: str, numbers: Iterator[int]) -> None:
    """Writes the states in the format of a host, which is quicker than activating each instance."""

    async def work(client: Client) -> None:
        for number in numbers:
            write = Operation("set", ((*payloads.encode(_order(number)), {}),))
            await client.state.update(_SYSTEM, str(number), "LWWRegister", write, parent="order", without_value=True)

    async with Client(address, timeout=60) as client:
        await asyncio.gather(*(work(client) for _ in range(_IN_FLIGHT)))


def _growth(address: str, size: int) -> list[Line]:
    process = psutil.Process()
    with sync.Client(address, timeout=60) as client:
        with client.live(_SYSTEM, parent="nothing"):  # connects, and loads the modules
            before_bytes = process.memory_info().rss
        began_s = time.perf_counter()
        with client.live(_SYSTEM, parent="order") as orders:
            load_s = time.perf_counter() - began_s
            used_bytes = process.memory_info().rss - before_bytes
            times_ms = sorted(1e3 * _seconds(orders.sql, FILTER, "open") for _ in range(_QUERIES))
            totals = sorted(order["total"] for order in map(_order, range(size)) if order["status"] == "open")
            verify(totals[::-1][:20], [row["total"] for row in orders.sql(FILTER, "open")])
            verify(size, len(orders))
    return [
        _line(case=f"filter_{size}", p50_ms=percentile(times_ms, 0.5), p99_ms=percentile(times_ms, 0.99)),
        _line(case=f"load_{size}", subject_rate=1e6 * load_s / size, unit="us per order"),
        _line(case=f"memory_{size}", subject_rate=used_bytes / size, unit="bytes per order"),
    ]


def _gets(children: Children, address: str, size: int, *, rounds: int) -> Iterator[Line]:
    from redis import Redis

    (port,) = free_ports(1)
    server = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", str(children.folder("redis"))]
    children.server("redis", ["benchmarks.systems.program", str(port), *server])
    names = [str(number) for number in range(size)]

    def rate(get: Callable[[str], object]) -> float:
        return size / _seconds(lambda: verify(True, all(map(get, names))))

    with Redis("127.0.0.1", port) as redis, sync.Client(address, timeout=60) as client:
        redis.mset({name: json.dumps(_order(int(name))) for name in names})
        kinds: dict[str, Any] = {"get": Any, "get_dataclass": Order}
        for case, kind in kinds.items():
            with client.live(_SYSTEM, parent="order", of=kind) as orders:
                pairs = [(rate(redis.get), rate(orders.get)) for _ in range(rounds)]
            ratios = [ours / theirs for theirs, ours in pairs]
            ratio = Ratio(statistics.median(ratios), min(ratios), max(ratios))
            base_rate, subject_rate = map(statistics.median, zip(*pairs, strict=True))
            yield _line(case=case, base="redis-py", ratio=ratio, base_rate=base_rate, subject_rate=subject_rate)


def _seconds(work: Callable[..., object], *arguments: object) -> float:
    began_s = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - began_s
