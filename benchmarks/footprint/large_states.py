"""One call at a time that changes one item of a large state, against a state of ten items, on three nodes in rotation.

The goal for a list of 2,000 elements is at most 1.5 times the CPU time. A single-writer state is written whole.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from benchmarks import shared_actors
from benchmarks.actor_calls.workloads import price_changes
from benchmarks.footprint import actors
from benchmarks.harness import Options, alternate
from benchmarks.load import Job, run_loop
from benchmarks.measures import Line, Sample, compare
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children


def long_list(children: Children, options: Options) -> Iterator[Line]:
    """Changes one element of a list of 2,000 in a `JsonDocument`."""
    yield _compare(children, options, "long_list", "list", 2_000)


def single_writer_state(children: Children, options: Options) -> Iterator[Line]:
    """Changes one of 10,000 records in a single-writer state."""
    yield _compare(children, options, "single_writer_state", "records", 10_000)


def _compare(children: Children, options: Options, case: str, template: str, large_size: int) -> Line:
    nodes = start_cluster(children, 3, actors=f"{actors.__name__}:system")
    addresses = [str(node.ready["grpc"]) for node in nodes]
    job = Job(case=template, seconds=options.seconds, server_pids=tuple(node.pid for node in nodes))

    async def sample(size: int) -> Sample:
        async with shared_actors.connect(addresses, template) as rotation:
            await rotation.fill(f"{template}-{size}", size)
            return await price_changes(partial(rotation.put, f"{template}-{size}"), job, size)

    sides = {f"{size:,} items": partial(lambda size: run_loop(sample(size)), size) for size in (10, large_size)}
    small, large = alternate(sides, pairs=options.pairs, label=f"footprint {case}").items()
    return compare(bench="footprint", case=case, concurrency=1, base=small, subject=large)
