"""Measures the published benchmarks, and writes the figures into docs/measurements.md and the README.

Each result is saved at once. A step that was already measured on the same code and machine is not run again, so an
interrupted run resumes. The exit status is 1 if a step failed or lacked a peer; the pages then have the other figures.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple, TextIO

from benchmarks import offline
from benchmarks.beside_pekko import rounds
from benchmarks.compiled import LAUNCHER
from benchmarks.figures import pages, results
from benchmarks.figures.plan import COMPILED, STEPS, Step
from benchmarks.harness import Options, progress
from benchmarks.peers import Missing
from benchmarks.processes import ROOT

RESULTS: Final = Path("benchmarks/figures/results.jsonl")
WORK: Final = ROOT / "build" / "figures"
LOG: Final = WORK / "log"

BESIDE_PEKKO: Final = "beside_pekko"
"""The last step. It is not in `STEPS`, because it stores and resumes each of its rounds itself."""

STEP_TIMEOUT_S: Final = 1_800.0
"""More than twice the time of the longest step, so that only a step that hangs is stopped."""


class StepFailed(Exception):
    """A benchmark failed, or did not report all of its cases."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command line, and returns the exit status."""
    parser = _parser()
    given = parser.parse_args(arguments)
    names = _step_names()
    if unknown := set(given.steps) - set(names):
        parser.error(f"no step {min(unknown)!r}; the steps are {', '.join(names)}")
    # Each sample starts a client, which would otherwise compile all of its modules again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    root = _quick_copy() if given.quick else ROOT
    try:
        problems = [] if given.render else _measure(given, root / RESULTS)
    except KeyboardInterrupt:
        progress("interrupted; the same command resumes, and --render writes the pages")
        return 130
    for page in pages.write(root, results.load(root / RESULTS), rounds.load(root / rounds.PATH)):
        progress(f"wrote {page.relative_to(ROOT)}")
    for problem in problems:
        progress(f"not measured: {problem}")
    return 1 if problems else 0


def _step_names() -> list[str]:
    return [*(step.name for step in STEPS), BESIDE_PEKKO]


def _quick_copy() -> Path:
    """Copies the pages to where a quick run may write its meaningless figures."""
    root = WORK / "quick"
    for path in (*pages.PAGES, RESULTS):
        (root / path).parent.mkdir(parents=True, exist_ok=True)
    for path in pages.PAGES:
        shutil.copy(ROOT / path, root / path)
    return root


class Due(NamedTuple):
    """A step that has to run, with its kind of cores and the versions of its peers."""

    step: Step
    cores: str
    versions: dict[str, str]


def _due(given: argparse.Namespace, path: Path, commit: str, machine: str) -> tuple[list[Due], list[str]]:
    """Returns the runs to do, and the reasons why other steps cannot run. Compiled cores come last."""
    current = [run for run in results.load(path) if (run.commit, run.machine) == (commit, machine)]
    done = {(run.step, run.cores) for run in current}
    if given.steps or given.again or commit.endswith(results.MODIFIED):
        done.clear()
    problems: list[str] = []
    due: list[Due] = []
    for step in STEPS:
        kinds = [given.cores] if given.cores else step.cores
        wanted = [cores for cores in kinds if (step.name, cores) not in done]
        if wanted and (not given.steps or step.name in given.steps):
            try:
                versions = {peer.name: peer.version() for peer in step.needs}
                due += [Due(step, cores, versions) for cores in wanted]
            except Missing as missing:
                problems.append(f"{step.name}: {missing}")
                progress(f"skipping {problems[-1]}")
    return sorted(due, key=lambda each: each.cores == COMPILED), problems


