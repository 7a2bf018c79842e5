"""Compares replication with Pekko Distributed Data. `python -m benchmarks.figures --render` publishes the results.

Each round is stored at once. A round that was measured on the same code and machine is not run again, so an interrupted
run resumes. The exit status is 1 if rounds are still missing.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from benchmarks import offline, peers
from benchmarks.beside_pekko import pekko, rounds
from benchmarks.beside_pekko.rounds import Series
from benchmarks.beside_pekko.rows import QUICK, ROWS, Sizes
from benchmarks.beside_pekko.runner import Runner
from benchmarks.beside_pekko.settings import EARLIER, OURS, PEKKO_DEFAULT, PEKKO_TUNED, Setting
from benchmarks.figures import results
from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.processes import ROOT, ChildFailed

Plan: TypeAlias = Mapping[Setting, Mapping[Series, range]]

_SETTINGS: Final = (OURS, PEKKO_TUNED, EARLIER, PEKKO_DEFAULT)
_QUICK_ROOT: Final = ROOT / "build" / "figures" / "quick"

# Marks the second start of this program, in its own network namespace. The first start needs a network for Maven.
_ISOLATED: Final = "--isolated"


def main(arguments: Sequence[str]) -> int:
    """Runs the command line, and returns the exit status."""
    parser = _parser()
    given = parser.parse_args(arguments)
    if given.earlier is not None and not (given.earlier / "crdtmesh" / "cli").is_dir():
        parser.error(f"--earlier: a checkout of crdtmesh expected, got {given.earlier}")
    if EARLIER in given.systems and given.earlier is None:
        parser.error(f"the system {EARLIER!r} needs --earlier FOLDER")
    path = (_QUICK_ROOT if given.quick else ROOT) / rounds.PATH
    plan = _plan(given, path)
    if not plan:
        progress("all rounds are stored; --again repeats them")
        return 0
    # Otherwise each start of a node, which two rows measure, would compile all of its modules again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    try:
        if not given.isolated:
            _prepare(needs_pekko=any(setting.is_pekko for setting in plan))
            os.execvp(offline.PREFIX[0], [*offline.PREFIX, sys.executable, "-m", __package__, *arguments, _ISOLATED])
        run_loop(_run(plan, given, path))
    except (peers.Missing, ChildFailed) as error:
        progress(f"the comparison with Pekko cannot run: {error}")
        return 1
    except asyncio.CancelledError, KeyboardInterrupt:
        progress("stopped; the same command resumes")
        return 1
    return 0


def _plan(given: argparse.Namespace, path: Path) -> Plan:
    """Returns the missing rounds of each setting that has any."""
    checkouts = {OURS: ROOT, EARLIER: given.earlier and given.earlier.resolve()}
    names = given.systems or [name for name in _SETTINGS if name != EARLIER or given.earlier]
    machine = results.machine(given.scratch)
    plan: dict[Setting, dict[Series, range]] = {}
    for name in names:
        setting = Setting(name, checkouts.get(name))
        code = setting.code()
        stored = [] if given.again or code.endswith(results.MODIFIED) else rounds.load(path)
        for row in ROWS:
            series = Series(name, row, code, machine)
            count = 1 if given.quick else given.rounds or ROWS[row].rounds
            if row in given.rows and (numbers := rounds.missing(stored, series, count)):
                plan.setdefault(setting, {})[series] = numbers
    return plan


def _prepare(*, needs_pekko: bool) -> None:
    """Checks for the programs and permissions, and installs Pekko. Raises `Missing` with the remedy."""
    for peer in (*peers.OFFLINE, *peers.LAN, *(peers.PEKKO if needs_pekko else ())):
        peer.version()
    if subprocess.run([*offline.PREFIX, "true"], capture_output=True, check=False).returncode:
        raise peers.Missing("a network namespace cannot be created: run this as root, or allow user namespaces")
    if needs_pekko:
        pekko.install()


async def _run(plan: Plan, given: argparse.Namespace, path: Path) -> None:
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    loop.add_signal_handler(signal.SIGTERM, task.cancel)
    if given.budget is not None:
        loop.call_later(given.budget, task.cancel)
    for setting, due in plan.items():
        await Runner(setting, QUICK if given.quick else Sizes(), scratch=given.scratch, path=path).run(due)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("--systems", nargs="+", choices=_SETTINGS, default=[], help="only these, in the given order")
    parser.add_argument("--rows", nargs="+", choices=list(ROWS), default=list(ROWS), help="only these rows")
    parser.add_argument("--rounds", type=int, help="counted rounds of each row (default: 3, and 7 for the README)")
    parser.add_argument("--earlier", type=Path, metavar="FOLDER", help="also measure the release in this checkout")
    parser.add_argument("--again", action="store_true", help="repeat the rounds that are stored")
    parser.add_argument("--budget", type=float, help="stop after this many seconds")
    parser.add_argument("--quick", action="store_true", help="check that it works, and write to build/figures/quick")
    parser.add_argument("--scratch", type=Path, default=Options().scratch_parent, help="where data directories go")
    parser.add_argument(_ISOLATED, action="store_true", help=argparse.SUPPRESS)
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
