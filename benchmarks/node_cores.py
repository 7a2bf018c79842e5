"""The CPU cost of a call in the production replica and runtime, driven in process without I/O.

Unlike `local_call`, this has no stream, host or disk, so the figure reflects only changes in the cores. Calls arrive as
tuples, IN_FLIGHT at a time over 256 actors. Every turn is answered, every commit group is persisted immediately, and
every reply is counted. `echo` has no state, `counter_durable` increments a PN-counter, and `set_durable` adds to an
add-wins set of up to 50 elements. There is no baseline. The rate is calls per second of CPU time.
"""

from __future__ import annotations

import functools
import time
from collections.abc import Iterator
from typing import Final

from benchmarks.cores import CALLER, HOST, Cores
from benchmarks.harness import Options, alternate
from benchmarks.load import ACTORS, Job, payload, run_client, verify
from benchmarks.measures import Line, Sample, median_of
from benchmarks.processes import Children
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.messages import Outgoing

CASES: Final = ("echo", "counter_durable", "set_durable")
IN_FLIGHT: Final = (64, 256)

_STATES: Final = {"echo": None, "counter_durable": "crdtmesh.v1.PNCounter", "set_durable": "crdtmesh.v1.ORSet"}
_ACTORS: Final = [ActorAddress("benchmarks", f"actor-{number:04}") for number in range(ACTORS)]
_COMMAND: Final = ("benchmarks.node_cores", "client")


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases, each sample in a fresh process."""
    for case in CASES:
        if not options.wants(case):
            continue
        for concurrency in IN_FLIGHT:
            job = Job(concurrency=concurrency, seconds=options.seconds, case=case)
            label = f"node_cores {case} {concurrency} in flight"
            sides = {"cores": functools.partial(children.client, _COMMAND, job)}
            measured = alternate(sides, pairs=options.pairs, label=label)["cores"]
            yield Line(
                bench="node_cores",
                case=case,
                base=None,
                subject="replica and runtime",
                concurrency=concurrency,
                ratio=None,
                base_rate=None,
                subject_rate=median_of([sample.rate for sample in measured]),
                server_cpu=None,
                p50_ms=None,
                p99_ms=None,
                subject_cpu_us=median_of([sample.cpu_us for sample in measured]),
            )


class Node:
    """The cores of a node, and a host that answers every turn.

    Attributes:
        replies: calls that were answered.
    """

    def __init__(self, case: str) -> None:
        self.replies = 0
        self._case = case
        self._calls = 0
        self._cores = Cores(lambda name, value: repr((name, value)).encode())
        state = _STATES[case]
        self._cores.runtime.host_connected(
            HOST,
            [
                ActorDefinition(
                    address=actor, is_stateful=state is not None, state_type=state, actions=frozenset({"act"})
                )
                for actor in _ACTORS
            ],
        )

    def round(self, count: int) -> None:
        """Runs `count` concurrent calls through dispatch, result, commit and reply."""
        cores = self._cores
        calls = range(self._calls, self._calls + count)
        self._calls += count
        content = payload(self._calls)
        runtime = cores.later()
        runtime.invoke(CALLER, [(n, _ACTORS[n % ACTORS], "act", "t", content, 0, None) for n in calls])
        answers = [(turn, "t", content, self._operations(turn)) for _, out in cores.work().hosts for turn in out.turns]
        verify(count, len(answers))
        runtime.host_answered(HOST, answers)
        self._count(cores.work())
        cores.persist()
        self._count(cores.work())

    def _operations(self, turn: int) -> tuple[Operation, ...]:
        if self._case == "echo":
            return ()
        if self._case == "counter_durable":
            return (Operation("increment", (1,)),)
        return (Operation("add", (f"item-{turn % 50}",)),)

    def _count(self, outgoing: Outgoing) -> None:
        for _, columns in outgoing.callers:
            verify([], columns.failures)
            self.replies += len(columns.ids)


async def client(job: Job) -> Sample:
    """Runs rounds of calls for `job.seconds`, and returns the calls per CPU second."""
    node = Node(job.case)
    for _ in range(10):
        node.round(job.concurrency)
    node.replies = rounds = 0
    until_s = time.perf_counter() + job.seconds
    began_s = time.process_time()
    while time.perf_counter() < until_s:
        node.round(job.concurrency)
        rounds += 1
    took_s = time.process_time() - began_s
    verify(rounds * job.concurrency, node.replies)
    return Sample(rate=node.replies / took_s, cpu_us=1e6 * took_s / node.replies)


if __name__ == "__main__":
    run_client(client)
