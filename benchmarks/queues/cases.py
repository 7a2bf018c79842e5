"""Runs each case on servers of its own, and alternates between crdtmesh and the peer."""

from __future__ import annotations

import importlib
import shutil
from collections.abc import Iterator
from typing import Final, NamedTuple

from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.measures import Line
from benchmarks.processes import Children


class Case(NamedTuple):
    """A comparison: the peer's module and server program, the kind of work, and the load."""

    peer: str
    program: str
    work: str
    nodes: int
    in_flight: int


CASES: Final = {
    "dramatiq_jobs": Case("dramatiq", "redis-server", "jobs", nodes=1, in_flight=64),
    "arq_jobs": Case("arq", "redis-server", "jobs", nodes=1, in_flight=1),
    "arq_jobs_replicated": Case("arq", "redis-server", "jobs", nodes=3, in_flight=64),
    "nats_messages": Case("nats", "nats-server", "messages", nodes=1, in_flight=64),
}


def run(options: Options) -> Iterator[Line]:
    """Yields a line for each wanted case whose peer is installed."""
    for name, case in CASES.items():
        if options.wants(name) and _is_installed(name, case):
            with Children(options.scratch_parent) as children:
                yield from compare_sides(
                    children,
                    options,
                    bench="other_systems",
                    case=name,
                    bases={case.peer: _side(children, case.peer, case)},
                    subject=("crdtmesh", _side(children, "crdtmesh", case)),
                    concurrency=case.in_flight,
                )


def _is_installed(name: str, case: Case) -> bool:
    try:
        importlib.import_module(f"{__package__}.{case.peer}")
    except ImportError as error:
        progress(f"{name} is left out: {error}; see docs/measurements.md for what to install")
        return False
    if shutil.which(case.program) is None:
        progress(f"{name} is left out: {case.program} not found")
        return False
    return True


def _side(children: Children, system: str, case: Case) -> Side:
    module = f"{__package__}.{system}"
    servers, address = importlib.import_module(module).start(children, case.nodes, case.in_flight)
    return Side(command=(module,), servers=servers, address=address, case=case.work, with_fixed_rate=case.in_flight > 1)
