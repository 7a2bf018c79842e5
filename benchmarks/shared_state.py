"""Calls that change one key of an actor with 10,000 keys, against one with 10, on three nodes that all write.

There is a case for each family of types in Python, and for the set and the map of Go and TypeScript. Each is measured
with 64 calls in flight, where the goal is 0.7 times the rate, and with one, where it is 1.5 times the latency. The
client is always written in Python. A language that is not installed is skipped.

A sample takes a quarter of `--seconds`, so that all cases together take under four minutes.
"""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from benchmarks import shared_actors
from benchmarks.actor_calls.workloads import PRODUCTS, price_changes
from benchmarks.harness import Options, alternate, progress
from benchmarks.load import Job, run_loop
from benchmarks.measures import Line, Sample, compare
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children
from benchmarks.sdk_builds import build_go, build_typescript

TITLES: Final = {
    "set": "`ORSet`",
    "remove_wins_set": "`RWSet`",
    "map": "`LWWMap` of objects",
    "nested_map": "`ORMap` of counters",
    "document": "`JsonDocument`",
    "go_set": "`ORSet` in Go",
    "go_map": "`LWWMap` in Go",
    "typescript_set": "`ORSet` in TypeScript",
    "typescript_map": "`LWWMap` in TypeScript",
}
"""The cases. Each is also the name of its actors' template."""
CASES: Final = tuple(TITLES)
IN_FLIGHT: Final = 64

_SIZES: Final = (10, PRODUCTS)
_HOSTS: Final = {"go": ("go", build_go), "typescript": ("npm", build_typescript)}


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields two lines for each case, which all run on the same three nodes."""
    nodes = start_cluster(children, 3, actors=f"{shared_actors.__name__}:system")
    addresses = [str(node.ready["grpc"]) for node in nodes]
    commands: dict[str, list[str]] = {}
    for case in filter(options.wants, CASES):
        language = case.partition("_")[0]
        if language in _HOSTS and language not in commands:
            tool, build = _HOSTS[language]
            if shutil.which(tool) is None:
                progress(f"shared_state: {case} is skipped, because {tool} is not installed")
                continue
            commands[language] = build(children.folder(language), "shared_state")
        with contextlib.ExitStack() as stack:
            pids = [node.pid for node in nodes]
            if language in commands:
                for address in addresses:
                    host = stack.enter_context(subprocess.Popen([*commands[language], address]))
                    stack.callback(host.kill)
                    pids.append(host.pid)
            for in_flight in (IN_FLIGHT, 1):
                job = Job(case=case, concurrency=in_flight, seconds=options.seconds / 4, server_pids=tuple(pids))
                yield _compare_sizes(addresses, job, options.pairs)


def _compare_sizes(addresses: Sequence[str], job: Job, pairs: int) -> Line:
    sides = {f"{size:,} keys": partial(_sample, addresses, job, size) for size in _SIZES}
    small, large = alternate(sides, pairs=pairs, label=f"shared_state {job.case} {job.concurrency} in flight").items()
    return compare(bench="shared_state", case=job.case, concurrency=job.concurrency, base=small, subject=large)


def _sample(addresses: Sequence[str], job: Job, size: int) -> Sample:
    """Runs the client in this process, because starting one for each short sample would double the time."""

    async def client() -> Sample:
        name = f"{job.case}-{size}"
        async with shared_actors.connect(addresses, job.case) as nodes:
            await nodes.fill(name, size)
            return await price_changes(partial(nodes.put, name), job, size)

    return run_loop(client())
