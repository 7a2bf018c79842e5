"""Idle cost: the CPU time of a node that has nothing to do.

`membership` runs 50 gossip agents on one loop in one process. `node` runs 15 full nodes, each in its own process. Both
use loopback sockets and production defaults. The figure is the mean CPU use per agent or node, in percent of one core.
There is no baseline.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.load import CpuMeter, announce, run_loop, verify
from benchmarks.measures import Line, median_of
from benchmarks.nodes import start_node
from benchmarks.processes import Children, Server
from gossip.agent import Agent
from gossip.agent_config import AgentConfig
from gossip.identity import Endpoint

CASES: Final = ("membership", "node")

NODES: Final = 50
WHOLE_NODES: Final = 15
SETTLE_S: Final = 10.0
"""Joins are over, and the queues of news are empty."""


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields a line per case. Samples take five times `options.seconds`, because a node works only once a second."""
    if options.wants("membership"):
        server = children.server("idle-cluster", ("benchmarks.idle_cluster", str(NODES)))
        yield _line("membership", "gossip.Agent", [server.pid], NODES, options)
    if options.wants("node"):
        servers: list[Server] = []
        for number in range(WHOLE_NODES):
            join = [str(server.ready["gossip"]) for server in servers[:1]]
            servers.append(start_node(children, f"idle-{number}", join=join))
        time.sleep(SETTLE_S)
        yield _line("node", "crdtmesh up", [server.pid for server in servers], WHOLE_NODES, options)


def _line(case: str, subject: str, pids: Sequence[int], nodes: int, options: Options) -> Line:
    samples = []
    for number in range(options.pairs):
        samples.append(asyncio.run(_measure(pids, 5 * options.seconds)) / nodes)
        progress(f"idle_cluster {case}: sample {number + 1}/{options.pairs}: {samples[-1]:.3f} % of a core per node")
    return Line(
        bench="idle_cluster",
        case=case,
        base=None,
        subject=f"{subject}, one of {nodes}",
        concurrency=nodes,
        ratio=None,
        base_rate=None,
        subject_rate=None,
        server_cpu=median_of(samples),
        p50_ms=None,
        p99_ms=None,
    )


async def _measure(pids: Sequence[int], seconds: float) -> float:
    meter = CpuMeter(pids)
    meter.start()
    await asyncio.sleep(seconds)
    cpu = meter.stop()
    assert cpu is not None
    return cpu


async def cluster(nodes: int) -> None:
    """Runs this number of agents until terminated. Reports ready once all know each other and have settled."""
    loopback = Endpoint("127.0.0.1", 0)
    async with contextlib.AsyncExitStack() as stack:
        agents = [await stack.enter_async_context(Agent(AgentConfig(name="n0", bind=loopback)))]
        for number in range(1, nodes):
            config = AgentConfig(name=f"n{number}", bind=loopback, join=(agents[0].local.endpoint,))
            agents.append(await stack.enter_async_context(Agent(config)))
        await asyncio.sleep(SETTLE_S)
        for agent in agents:
            verify(nodes, sum(member.is_present for member in agent.members()))
        announce(nodes=nodes)
        await asyncio.Event().wait()


if __name__ == "__main__":
    run_loop(cluster(int(sys.argv[1])))
