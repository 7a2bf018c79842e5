"""Three replicas with 100 counters after thousands of starts, beside a new mesh.

The replicas share one process, with disks in memory, so the times are CPU time of the cores alone. To save hours, a
start takes a new replica id and new links without loading the store again. Each run updates the first counter and nine
of the others. The rates of requests are comparable between the two meshes, so a ratio below 1 is the cost of age.

The early starts all happen at one node, before the others join. That saves the messages, and leaves as many replica
ids, dot ranges and totals as starts at three nodes do, and at least as many steps of the bases.
"""

from __future__ import annotations

import dataclasses
import gc
import time
import tracemalloc
from collections.abc import Callable, Iterator
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.measures import Line, Sample, compare
from benchmarks.processes import Children
from crdtmesh.cli.node.up import GC_THRESHOLDS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.rights.own_rights import RUNS_MAX
from crdtmesh.persistence.base import StateRows
from crdtmesh.replication.ended_runs.claims import CONFIRMATIONS_KEY
from crdtmesh.replication.ended_runs.succession import LAG_STARTS
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from simulations.restarts.mesh import RestartingMesh

CASES: Final = ("starts_365", "starts_3650", "starts_36500")

NODES: Final = "abc"
COUNTERS: Final = [EntryKey("shop", f"sold-{number}", "PNCounter") for number in range(100)]
MOTTO: Final = EntryKey("shop", "motto", "LWWRegister")
STOCK: Final = EntryKey("shop", "stock", "BoundedCounter")
_INCREMENT: Final = Operation("increment")
_REQUESTS_PER_SAMPLE: Final = 200
_JOIN_STEPS_MAX: Final = 6_000

# Enough for each node's claim to list as many predecessors as it ever will.
_LINKED_STARTS: Final = 512 * len(NODES)


class TimedMesh(RestartingMesh):
    """A mesh that records the longest time that one input took, which would stall a node's event loop."""

    longest_s = 0.0

    def deliver(self, source: str, target: str) -> None:
        """Delivers a message, and times that."""
        began_s = time.process_time()
        super().deliver(source, target)
        self.longest_s = max(self.longest_s, time.process_time() - began_s)

    def tick(self, name: str) -> None:
        """Runs the timers, and times that."""
        began_s = time.process_time()
        super().tick(name)
        self.longest_s = max(self.longest_s, time.process_time() - began_s)


def _restart(mesh: RestartingMesh, name: str) -> None:
    """Gives a node a new run, which updates some counters once it may fold them."""
    replica, disk = mesh.replicas[name], mesh.disks[name]
    mesh.isolate(name)
    replica.renew_replica_id(mesh.rng.randbytes(16))
    replica.succession.begin(disk.runs, lag=mesh.lag)
    disk.runs = [*disk.runs, replica.replica_id][-RUNS_MAX:]
    if len(mesh.replicas) > 1:
        mesh.link(name)
        mesh.wait(100, 100, 5_000)
    else:
        # Beside peers, the links would cause these steps of the bases, and the run would confirm the peers' claims.
        replica._bases.begin()
        replica.update(CONFIRMATIONS_KEY, [Operation("put", (name, b""))], ticket=None, wall_ms=mesh.wall_ms)
        mesh.wait(5_200)
    for key in (COUNTERS[0], *mesh.rng.sample(COUNTERS, 9)):
        replica.update(key, [_INCREMENT], ticket=None, wall_ms=mesh.wall_ms)
    replica.update(STOCK, [_INCREMENT, Operation("decrement")], ticket=None, wall_ms=mesh.wall_ms)
    mesh.flush(name)
    mesh.drain()


def _join(mesh: RestartingMesh, name: str) -> None:
    """Adds a node, and waits until it has caught up."""
    expected = mesh.replicas["a"].digest("shop")
    mesh.join(name)
    for _ in range(_JOIN_STEPS_MAX):
        if mesh.replicas[name].is_reconciled and mesh.replicas[name].digest("shop") == expected:
            return
        mesh.wait(100)
    raise RuntimeError("the new node did not catch up")


