"""The Python SDK, connected to one of the nodes."""

from __future__ import annotations

import asyncio
import functools
from contextlib import AsyncExitStack
from typing import cast

from benchmarks.actors import SYSTEM_NAME
from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client, verify
from benchmarks.measures import Sample
from benchmarks.nodes import host_ready
from crdtmesh.sdk import Client, EntryUpdate, Operation, sync


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    if job.case == "blocking_read":
        return await asyncio.to_thread(_blocking_reads, job)
    if job.case == "locks":
        return await _locks(job)
    async with Client(job.address) as mesh:
        if job.case == "compare_and_set":
            return await _compare_and_set(mesh, job)
        if job.case == "batch_increments":
            return await _batch_increments(mesh, job)
        if job.case == "majority_increments":
            return await _majority_increments(mesh, job)
        counters = {key: mesh.counter(SYSTEM_NAME, key) for key in workloads.KEYS}
        if job.case == "reads":
            return await workloads.reads(lambda key: counters[key].increment(), lambda key: counters[key].get(), job)
        return await workloads.increments(lambda key: counters[key].increment(), job)


def _blocking_reads(job: Job) -> Sample:
    with sync.Client(job.address) as mesh:
        counters = {key: mesh.counter(SYSTEM_NAME, key) for key in workloads.KEYS}
        return workloads.blocking_reads(lambda key: counters[key].increment(), lambda key: counters[key].get(), job)


async def _batch_increments(mesh: Client, job: Job) -> Sample:
    size, step = job.concurrency, Operation("increment", (1,))
    # The part in braces puts the keys of a batch into one shard.
    batches = [
        [EntryUpdate(f"{{{first}}}{key}", "PNCounter", step) for key in workloads.KEYS[first : first + size]]
        for first in range(0, len(workloads.KEYS), size)
    ]
    counts = [(await mesh.state.update_together(SYSTEM_NAME, batch))[1][0] for batch in batches]

    async def call(number: int) -> None:
        at = number % len(batches)
        counts[at] = cast("int", counts[at]) + 1
        verify((True, (counts[at],) * size), await mesh.state.update_together(SYSTEM_NAME, batches[at]))

    return await workloads.in_batches(call, job)


async def _majority_increments(mesh: Client, job: Job) -> Sample:
    await host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, workloads.KEYS[0], "read"))
    return await workloads.increments(lambda key: mesh.invoke(SYSTEM_NAME, key, "increment", 1, write="majority"), job)


async def _compare_and_set(mesh: Client, job: Job) -> Sample:
    async def replace(key: str, expected: bytes, value: bytes) -> bool:
        return (await mesh.state.compare_and_set(SYSTEM_NAME, key, expected, value)).applied

    return await workloads.compare_and_set(functools.partial(mesh.state.swap, SYSTEM_NAME), replace, job)


async def _locks(job: Job) -> Sample:
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(job.address)) for _ in range(job.concurrency)]
        return await workloads.locks([functools.partial(each.lock, SYSTEM_NAME, "lock") for each in clients], job)


if __name__ == "__main__":
    run_client(client)
