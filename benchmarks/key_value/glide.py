"""valkey-glide, whose Rust core multiplexes all commands over one connection."""

from __future__ import annotations

from typing import Final

from glide import GlideClient, GlideClientConfiguration, NodeAddress

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample

# With the default of 250 ms, one slow disk sync would fail the run.
_TIMEOUT_MS: Final = 10_000


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    host, _, port = job.address.rpartition(":")
    configuration = GlideClientConfiguration([NodeAddress(host, int(port))], request_timeout=_TIMEOUT_MS)
    primary = await GlideClient.create(configuration)
    try:
        if job.case == "reads":
            return await workloads.reads(primary.incr, primary.get, job)
        return await workloads.increments(primary.incr, job)
    finally:
        await primary.close()


if __name__ == "__main__":
    run_client(client)
