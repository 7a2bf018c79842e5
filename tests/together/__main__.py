"""Uses all features together on real nodes, and compares the result with a model. See README.md in this folder."""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.together.findings import PATIENCE_S, Finding
from tests.together.nursery import PLANTED
from tests.together.scenarios import Coverage, Scenario, Step, previous_variables, reduce, versions
from tests.together.world import Versions

# Set in the process that has imported the previous release.
IS_PREVIOUS = "TOGETHER_IS_PREVIOUS"


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.together", description=__doc__)
    option = parser.add_argument
    option("--seed", type=int, default=random.randrange(10**6), help="default: a fresh seed")
    option("--budget", type=float, default=900, help="start no step after this many seconds")
    option("--steps", type=Step.parse, nargs="+", metavar="EVENT:SEED", help="replay these steps")
    option("--reduce", type=float, default=600, help="seconds for reducing the steps of a failure")
    option("--patience", type=float, default=PATIENCE_S.get(), help="seconds that the mesh may take to settle")
    option("--keep-going", action="store_true", help="after a failure, continue without the check that found it")
    option("--previous", action="store_true", help="test the previous release instead of this checkout")
    option("--planted", default="", metavar="BUG", help="plant a bug of voters, queues, late_retries or offline")
    return parser.parse_args()


async def search(options: argparse.Namespace, folder: Path, installed: Versions) -> list[Finding]:
    """Runs one shop after another. Every second one begins on the previous release."""
    chance, coverage, found = random.Random(options.seed), Coverage(), []
    ends_s = time.monotonic() + options.budget

    def plan(world):
        return itertools.takewhile(lambda _: time.monotonic() < ends_s, coverage.choose(world, chance))

    for number in itertools.count():
        skipped = frozenset(finding.check for finding in found)
        scenario = Scenario(folder / f"shop{number}", installed, coverage, skipped)
        findings = await (
            scenario.replay(options.steps) if options.steps else scenario.run(plan, is_old=not number % 2)
        )
        found += findings
        if findings:
            await report(options, scenario, findings)
        else:
            shutil.rmtree(scenario.folder)
        if options.steps or time.monotonic() > ends_s or (found and not options.keep_going):
            break
    print(f"covered: {coverage}")
    return found


async def report(options: argparse.Namespace, failed: Scenario, findings: list[Finding]) -> None:
    print(*{finding.check: f"FOUND {finding}" for finding in reversed(findings)}.values(), sep="\n")
    print(f"seed {options.seed}, logs in {failed.folder}, steps:", *failed.steps, flush=True)
    ends_s, numbers = time.monotonic() + options.reduce, itertools.count()

    async def fails(steps: list[Step]) -> bool:
        if time.monotonic() > ends_s:
            return False
        again = Scenario(failed.folder / f"r{next(numbers)}", failed.versions, skipped=failed.skipped)
        return any(finding.check == findings[0].check for finding in await again.replay(steps))

    steps = await reduce(failed.steps, fails) if failed.steps else []
    print(f"replay: python -m tests.together{' --previous' * options.previous} --steps", *steps, flush=True)


def main() -> int:
    options = parse()
    if options.previous and IS_PREVIOUS not in os.environ:
        with tempfile.TemporaryDirectory() as release:
            environment = {**os.environ, **previous_variables(Path(release)), IS_PREVIOUS: "1"}
            return subprocess.call([sys.executable, "-m", "tests.together", *sys.argv[1:]], env=environment)
    print(f"seed {options.seed}", flush=True)
    os.environ[PLANTED] = options.planted
    PATIENCE_S.set(options.patience)
    folder, began_s = Path(tempfile.mkdtemp(prefix="together.")), time.monotonic()
    with versions(folder, upgrades=not options.previous, is_previous_tested=options.previous) as installed:
        found = asyncio.run(search(options, folder, installed))
    failed = ", ".join(sorted({finding.check for finding in found}))
    print(f"seed {options.seed}, {(time.monotonic() - began_s) / 60:.1f} minutes: {failed or 'nothing found'}")
    if not found:
        shutil.rmtree(folder)
    return 1 if found else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
