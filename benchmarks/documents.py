"""Typing in Yjs documents: our node against the `y-websocket` server, and latency across three nodes.

Each of 40 documents has 5 editors and receives 10 characters per second through the real provider. `typing` connects
all editors to one server and compares its CPU time per character, and `typing_memory_bytes` compares its memory
afterwards (less is better). `seen` spreads each document's editors over three nodes, and measures when a character is
visible at the other nodes. `seen_100` does so at a total of 100 characters per second instead of 400. A run is valid
only if every editor ends up with every character.

Our node shows a character to others once it is on disk, whereas the other server keeps everything in memory.
"""

from __future__ import annotations

import functools
import json
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import Measure, Options, alternate, progress
from benchmarks.load import CpuMeter
from benchmarks.measures import Line, Sample, compare, median_of
from benchmarks.nodes import start_node
from benchmarks.processes import ChildFailed, Children, Server
from benchmarks.systems.base import NODES
from crdtmesh.trial.local_node import free_ports

CASES: Final = ("typing", "typing_memory_bytes", "seen", "seen_100")

DOCUMENTS: Final = 40
PEOPLE: Final = 5
RATE: Final = 10 / PEOPLE
"""Characters a second of each. Ten of everybody is more than one process of Node.js can type and read."""
WARMUP_S: Final = 2.0

_SOURCE: Final = Path(__file__).parent / "systems" / "yjs"
_PEOPLE: Final = DOCUMENTS * PEOPLE
_UNIT: Final = "us of processor time for a character"
_THEIRS: Final = "y-websocket's server"
_OURS: Final = "crdtmesh"


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs the cases, after installing the Node.js packages into the scratch folder."""
    if missing := [program for program in ("node", "npm") if shutil.which(program) is None]:
        progress(f"documents is left out: {', '.join(missing)} not found")
        return
    typists = Typists(_installed(children), options.seconds)
    if options.wants("typing") or options.wants("typing_memory_bytes"):
        yield from _one_server(children, options, typists)
    if options.wants("seen") or options.wants("seen_100"):
        yield from _three_nodes(children, options, typists)


def _installed(children: Children) -> Path:
    folder = children.folder("yjs")
    for name in ("package.json", "people.mjs"):
        shutil.copy(_SOURCE / name, folder)
    command = ("npm", "install", "--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts")
    subprocess.run(command, cwd=folder, check=True, stdin=subprocess.DEVNULL, stdout=sys.stderr)
    return folder


@dataclass(slots=True)
class Typists:
    """Runs simulated editors that type for `seconds`, in new documents for each sample."""

    folder: Path
    seconds: float
    _runs: int = 0

    def type(self, servers: Sequence[Server], endpoints: Sequence[str], *, rate: float = RATE) -> Sample:
        """Runs one sample, and returns the characters per second and their latency.

        Raises `ChildFailed` if an editor lacks a character at the end. The details are on standard error.
        """
        self._runs += 1
        orders = {"servers": endpoints, "documents": DOCUMENTS, "people": PEOPLE, "rate": rate, "warmup": WARMUP_S}
        orders |= {"seconds": self.seconds, "run": f"run-{self._runs}"}
        meter = CpuMeter([server.pid for server in servers])
        command = ("node", "people.mjs", json.dumps(orders))
        with subprocess.Popen(command, cwd=self.folder, stdout=subprocess.PIPE, text=True) as people:
            assert people.stdout is not None
            people.stdout.readline()
            meter.start()
            people.stdout.readline()
            cpu = meter.stop()
            found = people.stdout.read()
        if people.returncode:
            raise ChildFailed(f"people.mjs ended with status {people.returncode}")
        typed = json.loads(found)
        seen = typed["edits"] / self.seconds
        assert cpu is not None
        return Sample(
            rate=seen, server_cpu=cpu, cpu_us=1e4 * cpu / seen, p50_ms=typed["p50_ms"], p99_ms=typed["p99_ms"]
        )


def _one_server(children: Children, options: Options, typists: Typists) -> Iterator[Line]:
    [port] = free_ports(1)
    program = typists.folder / "node_modules" / "@y" / "websocket-server" / "src" / "server.js"
    command = ["benchmarks.systems.program", str(port), "env", f"PORT={port}", "HOST=127.0.0.1", "node", str(program)]
    theirs, ours = children.server("y-websocket", command), start_node(children, "alone")
    memory: dict[str, list[Sample]] = {_THEIRS: [], _OURS: []}

    def measured(name: str, server: Server, endpoint: str) -> Measure:
        def measure() -> Sample:
            sample = typists.type([server], [endpoint])
            memory[name].append(Sample(rate=_memory(server)))
            return sample

        return measure

    sides = {
        _THEIRS: measured(_THEIRS, theirs, f"ws://{theirs.address}"),
        _OURS: measured(_OURS, ours, _endpoint(ours)),
    }
    samples = alternate(sides, pairs=options.pairs, label="documents typing")
    costs = {name: [replace(each, rate=each.cpu_us or 0) for each in of] for name, of in samples.items()}
    # The first round is a warm-up, as everywhere.
    for case, unit, of in (("typing", _UNIT, costs), ("typing_memory_bytes", None, memory)):
        if options.wants(case):
            base, subject = ((name, of[name][-options.pairs :]) for name in (_THEIRS, _OURS))
            line = compare(bench="documents", case=case, concurrency=_PEOPLE, base=base, subject=subject)
            yield replace(line, unit=unit)


def _three_nodes(children: Children, options: Options, typists: Typists) -> Iterator[Line]:
    nodes: list[Server] = []
    for number in range(NODES):
        join = [str(node.ready["gossip"]) for node in nodes]
        nodes.append(start_node(children, f"node-{number}", join=join))
    endpoints = [_endpoint(node) for node in nodes]
    for case, rate in (("seen", RATE), ("seen_100", RATE / 4)):
        if options.wants(case):
            yield _seen(case, functools.partial(typists.type, nodes, endpoints, rate=rate), options)


def _seen(case: str, measure: Measure, options: Options) -> Line:
    samples = alternate({_OURS: measure}, pairs=options.pairs, label=f"documents {case}")[_OURS]
    return Line(
        bench="documents",
        case=case,
        base=None,
        subject=f"{_OURS}, {NODES} nodes",
        concurrency=_PEOPLE,
        ratio=None,
        base_rate=None,
        subject_rate=median_of([each.rate for each in samples]),
        subject_cpu_us=median_of([each.cpu_us for each in samples]),
        server_cpu=median_of([each.server_cpu for each in samples]),
        p50_ms=median_of([each.p50_ms for each in samples]),
        p99_ms=median_of([each.p99_ms for each in samples]),
    )


def _endpoint(node: Server) -> str:
    return f"ws://{node.ready['http']}/mesh/y/documents"


def _memory(server: Server) -> int:
    process = psutil.Process(server.pid)
    return sum(each.memory_info().rss for each in (process, *process.children(recursive=True)))
