"""The longest step on either side while a node returns to 300,000 changed keys.

Two replicas share one process, with disks in memory, so the times are CPU time of the cores alone. A step is one pass
of a driver: it handles all messages that have arrived, the timers and the outputs. Work for a thread is not timed. The
rate is the changed keys per second of both sides' steps together.

- `minute`: the peer still indexes the missed events, so it repairs the node.
- `hours`: it has trimmed half of them, so it transfers whole shards.
- `hours_expiring`: the same, and each key has a ttl.
- `minute_hot`: the same number of updates goes to a thousandth of the keys.

A run with fewer `--keys` has fewer shards too, because the longest step depends on the size of a shard.
"""

import gc
import time
from collections.abc import Iterator
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.load import verify
from benchmarks.measures import Line
from benchmarks.processes import Children
from crdtmesh.cli.node.up import GC_THRESHOLDS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.update import Update
from simulations.restarts.mesh import RestartingMesh

CASES: Final = ("minute", "hours", "hours_expiring", "minute_hot")

KEYS_MAX: Final = 300_000
_KEYS_MIN: Final = 4_096  # a small index is never trimmed, so there would be no shard transfer
_SYSTEM: Final = "shop"
_TTL_MS: Final = 7 * 86_400_000
_WRITES_PER_STEP: Final = 64
# Virtual time that passes between two steps, and that the mesh gets after it has converged, for trims and checkpoints.
_STEP_NS: Final = 2_000_000
_AFTERMATH_S: Final = 30


class SteppedMesh(RestartingMesh):
    """A mesh that is driven pass by pass, and records each node's longest and total CPU time."""

    def __init__(self, options: ReplicationOptions) -> None:
        super().__init__(1, options)
        self.longest_s: dict[str, float] = {}
        self.total_s = 0.0
        self._worked: dict[str, list[OffloadedWork]] = {}

    def step(self, name: str) -> bool:
        """Runs one pass of a node. Returns True if it had any input or output."""
        replica = self.replicas[name]
        inputs: list[tuple[str, bytes]] = []
        for (source, target), payloads in self.links.items():
            while target == name and payloads:
                inputs.append((source, payloads.popleft()))
        worked = self._worked.pop(name, [])
        began_s = time.process_time()
        for work in worked:
            replica.worked(work, now_ns=self.now_ns, wall_ms=self.wall_ms)
        for source, payload in inputs:
            replica.receive(payload, source, now_ns=self.now_ns, wall_ms=self.wall_ms)
        replica.tick(now_ns=self.now_ns, wall_ms=self.wall_ms)
        outputs, events = replica.take_outgoing(), replica.take_events()
        took_s = time.process_time() - began_s
        self.longest_s[name] = max(self.longest_s.get(name, 0.0), took_s)
        self.total_s += took_s
        for output in outputs:
            if isinstance(output, Persist):
                self.disks[name].store.apply(output.records)
                replica.persisted(output.seq, now_ns=self.now_ns)
            elif (name, output.peer) in self.links:
                self.links[name, output.peer].append(output.payload)
        for event in events:
            if isinstance(event, OffloadedWork):
                event.work()
                self._worked.setdefault(name, []).append(event)
        return bool(inputs or worked or outputs or events) or replica.has_news

    def run(self, seconds: float) -> None:
        """Drives all nodes for a span of virtual time, which passes quickly while they are idle."""
        end_ns = self.now_ns + int(seconds * SECOND_NS)
        while self.now_ns < end_ns:
            is_active = [self.step(name) for name in self.replicas]
            self.now_ns += _STEP_NS if any(is_active) else 5 * _STEP_NS

    def write(self, keys: list[EntryKey], ttl_ms: int | None) -> None:
        """Increments each key at the node "a"."""
        for number, key in enumerate(keys):
            self.replicas["a"].apply(Update(key, [Operation("increment")], ttl_ms=ttl_ms), wall_ms=self.wall_ms)
            if number % _WRITES_PER_STEP == 0:
                self.run(_STEP_NS / SECOND_NS)
        self.run(_AFTERMATH_S)


def returned(case: str, count: int, options: ReplicationOptions) -> SteppedMesh:
    """Returns a mesh in which "b" has caught up with `count` updates. The times are those of catching up."""
    distinct = max(2, count // 1_000) if case == "minute_hot" else count
    keys = [EntryKey(_SYSTEM, f"item-{number % distinct:07}", "PNCounter") for number in range(count)]
    ttl_ms = _TTL_MS if case == "hours_expiring" else None
    mesh = SteppedMesh(options)
    mesh.join("a")
    mesh.join("b")
    mesh.write(keys[:distinct], ttl_ms)
    mesh.start("b")
    mesh.write(keys[: count // 2], ttl_ms)
    if case.startswith("hours"):
        for _ in range(4):
            mesh.now_ns += options.index_age_ns // 2
            mesh.run(1)
    mesh.write(keys[count // 2 :], ttl_ms)

    # Collect garbage as a node does. Python's defaults would add full collections, which a node hardly ever runs.
    thresholds = gc.get_threshold()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    mesh.longest_s, mesh.total_s = {}, 0.0
    mesh.link("b")
    a, b = mesh.replicas.values()
    while a.applied_by_run() != b.applied_by_run():
        mesh.run(1)
    mesh.run(_AFTERMATH_S)
    gc.set_threshold(*thresholds)
    gc.unfreeze()
    verify(a.digest(_SYSTEM), b.digest(_SYSTEM))
    verify(case.startswith("hours"), b.counters()["handover.taken"] > 0)
    return mesh


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields a line for each case and node."""
    count = min(max(options.keys, _KEYS_MIN), KEYS_MAX)
    shards = max(1, ReplicationOptions().shards * count // KEYS_MAX)
    for case in filter(options.wants, CASES):
        progress(f"returning {case}: writing {count:,} keys twice")
        mesh = returned(case, count, ReplicationOptions(shards=shards, offload_bytes_min=OFFLOAD_BYTES_MIN))
        progress(f"returning {case}: {count / mesh.total_s:,.0f} keys a second")
        for name, role in (("a", "stayed"), ("b", "returned")):
            yield Line(
                bench="returning",
                case=f"{case}, longest step of the node that {role}",
                base=None,
                subject="crdtmesh",
                concurrency=1,
                ratio=None,
                base_rate=None,
                subject_rate=1e3 * mesh.longest_s[name],
                server_cpu=None,
                p50_ms=None,
                p99_ms=None,
                unit="ms",
            )
