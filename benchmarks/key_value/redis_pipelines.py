"""redis-py with all commands in flight in one pipeline, which suits a program that has its work in batches."""

from __future__ import annotations

import redis.asyncio

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client, verify
from benchmarks.measures import Sample


async def client(job: Job) -> Sample:
    """Increments or reads in batches."""
    size = job.concurrency
    command, step = ("GET", 0) if job.case == "reads" else ("INCR", 1)
    async with redis.asyncio.from_url(f"redis://{job.address}") as primary:
        counts = dict.fromkeys(workloads.KEYS, 0)
        await primary.mset(counts)

        async def call(number: int) -> None:
            keys = [workloads.key_of(number * size + offset) for offset in range(size)]
            pipeline = primary.pipeline(transaction=False)
            for key in keys:
                pipeline.execute_command(command, key)
            for key, count in zip(keys, await pipeline.execute(), strict=True):
                counts[key] += step
                verify(counts[key], int(count))

        return await workloads.in_batches(call, job)


if __name__ == "__main__":
    run_client(client)
