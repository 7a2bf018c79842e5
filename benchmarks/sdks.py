"""State updates from Go and TypeScript against those from Python, per CPU second of the node.

Each client keeps 64 increments of 256 counters in flight at the same node, which has production defaults. The sum of
the counters must grow by the number of updates that the client reports. The CPU time of an update is that of the node
alone. A language that is not installed is skipped.
"""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]

from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.load import Job, run_client, verify
from benchmarks.measures import Line, Sample
from benchmarks.nodes import start_node
from benchmarks.processes import ROOT, ChildFailed, Children
from crdtmesh.sdk import Client

CASES: Final = ("go", "typescript")
IN_FLIGHT: Final = 64

_SYSTEM: Final = "states"
_CLIENTS: Final = Path(__file__).with_name("sdk_clients")


def run(children: Children, options: Options) -> Iterator[Line]:
    """Compares each language with Python."""
    node = start_node(children, "states")
    python = Side(command=("benchmarks.sdks",), servers=(node,), address=str(node.ready["grpc"]))
    for case in filter(options.wants, CASES):
        language, tool, build = ("Go", "go", build_go) if case == "go" else ("TypeScript", "npm", build_typescript)
        if shutil.which(tool) is None:
            progress(f"sdks: {case} is skipped, because {tool} is not installed")
            continue
        side = dataclasses.replace(python, case=shlex.join(build(children.folder(case), "updates")))
        yield from compare_sides(
            children,
            options,
            bench="sdks",
            case=case,
            bases={"Python": python},
            subject=(language, side),
            concurrency=IN_FLIGHT,
        )


def build_go(folder: Path, name: str) -> list[str]:
    """Builds a Go program of `sdk_clients` into a folder, and returns its command."""
    _build(ROOT / "sdks" / "go", "go", "build", "-o", str(folder / name), str(_CLIENTS / f"{name}.go"))
    return [str(folder / name)]


def build_typescript(_folder: Path, name: str) -> list[str]:
    """Builds the TypeScript SDK, and returns the command of a program of `sdk_clients`."""
    sdk = ROOT / "sdks" / "typescript"
    if not (sdk / "node_modules").exists():
        _build(sdk, "npm", "ci", "--prefer-offline", "--no-audit", "--no-fund")
    _build(sdk, "npm", "run", "--silent", "build")
    return ["node", str(_CLIENTS / f"{name}.mjs")]


def _build(folder: Path, *command: str) -> None:
    if status := subprocess.run(command, cwd=folder, stdout=sys.stderr, check=False).returncode:
        raise ChildFailed(f"{shlex.join(command)}: ended with status {status}")


async def client(job: Job) -> Sample:
    """Makes updates with the command in `job.case`, or in Python if it is empty."""
    node = psutil.Process(job.server_pids[0])
    async with Client(job.address) as mesh:

        async def total() -> int:
            return sum(
                await asyncio.gather(*(mesh.counter(_SYSTEM, f"counter-{at}").get() for at in range(job.actors)))
            )

        before = await total()
        used_s = sum(node.cpu_times()[:2])
        count = await (_by_command(job) if job.case else _in_python(mesh, job))
        cpu_s = sum(node.cpu_times()[:2]) - used_s
        verify(before + count, await total())
    return Sample(rate=count / job.seconds, cpu_us=1e6 * cpu_s / count)


async def _in_python(mesh: Client, job: Job) -> int:
    numbers, until_s = itertools.count(), time.perf_counter() + job.seconds

    async def work() -> None:
        while time.perf_counter() < until_s:
            await mesh.counter(_SYSTEM, f"counter-{next(numbers) % job.actors}").increment()

    await asyncio.gather(*(work() for _ in range(job.concurrency)))
    return next(numbers)


async def _by_command(job: Job) -> int:
    arguments = map(str, (job.address, job.concurrency, job.seconds, job.actors))
    program = await asyncio.create_subprocess_exec(*shlex.split(job.case), *arguments, stdout=subprocess.PIPE)
    printed, _ = await program.communicate()
    verify(0, program.returncode)
    return int(printed)


if __name__ == "__main__":
    run_client(client)
