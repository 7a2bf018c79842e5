"""The latency of jobs at a fixed 100 a second for a minute, beside a node that writes no checkpoints.

Each side is one node with its host, and runs for thirty times `--seconds`. A minute of jobs includes two checkpoints. A
latency lasts from the time at which the job was due until its result has arrived. The ratio is the baseline's p99
divided by the node's.
"""

import functools
from collections.abc import Iterator
from typing import Final

from benchmarks.actors import ECHOES, SYSTEM_NAME
from benchmarks.harness import Options, progress
from benchmarks.load import Job, paced, run_loop, verify
from benchmarks.local_call import host_ready
from benchmarks.measures import Line, Ratio, percentile
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.sdk import Client

CASES: Final = ("jobs",)

JOBS_PER_S: Final = 100
_IN_FLIGHT_MAX: Final = 256


def run(children: Children, options: Options) -> Iterator[Line]:
    """Measures the baseline and then the node."""
    base_ms = _latencies_ms(options, "benchmarks.node_without_checkpoints")
    node_ms = _latencies_ms(options, "crdtmesh.cli")
    base_p99_ms, p99_ms = percentile(base_ms, 0.99), percentile(node_ms, 0.99)
    ratio = base_p99_ms / p99_ms
    yield Line(
        bench="checkpoints",
        case="jobs",
        base=f"no checkpoints: p99 {base_p99_ms:.1f} ms",
        subject=f"checkpoints: p99 {p99_ms:.1f} ms",
        concurrency=1,
        ratio=Ratio(ratio, ratio, ratio),
        base_rate=JOBS_PER_S,
        subject_rate=JOBS_PER_S,
        server_cpu=None,
        p50_ms=percentile(node_ms, 0.5),
        p99_ms=p99_ms,
        base_p50_ms=percentile(base_ms, 0.5),
        base_max_ms=base_ms[-1],
        max_ms=node_ms[-1],
    )


def _latencies_ms(options: Options, module: str) -> list[float]:
    seconds = 30 * options.seconds
    progress(f"checkpoints: {seconds:.0f} s of jobs at {module}")
    with Children(options.scratch_parent) as children:
        node = start_node(children, "jobs", actors="benchmarks.actors:system", module=module)
        return sorted(1e3 * latency_s for latency_s in run_loop(_run_jobs(str(node.ready["grpc"]), seconds)))


async def _run_jobs(address: str, seconds: float) -> list[float]:
    async with Client(address) as mesh:
        await host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, ECHOES[0], "echo", ""))

        async def run_job() -> None:
            submitted = await mesh.submit(SYSTEM_NAME, ECHOES[0], "echo", "text")
            verify("text", await submitted.result())

        await run_job()  # the first job waits for the node's lease
        return await paced(run_job, JOBS_PER_S, Job(concurrency=_IN_FLIGHT_MAX, seconds=seconds))
