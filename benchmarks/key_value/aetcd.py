"""aetcd, an asyncio client on grpcio. Its lock has no queue: all waiters try again when the key is deleted."""

from __future__ import annotations

import functools
from contextlib import AsyncExitStack

import aetcd

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample


def connect(address: str) -> aetcd.Client:
    """Returns a client of one member, for use in `async with`."""
    host, _, port = address.rpartition(":")
    return aetcd.Client(host, int(port))


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    if job.case == "locks":
        async with AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(connect(job.address)) for _ in range(job.concurrency)]
            return await workloads.locks([functools.partial(each.lock, b"lock") for each in clients], job)
    async with connect(job.address) as etcd:
        return await workloads.compare_and_set(
            lambda key, value: etcd.put(key.encode(), value),
            lambda key, expected, value: etcd.replace(key.encode(), expected, value),
            job,
        )


if __name__ == "__main__":
    run_client(client)
