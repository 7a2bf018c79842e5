"""Many actors: the cost of activation, the memory of idle actors, and how evenly nodes share them.

The production replica and runtime run in one process with a fake host and an instant disk, so the figures exclude the
host's memory. `activate` calls 20,000 new instances of a template, and its baseline calls actors that are already
active. `idle_bytes` is the memory of an idle instance including its entries. `idle_activation_bytes` is the activation
alone, which passivation frees. `spread` is the largest share of 100,000 actors that one of 4 nodes gets, relative to an
even share.
"""

from __future__ import annotations

import functools
import gc
import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.cores import CALLER, HOST, Cores
from benchmarks.harness import Options, alternate
from benchmarks.load import Job, payload, run_client, verify
from benchmarks.measures import Line, Sample, compare, median_of
from benchmarks.processes import Children
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import voters_key
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, ActorDefinition, Kind
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.registry.placement import owner
from crdtmesh.runtime.state.opaque_state import OpaqueState

CASES: Final = ("activate", "idle_bytes", "idle_activation_bytes", "spread")

ACTORS: Final = 100_000
RATED: Final = 20_000
IN_FLIGHT: Final = 256
NODES: Final = 4
# An activation is loaded, runs, and is confirmed: a few loop iterations.
ROUNDS_MAX: Final = 20

_SYSTEM: Final = "benchmarks"
_TEMPLATE: Final = "cart"
_COMMAND: Final = ("benchmarks.many_actors", "client")
_DAY_MS: Final = 86_400_000


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases, each sample in a fresh process."""

    def measured(*cases: str) -> dict[str, list[Sample]]:
        sides = {case: functools.partial(children.client, _COMMAND, Job(case=case, seconds=120)) for case in cases}
        return alternate(sides, pairs=options.pairs, label=f"actors {cases[0]}")

    if options.wants("activate"):
        samples = measured("activate", "call")
        yield compare(
            bench="actors",
            case="activate",
            concurrency=IN_FLIGHT,
            base=("calls of active actors", samples["call"]),
            subject=("first calls of instances", samples["activate"]),
        )
    for case in CASES[1:]:
        if options.wants(case):
            yield _alone(case, measured(case)[case])


def _alone(case: str, samples: list[Sample]) -> Line:
    return Line(
        bench="actors",
        case=case,
        base=None,
        subject="largest share of a node over an even one" if case == "spread" else "replica and runtime, per actor",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=median_of([sample.rate for sample in samples]),
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit="of an even share" if case == "spread" else None,
    )


class Node:
    """The cores of a node with one host, which answers every turn with a small state."""

    def __init__(self) -> None:
        self._calls = 0
        self._cores = Cores(lambda name, value: b"")
        self.runtime = self._cores.runtime
        # As the only voter, this node is a majority.
        self._cores.replica.update(voters_key(MESH_SYSTEM), [Operation("add", ("node",))], ticket=None, wall_ms=1)
        template = ActorDefinition(
            address=ActorAddress(_SYSTEM, _TEMPLATE),
            kind=Kind.UNNAMED,
            is_stateful=True,
            actions=frozenset({"act"}),
            deactivation_timeout_ms=_DAY_MS,
        )
        self.runtime.host_connected(HOST, [template])

    def call(self, numbers: range) -> None:
        """Calls each of these instances once, and completes the turns and commits."""
        first, self._calls = self._calls, self._calls + len(numbers)
        content = payload(first)
        calls = [
            (first + index, ActorAddress(_SYSTEM, f"cart-{number}", _TEMPLATE), "act", "t", content, 0, None)
            for index, number in enumerate(numbers)
        ]
        runtime = self._cores.later()
        runtime.invoke(CALLER, calls)
        replies = turns = 0
        for _ in range(ROUNDS_MAX):
            if replies == len(numbers):
                break
            outgoing = self._cores.work()
            replies += sum(len(columns.ids) for _, columns in outgoing.callers)
            due = [turn for _, out in outgoing.hosts for turn in out.turns]
            turns += len(due)
            did = TurnEffects(state=OpaqueState("type.googleapis.com/test.Cart", content))
            answers = [(turn, "t", content, did) for turn in due]
            runtime.host_answered(HOST, answers)
            self._cores.persist()
        verify([len(numbers)] * 2, [turns, replies])

    def fill(self, count: int) -> float:
        """Activates `count` instances, and returns the CPU time in seconds."""
        began_s = time.process_time()
        for first in range(0, count, IN_FLIGHT):
            self.call(range(first, min(first + IN_FLIGHT, count)))
        took_s = time.process_time() - began_s
        verify(count, self.runtime.active)
        return took_s

    def empty(self) -> None:
        """Passivates all instances."""
        while self.runtime.active:
            self.runtime.relieve()
        self._cores.work()


async def client(job: Job) -> Sample:
    """Runs the case `job.case`, and returns its sample."""
    if job.case == "spread":
        return Sample(rate=_spread())
    node = Node()
    if job.case in {"activate", "call"}:
        took_s = node.fill(RATED)
        if job.case == "call":
            took_s = node.fill(RATED)
        return Sample(rate=RATED / took_s, cpu_us=1e6 * took_s / RATED)
    before = _resident()
    node.fill(ACTORS)
    full = _resident()
    if job.case == "idle_bytes":
        return Sample(rate=(full - before) / ACTORS)
    node.empty()
    return Sample(rate=max(1.0, (full - _resident()) / ACTORS))


def _resident() -> int:
    gc.collect()
    return int(psutil.Process().memory_full_info().uss)


def _spread() -> float:
    nodes = [f"node-{number}" for number in range(NODES)]
    actors = (ActorAddress(_SYSTEM, f"cart-{number}", _TEMPLATE) for number in range(ACTORS))
    counts = Counter(owner(actor, nodes, b"benchmarks") for actor in actors)
    verify(ACTORS, sum(counts.values()))
    return max(counts.values()) * NODES / ACTORS


if __name__ == "__main__":
    run_client(client)
