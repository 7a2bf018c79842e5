"""Runs the same applications on the test kits of two releases, and reports the differences that no rule permits."""

import argparse
import contextlib
import itertools
import os
import pickle  # noqa: TID251 - only through a pipe to a child process
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import NamedTuple

from tests.applications.corrections import CORRECTIONS, Correction, permitted
from tests.applications.facts import Facts, facts_of
from tests.applications.generator import draw
from tests.applications.history import History, Unit
from tests.applications.program import Application, Delete, source
from tests.applications.shrinker import shrink
from tests.previous.__main__ import RELEASE

ROOT = Path(__file__).resolve().parents[2]


class Release:
    """A process that runs applications on one release.

    Attributes:
        missing: the features that the release lacks.
    """

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self.missing: set[str] = pickle.load(process.stdout)

    def play(self, application: Application) -> History:
        pickle.dump(application, self._process.stdin)
        self._process.stdin.flush()
        return pickle.load(self._process.stdout)


@contextlib.contextmanager
def release(commit: str = "") -> Iterator[Release]:
    """Starts the product of a commit, by default that of the checkout."""
    with tempfile.TemporaryDirectory() as folder:
        if commit:
            archive = subprocess.check_output(["git", "-C", str(ROOT), "archive", commit, "crdtmesh", "gossip"])
            with tarfile.open(fileobj=BytesIO(archive)) as packed:
                packed.extractall(folder, filter="data")
        command = [sys.executable, "-m", "tests.applications.kit"]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join([folder, str(ROOT)])}
        with subprocess.Popen(
            command, cwd=folder, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as kit:
            yield Release(kit)


class Difference(NamedTuple):
    unit: Unit
    aspect: str
    before: object
    after: object

    def __str__(self) -> str:
        return f"{self.unit}: {self.aspect}: {self.before} before, {self.after} now"


def _is_of_twin_jobs(facts: Facts | None) -> bool:
    return facts is not None and ((facts.call.by == "job" and facts.call.times > 1) or _is_of_twin_jobs(facts.parent))


def _replies(facts: Facts) -> object:
    replies = [(each.outcome, each.error, each.result, each.answer) for each in facts.attempts]
    # The retries of two equal jobs are due together, and their order also varies within one release.
    return (len(replies), set(replies)) if _is_of_twin_jobs(facts) else replies


def _aspects(facts: Facts, *, is_same_time: bool, is_newly_deleted: bool) -> dict[str, object]:
    history = facts.history
    # A correction in another work may move the end by hours, and with it the last expiry.
    is_comparable = (is_same_time or not facts.actor.ttl_s) and not is_newly_deleted
    state = history.states.get(facts.actor.name, ()) if is_comparable else ()
    return {
        "replies": _replies(facts),
        "handler runs": len(facts.runs),
        "writes in the final state": [run.name for run in facts.runs if run.name in state],
        "became a dead letter": facts.unit in history.dead_letters,
        "final phase": history.unfinished.get(facts.unit),
    }


def differences(application: Application, old: Release, new: Release, rules: Iterable[Correction]) -> list[Difference]:
    """Returns the differences that no rule permits."""
    before, after = (facts_of(application, each.play(application)) for each in (old, new))
    excused = permitted(rules, before, after)
    # A call that runs only because of a correction may delete an instance, with the writes of other calls.
    newly_run = [after[unit] for unit in excused if after[unit].runs and not before[unit].runs]
    deleted = {each.actor.name for each in newly_run if any(isinstance(step, Delete) for step in each.call.steps)}
    found = []
    for unit in before:
        if unit not in excused:
            is_same_time = abs(before[unit].history.now_s - after[unit].history.now_s) < 600
            aspects = partial(_aspects, is_same_time=is_same_time, is_newly_deleted=before[unit].actor.name in deleted)
            earlier, later = aspects(before[unit]), aspects(after[unit])
            found += [Difference(unit, key, value, later[key]) for key, value in earlier.items() if value != later[key]]
    return found


def compare(old: Release, new: Release, rules: Iterable[Correction], seeds: Iterable[int]) -> Iterator[str]:
    """Yields a report with a shrunk program for each seed that differs."""
    for seed in seeds:
        application = draw(seed, {"faults", "waits", "races", *old.missing, *new.missing})
        if differences(application, old, new, rules):
            application = shrink(application, lambda each: bool(differences(each, old, new, rules)))
            found = differences(application, old, new, rules)
            yield "\n".join([f"seed {seed} differs:", source(application), *map(str, found)])


def unannounced(rules: Iterable[Correction]) -> list[str]:
    """Returns a report for each rule whose line is neither in the changelog nor in the notes of earlier releases."""
    changelog = (ROOT / "CHANGELOG.md").read_text() + (ROOT / "docs/operations/upgrading.md").read_text()
    missing = [rule for rule in rules if rule.line not in changelog]
    return [f"{rule.shows_at.__name__}: the changelog lacks {rule.line!r}" for rule in missing]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.applications.comparison", description=__doc__)
    parser.add_argument("--old", default=RELEASE, choices=CORRECTIONS, help="the earlier release")
    parser.add_argument("--new", default="", help="the commit of the release after it (default: this checkout)")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--count", type=int, default=150, help="how many seeds to run (default: 150)")
    given = parser.parse_args()
    rules = CORRECTIONS[given.old]
    problems = 0
    with release(given.old) as old, release(given.new) as new:
        reports = compare(old, new, rules, range(given.first, given.first + given.count))
        for report in itertools.chain(unannounced(rules), reports):
            problems += 1
            print(report, flush=True)
    print(f"{given.count} applications compared with {given.old}, {problems} unexplained")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
