"""Runs generated applications on the simulated cluster, and shrinks those that fail. See README.md."""

import argparse
import itertools
import os
import random
import sys
from collections import defaultdict

from tests.applications.features import all_pairs
from tests.applications.generator import draw
from tests.applications.program import source
from tests.applications.recording import Recording
from tests.applications.seeds import Result, results
from tests.applications.simulation import judge, shrunk


def report_of(seed: int, rule: str) -> str:
    application = shrunk(draw(seed), rule)
    violations, history = judge(application)
    return "\n".join([f"seed {seed}, shrunk:", source(application), history.story(), *map(str, violations)])


def coverage(covered: set[tuple[str, str]]) -> str:
    missing = defaultdict(list)
    for feature, other in sorted(all_pairs() - covered):
        missing[feature].append(other)
    lines = [f"  {feature} with {', '.join(others)}" for feature, others in missing.items()]
    count = len(all_pairs() & covered)
    return "\n".join(
        [f"{count} of {len(all_pairs())} pairs of features were combined{', but not:' * bool(lines)}", *lines]
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.applications", description=__doc__)
    parser.add_argument("--first", type=int, help="the first seed (default: a random one)")
    parser.add_argument("--count", type=int, help="how many seeds to run (default: as many as the budget allows)")
    parser.add_argument("--budget", type=float, help="seconds (default: 900, or no limit with --count)")
    parser.add_argument("--workers", type=int, default=os.cpu_count(), help="processes (default: one for each core)")
    parser.add_argument("--no-shrink", action="store_true", help="only list the seeds that fail")
    parser.add_argument("--record", action="store_true", help="add the range to tests/simulation/record.json")
    given = parser.parse_args()
    first = random.randrange(10**9) if given.first is None else given.first
    seeds = itertools.islice(itertools.count(first), given.count)
    budget_s = given.budget or (float("inf") if given.count else 900)
    try:
        recording = Recording(first, planned=given.count or 0) if given.record else None
    except ValueError as error:
        parser.error(str(error))
    print(f"running seeds from {first}", flush=True)
    covered: set[tuple[str, str]] = set()
    failed: list[Result] = []
    count = 0
    for result in results(seeds, given.workers, budget_s):
        count += 1
        covered |= result.pairs
        if result.violations:
            failed.append(result)
            print(f"seed {result.seed}: {result.violations[0]}", flush=True)
        if recording is not None:
            recording.save(count, [each.seed for each in failed])
        if count % 100 == 0:
            print(f"{count} seeds, {len(failed)} failed", flush=True)
    print(coverage(covered))
    first_seeds = {result.violations[0].rule: result.seed for result in reversed(failed)}
    for rule, seed in () if given.no_shrink else first_seeds.items():
        print(report_of(seed, rule), flush=True)
    print(f"seeds {first} to {first + count - 1}: {count - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
