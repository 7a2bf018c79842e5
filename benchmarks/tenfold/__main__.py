"""Measures each feature at a usual size and at ten times that.

Prints the CPU time of one operation at both sizes, and the factor by which the cost of the whole job grows: 10 is
linear. It measures the `crdtmesh` that Python imports; `python scripts/compiled.py -m ...` has compiled cores.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import shutil
import signal
import sys
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import progress
from benchmarks.load import run_loop
from benchmarks.nodes import host_ready, start_node
from benchmarks.processes import Children, Server
from benchmarks.sdk_builds import build_go, build_typescript
from benchmarks.tenfold import actors, workers
from benchmarks.tenfold.features import FEATURES, Feature
from benchmarks.tenfold.meter import Run
from crdtmesh.sdk import Client

GROWTH: Final = 10

_WARM_UP_SIZE: Final = 20
_TIMEOUT_S: Final = 300
_TOOLS: Final = {"go": ("go", build_go), "typescript": ("npm", build_typescript)}


class Row(NamedTuple):
    """One result. The costs are those of one operation, at the usual size and at ten times that."""

    feature: str
    row: str
    size: int
    usual_us: float
    tenfold_us: float
    factor: float

    def to_text(self) -> str:
        """Formats the row for people."""
        costs = f"{self.usual_us:9,.1f} us {self.tenfold_us:9,.1f} us"
        return f"{self.feature:23} {self.row:34} {self.size:6,} {costs}  x{self.factor:.1f}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command line; returns the exit status."""
    parser = _parser()
    given = parser.parse_args(arguments)
    selected = [each for each in FEATURES if any(fnmatchcase(each.name, f"*{text}*") for text in given.patterns)]
    if not selected:
        parser.error(f"no feature matches; there are {', '.join(each.name for each in FEATURES)}")
    if given.size is not None and given.size < _WARM_UP_SIZE:
        parser.error(f"--size of at least {_WARM_UP_SIZE} expected, got {given.size}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the nodes are stopped
    progress(f"tenfold: seed {given.seed}")
    with Children(given.scratch) as builds:
        commands = {name: _worker_command(name, builds) for name in {each.interface for each in selected}}
        for feature in selected:
            if (command := commands[feature.interface]) is None:
                continue
            with Children(given.scratch) as children:
                node = start_node(children, "tenfold", actors=f"{actors.__name__}:system")
                sized = feature._replace(size=given.size or feature.size)
                rows = run_loop(_measure(sized, node, workers.Worker(command), given.seed))
            for row in rows:
                print(json.dumps(row._asdict()) if given.format == "json" else row.to_text(), flush=True)
    return 0


def _worker_command(interface: str, builds: Children) -> list[str] | None:
    """Returns the command of an interface's worker: empty if it needs none, and None if it cannot be built."""
    if interface not in _TOOLS:
        return [sys.executable, "-m", workers.__name__] if interface == "commands" else []
    tool, build = _TOOLS[interface]
    if shutil.which(tool) is None:
        progress(f"tenfold: {interface} is skipped, because {tool} is not installed")
        return None
    return build(builds.folder(interface), "tenfold")


async def _measure(feature: Feature, node: Server, worker: workers.Worker, seed: int) -> list[Row]:
    address = str(node.ready["grpc"])
    costs_s: list[dict[str, float]] = []
    async with Client(f"unix:{node.ready['uds']}", timeout=_TIMEOUT_S) as client, worker.running(address) as others:
        await host_ready(partial(client.invoke, actors.SYSTEM, "desk", "echo", ""))
        hosts = [child.pid for child in psutil.Process(node.pid).children(recursive=True)]
        pids = [os.getpid(), node.pid, *hosts, *others]
        for number, size in enumerate((_WARM_UP_SIZE, feature.size, GROWTH * feature.size)):
            run = Run(node, client, pids, worker, size, f"run{number}-", random.Random(seed + number))
            await feature.measure(run)
            costs_s.append(run.costs_s)
    _, usual, tenfold = costs_s
    return [
        Row(
            feature=feature.name,
            row=name,
            size=feature.size,
            usual_us=round(1e6 * usual[name], 1),
            tenfold_us=round(1e6 * tenfold[name], 1),
            factor=round(GROWTH * tenfold[name] / usual[name], 1),
        )
        for name in usual
    ]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tenfold", description=__doc__)
    parser.add_argument(
        "patterns", nargs="*", default=[""], help="only the features with this text, as in go/ or locks"
    )
    parser.add_argument("--format", choices=("text", "json"), default="text", help="json prints a line for each row")
    parser.add_argument("--size", type=int, help="the usual size of all features, instead of their own")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the inputs (default: a new one)")
    parser.add_argument(
        "--scratch", type=Path, default=Path("/var/tmp"), help="where data directories are made (default: /var/tmp)"
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
