"""Jobs and durable messages, beside Dramatiq and NATS JetStream.

Each case has servers of its own, and alternates between crdtmesh and the peer. `benchmarks.queues` describes the work.
"""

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


COMPARISONS: Final = {
    "dramatiq_jobs": Case("dramatiq", "redis-server", "jobs", nodes=1, in_flight=64),
    "nats_messages": Case("nats", "nats-server", "messages", nodes=1, in_flight=64),
}
CASES: Final = tuple(COMPARISONS)


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Yields a line for each wanted case whose peer is installed."""
    for name, case in COMPARISONS.items():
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
        importlib.import_module(f"benchmarks.queues.{case.peer}")
    except ImportError as error:
        progress(f"{name} is left out: {error}; see benchmarks/README.md for what to install")
        return False
    if shutil.which(case.program) is None:
        progress(f"{name} is left out: {case.program} not found")
        return False
    return True


def _side(children: Children, system: str, case: Case) -> Side:
    module = f"benchmarks.queues.{system}"
    servers, address = importlib.import_module(module).start(children, case.nodes, case.in_flight)
    return Side(command=(module,), servers=servers, address=address, case=case.work, with_fixed_rate=True)
