"""redis-py with the hiredis parser. It uses one connection for each command in flight."""

from __future__ import annotations

import asyncio

import redis
import redis.asyncio

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    if job.case == "blocking_read":
        return await asyncio.to_thread(_blocking_reads, job)
    async with redis.asyncio.from_url(f"redis://{job.address}") as primary:
        if job.case == "reads":
            return await workloads.reads(primary.incr, primary.get, job)
        if job.case == "majority_increments":
            return await _majority_increments(primary, job)
        return await workloads.increments(primary.incr, job)


def _blocking_reads(job: Job) -> Sample:
    with redis.from_url(f"redis://{job.address}") as primary:
        return workloads.blocking_reads(primary.incr, primary.get, job)


async def _majority_increments(primary: redis.asyncio.Redis, job: Job) -> Sample:
    async def increment(key: str, timeout_ms: int = 0) -> int:
        pipeline = primary.pipeline(transaction=False)
        count, _ = await pipeline.incr(key).waitaof(num_local=1, num_replicas=1, timeout=timeout_ms).execute()
        return int(count)

    # A replica reports a sync only at the next WAITAOF, or else once a second. Without these extra writes, the last
    # calls of a round would wait that long, which would understate the rate.
    measuring = asyncio.create_task(workloads.increments(increment, job))
    while not measuring.done():
        await increment("uncounted", timeout_ms=1)
        await asyncio.sleep(0.01)
    return await measuring


if __name__ == "__main__":
    run_client(client)
