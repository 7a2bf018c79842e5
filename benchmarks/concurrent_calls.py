"""A concurrent actor on three nodes, whose action waits 0.2 s for another service.

One client for each node offers a third of 500 calls a second, for five times `--seconds`. The result is the calls that
succeed for each second of the offer, and their latency. A mesh that falls behind shows it in the latency. In
`blocking`, the handler is synchronous and runs in a thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import Iterator, Sequence
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.nodes import start_cluster
from benchmarks.processes import ChildFailed, Children
from crdtmesh.sdk import CallError, Client, Context, System, action

CASES: Final = ("awaiting", "blocking")

_NODES: Final = 3
_RATE: Final = 500
_WORK_S: Final = 0.2
_TIMEOUT_S: Final = 2.0

system = System("concurrent")


@system.actor("quotes", concurrent=True)
class Quotes:
    """Each action stands for a query of a database."""

    @action
    async def awaiting(self, ctx: Context[None]) -> None:
        """Waits on the event loop."""
        await asyncio.sleep(_WORK_S)

    @action
    def blocking(self, ctx: Context[None]) -> None:
        """Waits in a thread."""
        time.sleep(_WORK_S)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields the rate and the latency of each case."""
    servers = start_cluster(children, _NODES, actors="benchmarks.concurrent_calls:system")
    addresses = [str(server.ready["grpc"]) for server in servers]
    count = max(_NODES, round(5 * options.seconds * _RATE))
    for case in filter(options.wants, CASES):
        latencies_s = run_loop(_offer(addresses, case, count))
        progress(f"concurrent_calls {case}: {len(latencies_s)} of {count} calls succeeded")
        if len(latencies_s) < 2:
            raise ChildFailed(f"nearly all calls of {case} failed")
        percentiles_s = statistics.quantiles(latencies_s, n=100, method="inclusive")
        yield Line(
            bench="concurrent_calls",
            case=case,
            base=None,
            subject="crdtmesh",
            concurrency=round(_RATE * _WORK_S),
            ratio=None,
            base_rate=None,
            subject_rate=_RATE * len(latencies_s) / count,
            server_cpu=None,
            p50_ms=1_000 * percentiles_s[49],
            p99_ms=1_000 * percentiles_s[98],
        )
    children.stop_all()


async def _offer(addresses: Sequence[str], case: str, count: int) -> list[float]:
    """Makes calls at the fixed rate. Returns the latency of each success, counted from when the call was due."""
    latencies_s: list[float] = []

    async def call(client: Client, due_s: float) -> None:
        with contextlib.suppress(CallError):
            await client.invoke(system.name, "quotes", case)
            latencies_s.append(time.monotonic() - due_s)

    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(address, timeout=_TIMEOUT_S)) for address in addresses]
        await asyncio.gather(*(client.invoke(system.name, "quotes", case, timeout=30) for client in clients))
        began_s = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for number in range(count):
                due_s = began_s + number / _RATE
                if due_s > time.monotonic():
                    await asyncio.sleep(due_s - time.monotonic())
                group.create_task(call(clients[number % len(clients)], due_s))
    return latencies_s
