"""Cost of one durable increment on three nodes, one at a time: what each process spends on it, and on what.

`handler` calls an action that increments a replicated counter, `state` increments one by `State.Update`. `set_100` and
`set_20000` add an element to a set of so many, and leave out what it reads as. `away` is `handler` from the moment that
one of the two peers is killed. Processor time holds on a machine that
others load better than rates do. Beside it stand the counts that explain it: how often threads
were woken, turns of the engine, messages to other nodes, and commits on a disk. All processes stay on one processor.
"""

from __future__ import annotations

import dataclasses
import functools
import itertools
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.actors import COUNTERS, SYSTEM_NAME
from benchmarks.harness import Options, cpus_for, progress
from benchmarks.load import run_loop
from benchmarks.local_call import host_ready
from benchmarks.measures import Line, percentile
from benchmarks.processes import Children, place
from benchmarks.systems import crdtmesh as ours
from benchmarks.systems.base import kill
from crdtmesh.sdk import Client, Operation

SETS: Final = {"set_100": 100, "set_20000": 20_000}
CASES: Final = ("handler", "state", *SETS, "away")

_WARMUP: Final = 50
_KEY: Final = "one-update"
_FILLED_AT_ONCE: Final = 500
_COUNTED: Final = {"engine turns": "engine.turns", "messages out": "link.messages_out", "commits": "engine.commits"}

Spent = Mapping[str, float]
"""What an increment took, by its unit: `us of the asked node`, `commits of each peer`, ..."""


def run(children: Children, options: Options) -> Iterator[Line]:
    """A line with rate, latency and processor time of each case, then one for each part of it."""
    cluster = ours.Cluster(children)
    place([server.pid for server in cluster.servers], cpus_for(1))
    yield from run_loop(_alternated(cluster, [*filter(options.wants, CASES[:-1])], options))
    if options.wants("away"):
        kill(cluster.servers.pop())
        yield from run_loop(_alternated(cluster, ["away"], options))


async def _alternated(cluster: ours.Cluster, cases: Sequence[str], options: Options) -> list[Line]:
    """Each round has all cases, so that they can be compared on a machine whose speed wanders."""
    pids = [server.pid for server in cluster.servers]
    rounds: dict[str, list[Spent]] = {case: [] for case in cases}
    times_ms: dict[str, list[float]] = {case: [] for case in cases}
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(address)) for address in cluster.addresses]
        await host_ready(functools.partial(_handler, clients[0]))
        for case in SETS.keys() & cases:
            await _fill(clients[0], case)
        for number, case in itertools.product(range(options.pairs), cases):
            call = {"handler": _handler, "away": _handler, "state": _state}.get(case) or functools.partial(_add, case)
            spent, latencies = await _round(functools.partial(call, clients[0]), clients, pids, options.seconds)
            rounds[case].append(spent)
            times_ms[case] += latencies
            total_us = sum(_times(spent, len(pids) - 1))
            progress(f"one_update {case}: round {number + 1}/{options.pairs}: {total_us:,.0f} us")
    return [line for case in cases for line in _lines(case, rounds[case], times_ms[case], peers=len(pids) - 1)]


def _lines(case: str, rounds: Sequence[Spent], times_ms: list[float], *, peers: int) -> list[Line]:
    times_ms.sort()
    medians = {unit: statistics.median(spent[unit] for spent in rounds) for unit in rounds[0]}
    line = Line(
        bench="one_update",
        case=case,
        base=None,
        subject="crdtmesh",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=1e3 * len(times_ms) / sum(times_ms),
        server_cpu=None,
        p50_ms=percentile(times_ms, 0.5),
        p99_ms=percentile(times_ms, 0.99),
        subject_cpu_us=sum(_times(medians, peers)),
    )
    parts = dataclasses.replace(line, p50_ms=None, p99_ms=None, subject_cpu_us=None)
    return [line, *(dataclasses.replace(parts, subject_rate=value, unit=unit) for unit, value in medians.items())]


async def _handler(client: Client) -> None:
    await client.invoke(SYSTEM_NAME, COUNTERS[0], "increment", 1)


async def _state(client: Client) -> None:
    await client.state.update(SYSTEM_NAME, _KEY, "PNCounter", Operation("increment", (1,)))


async def _fill(client: Client, key: str) -> None:
    """Makes a set as large as its case says."""
    elements = [Operation("add", (f"element-{number}",)) for number in range(SETS[key])]
    for at in range(0, len(elements), _FILLED_AT_ONCE):
        some = elements[at : at + _FILLED_AT_ONCE]
        await client.state.update(SYSTEM_NAME, key, "ORSet", some, without_value=True)


async def _add(key: str, client: Client) -> None:
    """Adds an element that is there already: its event is as any other's, and the set stays as large as it is."""
    await client.state.update(SYSTEM_NAME, key, "ORSet", Operation("add", ("element-0",)), without_value=True)


def _times(spent: Spent, peers: int) -> Iterator[float]:
    """Processor time of all processes."""
    for unit, value in spent.items():
        if unit.startswith("us "):
            yield value * (peers if unit.endswith("each peer") else 1)


async def _round(
    call: Callable[[], Awaitable[None]], clients: Sequence[Client], pids: Sequence[int], seconds: float
) -> tuple[Spent, list[float]]:
    for _ in range(_WARMUP):
        await call()
    counted = [(await client.status()).counters for client in clients]
    before, own_s = [_used(pid) for pid in pids], time.process_time()
    times_ms: list[float] = []
    until_s = time.perf_counter() + seconds
    while (began_s := time.perf_counter()) < until_s:
        await call()
        times_ms.append(1e3 * (time.perf_counter() - began_s))
    own_s = time.process_time() - own_s
    after = [_used(pid) for pid in pids]
    calls = len(times_ms)
    spent = {"us of the client": 1e6 * own_s / calls}
    for what in before[0]:
        asked, *peers = (each[what] - start[what] for start, each in zip(before, after, strict=True))
        spent |= _shares(what, asked, peers, calls)
    for what, name in _COUNTED.items():
        now = [(await client.status()).counters for client in clients]
        total, *others = (each[name] - start[name] for start, each in zip(counted, now, strict=True))
        spent |= _shares(what, total, others, calls)
    return spent, times_ms


def _shares(what: str, asked: float, peers: Sequence[float], calls: int) -> Spent:
    if what.endswith("host"):  # those of the peers have nothing to do
        return {what: (asked + sum(peers)) / calls}
    return {f"{what} of the asked node": asked / calls, f"{what} of each peer": statistics.mean(peers) / calls}


def _used(pid: int) -> Spent:
    """What a node and its host have used since their start."""
    hosts = [child.pid for child in psutil.Process(pid).children(recursive=True)]
    return {
        "us": _cpu_us(pid),
        "us of the host": sum(map(_cpu_us, hosts)),
        "wake-ups": _wake_ups(pid),
        "wake-ups of the host": sum(map(_wake_ups, hosts)),
    }


def _cpu_us(pid: int) -> float:
    """Processor time of all threads of a process, to the nanosecond: its clock, by Linux's numbering of them."""
    return time.clock_gettime_ns(~pid << 3 | 2) / 1e3


def _wake_ups(pid: int) -> int:
    """How often its threads went to sleep, and so were woken."""
    words = (path.read_text().split() for path in Path(f"/proc/{pid}/task").glob("*/status"))
    return sum(int(each[each.index("voluntary_ctxt_switches:") + 1]) for each in words)
