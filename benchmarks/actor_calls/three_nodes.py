"""Three nodes with one host each and production defaults. The actors have CRDT state, and every node writes it."""

from __future__ import annotations

import asyncio
from functools import partial

from benchmarks import shared_actors
from benchmarks.actor_calls.workloads import PRODUCTS, price_changes
from benchmarks.key_value.workloads import KEYS, key_of
from benchmarks.load import Job, drive, run_client, verify
from benchmarks.measures import Sample
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children, Server


def start(children: Children) -> tuple[list[Server], str]:
    """Starts the nodes, and returns them with their addresses, separated by commas."""
    servers = start_cluster(children, 3, actors=f"{shared_actors.__name__}:system")
    return servers, ",".join(str(server.ready["grpc"]) for server in servers)


async def client(job: Job) -> Sample:
    """Runs the work of `job.case`."""
    addresses = job.address.split(",")
    if job.case == "increment":
        async with shared_actors.connect(addresses, "counter") as nodes:
            return await _increments(nodes, job)
    async with shared_actors.connect(addresses, "map") as nodes:
        await nodes.fill("catalog", PRODUCTS)
        return await price_changes(partial(nodes.put, "catalog"), job)


async def _increments(nodes: shared_actors.Rotation, job: Job) -> Sample:
    """Increments the counters, and checks their sum on all nodes."""

    async def total() -> int:
        return sum(await asyncio.gather(*(nodes.converged(key, "add", 0) for key in KEYS)))

    expected = await total()

    async def call(number: int) -> None:
        nonlocal expected
        await nodes.call(key_of(number), "add", 1)
        expected += 1

    sample = await drive(call, job)
    await total()  # the first reads can agree by chance, if each node lacks as many of the last increments
    verify(expected, await total())
    return sample


if __name__ == "__main__":
    run_client(client)