def aged(starts: int, *, linked_starts: int = _LINKED_STARTS, lag: int = LAG_STARTS) -> TimedMesh:
    """Returns a mesh whose nodes have started this many times, and have then all updated every counter.

    The first node is alone until only `linked_starts` remain.
    """
    mesh = TimedMesh(1, ReplicationOptions(), lag=lag)
    lone_starts = max(0, starts - linked_starts)
    mesh.join(NODES[0])
    for start in range(lone_starts):
        _restart(mesh, NODES[0])
        if start % 5_000 == 4_999:
            progress(f"{start + 1} of {starts} starts")
    for name in NODES[1:]:
        _join(mesh, name)
    for start in range(lone_starts, starts):
        _restart(mesh, NODES[start % len(NODES)])
        if start % 500 == 499:
            progress(f"{start + 1} of {starts} starts")
    mesh.heal()
    for name in NODES:
        mesh.update(name, STOCK, Operation("increment", (10**9,)))
        for key in COUNTERS:
            mesh.update(name, key, _INCREMENT)
    mesh.heal()
    return mesh


def requests(mesh: RestartingMesh) -> dict[str, Callable[[], object]]:
    """Returns a function for each kind of request, which starts it at the first node."""
    replica, sold = mesh.replicas["a"], COUNTERS[0]

    def majority_write() -> None:
        event = mesh.update("a", sold, _INCREMENT)
        replica.acknowledge(1, sold, event, level=MAJORITY, timeout_ns=SECOND_NS, now_ns=mesh.now_ns)

    return {
        "increment": lambda: mesh.update("a", sold, _INCREMENT),
        "bounded_decrement": lambda: mesh.update("a", STOCK, Operation("decrement")),
        "register_write": lambda: mesh.update("a", MOTTO, Operation("set", (1,))),
        "session_read": lambda: mesh.accepts("b", replica.token(sold)),
        "majority_read": lambda: replica.read_at(
            sold, level=MAJORITY, ticket=1, timeout_ns=SECOND_NS, now_ns=mesh.now_ns
        ),
        "majority_write": majority_write,
        "prepare": lambda: replica.prepare(MOTTO, ticket=1, timeout_ns=SECOND_NS, now_ns=mesh.now_ns),
        "idle_second": lambda: mesh.wait(1_000),
    }


def _sample(mesh: RestartingMesh, kind: str) -> Sample:
    request = requests(mesh)[kind]
    began_s = time.process_time()
    for _ in range(_REQUESTS_PER_SAMPLE):
        request()
        mesh.flush("a")
        mesh.drain()
    return Sample(rate=_REQUESTS_PER_SAMPLE / (time.process_time() - began_s))


def _footprint(mesh: TimedMesh) -> dict[str, float]:
    """Restarts one node and adds another. Returns the sizes and times, by a name that ends with the unit."""
    found: dict[str, float] = {"token_bytes": len(mesh.replicas["a"].session_token(COUNTERS[0]))}
    loaded = mesh.disks["c"].store.load()
    rows = [row for each in loaded for row in (each.records() if isinstance(each, StateRows) else (each,))]
    found["disk_bytes"] = sum(len(row.data or b"") for row in rows)
    tracemalloc.start()
    mesh.start("c")
    found["memory_bytes"] = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    began_s = time.process_time()
    mesh.start("c")
    found["start_ms"] = (time.process_time() - began_s) * 1_000
    mesh.heal()
    began_s = time.process_time()
    _join(mesh, "d")
    return found | {"join_ms": (time.process_time() - began_s) * 1_000, "stall_ms": mesh.longest_s * 1_000}


def _line(case: str, new: list[Sample], old: list[Sample], unit: str | None = None) -> Line:
    line = compare(bench="ageing", case=case, concurrency=1, base=("a new mesh", new), subject=("an aged mesh", old))
    return dataclasses.replace(line, unit=unit)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields, for each age, a line for each kind of request and for each size."""
    for case in CASES:
        if options.cases and case not in options.cases:
            continue
        new, old = aged(0), aged(int(case.removeprefix("starts_")))
        # Collect garbage as a node does. Python's defaults would add full collections, which a node hardly ever runs.
        thresholds = gc.get_threshold()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        new.longest_s = old.longest_s = 0.0
        for kind in requests(new):
            pairs = [(_sample(new, kind), _sample(old, kind)) for _ in range(options.pairs)]
            yield _line(f"{case}_{kind}", [base for base, _ in pairs], [subject for _, subject in pairs])
        before, after = _footprint(new), _footprint(old)
        for name, figure in after.items():
            yield _line(f"{case}_{name}", [Sample(rate=before[name])], [Sample(rate=figure)], name.rpartition("_")[2])
        gc.set_threshold(*thresholds)
        gc.unfreeze()
