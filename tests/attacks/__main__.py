"""`python -m tests.attacks [--json]`: runs the tests of each attack in the table and reports which are defended.

Exits with 0 if all tests pass.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.attacks.table import ROWS, Row

ROOT = Path(__file__).parents[2]


class Verdicts:
    """Pytest plugin that collects each test's outcome, keyed by test name without parameters."""

    def __init__(self) -> None:
        self.passed: set[str] = set()
        self.failed: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Pytest calls this for each phase of each test."""
        name = report.nodeid.partition("[")[0]
        if report.failed or report.skipped:
            self.failed.add(name)
        elif report.when == "call":
            self.passed.add(name)

    def shows(self, row: Row) -> bool:
        """Whether all tests of a row ran and passed."""
        return set(row.tests) <= self.passed - self.failed


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command line; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.attacks", description=__doc__)
    parser.add_argument("--json", action="store_true", help="print the figures as one line of JSON")
    given = parser.parse_args(arguments)
    verdicts = Verdicts()
    tests = sorted({test for row in ROWS for test in row.tests})
    quiet = ["-q", "--no-header", "-p", "no:cacheprovider", "--rootdir", str(ROOT)]
    pytest.main([*quiet, *(["--capture=fd", "-qq"] if given.json else []), *tests], plugins=[verdicts])
    shown = [row for row in ROWS if verdicts.shows(row)]
    result = {
        "rows": len(ROWS),
        "defended": sum(not row.limit for row in shown),
        "documented_limits": [{"attack": row.attack, "limit": row.limit} for row in shown if row.limit],
        "failed": [row.attack for row in ROWS if row not in shown],
        "tests": len(tests),
    }
    if given.json:
        print(json.dumps(result))
    else:
        for row in ROWS:
            print(f"{'limit   ' if row.limit else 'defended' if row in shown else 'FAILED  '}  {row.attack}")
        limits = sum(bool(row.limit) for row in shown)
        print(f"{len(shown) - limits} of {len(ROWS)} defended, {limits} documented limits")
    return 0 if len(shown) == len(ROWS) else 1


if __name__ == "__main__":
    sys.exit(main())