def _measure(given: argparse.Namespace, path: Path) -> list[str]:
    """Runs the steps that are due, and returns the reasons why some have no result."""
    commit, machine = results.commit(), results.machine(given.scratch)
    due, problems = _due(given, path, commit, machine)
    if any(each.cores == COMPILED for each in due) and subprocess.call([sys.executable, LAUNCHER, "-c", ""]):
        return [*problems, "the cores cannot be compiled; install a C compiler, or pass --cores plain"]
    progress(f"commit {commit}: {len(due)} runs to do, with details in {LOG.relative_to(ROOT)}")
    WORK.mkdir(parents=True, exist_ok=True)
    began_s = time.monotonic()
    with LOG.open("a") as log:
        for position, (step, cores, versions) in enumerate(due, 1):
            step_began_s = time.monotonic()
            left_s = began_s + given.budget - step_began_s
            if left_s <= 0:
                problems.append(f"{step.name}, {cores} cores: the budget is used up; the same command resumes")
                continue
            progress(f"[{position}/{len(due)}, {_clock(step_began_s - began_s)}] {step.name}, {cores} cores")
            try:
                lines = _run(step, cores, given, log, min(STEP_TIMEOUT_S, left_s))
            except StepFailed as failure:
                problems.append(f"{step.name}, {cores} cores: {failure}; see {LOG.relative_to(ROOT)}")
                progress(f"failed: {problems[-1]}")
                continue
            took_s = round(time.monotonic() - step_began_s, 1)
            results.store(path, results.Run(step.name, cores, commit, machine, versions, took_s, lines))
    if not given.steps or BESIDE_PEKKO in given.steps:
        problems += _compare_with_pekko(given, began_s + given.budget - time.monotonic())
    progress(f"measured in {_clock(time.monotonic() - began_s)}")
    return problems


def _compare_with_pekko(given: argparse.Namespace, left_s: float) -> list[str]:
    """Runs the comparison, which prints its own progress and errors. Returns a problem if it is incomplete."""
    if left_s <= 0:
        return [f"{BESIDE_PEKKO}: the budget is used up; the same command resumes"]
    command = [sys.executable, "-m", f"benchmarks.{BESIDE_PEKKO}", f"--scratch={given.scratch}"]
    command += [f"--budget={left_s}"] if math.isfinite(left_s) else []
    command += ["--again"] if given.again or given.steps else []
    command += ["--quick"] if given.quick else []
    with subprocess.Popen(command, cwd=ROOT) as process:
        try:
            status = process.wait()
        finally:
            process.wait()  # after Ctrl-C, it stops its nodes
    return [f"{BESIDE_PEKKO}: rounds are missing, for the reason that it printed above"] if status else []


def _run(step: Step, cores: str, given: argparse.Namespace, log: TextIO, timeout_s: float) -> list[results.Fields]:
    arguments = [*step.arguments(is_quick=given.quick), f"--scratch={given.scratch}"]
    command = [sys.executable, "-m", "benchmarks", *arguments, *([] if cores == COMPILED else ["--plain"])]
    if step.is_offline:
        command = [*offline.PREFIX, *command]
    # Unlike `subprocess.run`, this does not kill the benchmark at Ctrl-C, so it can stop its servers.
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=log, text=True) as process:
        try:
            output, _ = process.communicate(timeout=timeout_s)
        except subprocess.TimeoutExpired:
            process.terminate()
            raise StepFailed(f"stopped after {timeout_s:.0f} s") from None
        finally:
            process.wait()
    if process.returncode:
        raise StepFailed(f"the benchmark ended with status {process.returncode}")
    lines: list[results.Fields] = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    if absent := set(step.cases) - {line["case"] for line in lines}:
        raise StepFailed(f"no result for {', '.join(sorted(absent))}")
    if any(line["compiled"] != (cores == COMPILED) for line in lines):
        raise StepFailed("the other kind of cores was imported; run make setup, and unset PYTHONPATH")
    return lines


def _clock(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.figures", description=__doc__)
    parser.add_argument("steps", nargs="*", help=f"repeat only these steps: {', '.join(_step_names())}")
    parser.add_argument("--again", action="store_true", help="repeat all steps")
    parser.add_argument("--render", action="store_true", help="only write the pages from the saved results")
    parser.add_argument("--cores", choices=("compiled", "plain"), help="measure each step with this kind of cores")
    parser.add_argument("--budget", type=float, default=math.inf, help="stop this many seconds after the compilation")
    parser.add_argument("--quick", action="store_true", help="check that it works, and write to build/figures/quick")
    parser.add_argument("--scratch", type=Path, default=Options().scratch_parent, help="where data directories go")
    return parser


if __name__ == "__main__":
    sys.exit(main())
