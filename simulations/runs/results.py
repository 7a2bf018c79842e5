"""File of results of finished seeds, so that a range can be run in pieces, and on several machines.

The format is JSON lines. The first line identifies the code and the options, and every other line is one `RunResult`,
written as soon as its run has ended. A seed whose line was truncated by a kill is run again. A file that was written by
other code, or with other options, is refused.
"""

import hashlib
import json
import subprocess
from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any, Final

from crdtmesh.version import is_compiled
from simulations.runs.run import RunOptions, RunResult

ROOT: Final = Path(__file__).resolve().parents[2]
SOURCES: Final = ("crdtmesh", "gossip", "simulations")
"""Folders whose code decides what a seed does."""


class ResultsError(ValueError):
    """A results file is invalid or belongs to other code or options."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The code and options that produced a set of results.

    Attributes:
        commit: the working copy's commit; empty outside a Git repository.
        sources: a digest of all code that affects a run. Commits that change only other files have the same digest.
        is_clean: whether that code has no uncommitted changes.
        options: the options of the runs.
        is_compiled: whether the cores were compiled.
    """

    commit: str
    sources: str
    is_clean: bool
    options: RunOptions
    is_compiled: bool = False


def origin(options: RunOptions) -> Origin:
    """Returns the origin of results produced now."""
    digest = hashlib.blake2b(digest_size=16)
    for path in sorted(path for folder in SOURCES for path in (ROOT / folder).rglob("*.py")):
        data = path.read_bytes()
        digest.update(f"{path.relative_to(ROOT)} {len(data)}\n".encode())
        digest.update(data)
    commit = _git("rev-parse", "HEAD")
    is_clean = bool(commit) and not _git("status", "--porcelain", "--", *SOURCES)
    return Origin(
        commit=commit, sources=digest.hexdigest(), is_clean=is_clean, options=options, is_compiled=is_compiled()
    )


class ResultFile:
    """A results file that is being written.

    Attributes:
        done: the results in the file, by seed.
    """

    def __init__(self, path: Path, expected: Origin) -> None:
        """Opens a results file, or creates it.

        Raises:
            ResultsError: the file is not a results file, or its results come from other code or options.
        """
        self.done: dict[int, RunResult] = {}
        self._path = path
        if path.exists() and path.stat().st_size:
            found, results = read_results(path)
            _refuse_others(path, found, expected)
            self.done = {result.seed: result for result in results}
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(json.dumps(asdict(expected)) + "\n")

    def add(self, result: RunResult) -> None:
        """Appends a result to the file."""
        self.done[result.seed] = result
        with self._path.open("a") as file:
            # `asdict` would corrupt the Counter fields.
            file.write(json.dumps({item.name: getattr(result, item.name) for item in fields(result)}) + "\n")


def read_results(path: Path) -> tuple[Origin, list[RunResult]]:
    """Reads a results file, and truncates an incomplete last line.

    Raises:
        ResultsError: the file is not a results file.
    """
    text = path.read_text()
    whole = text[: text.rfind("\n") + 1]
    if whole != text:
        path.write_text(whole)
    try:
        head, *lines = [json.loads(line) for line in whole.splitlines()]
        head["options"] = RunOptions(**head["options"])
        return Origin(**head), [_result(line) for line in lines]
    except (ValueError, TypeError, KeyError) as error:
        raise ResultsError(f"{path} is not a result file of this version: {error}; name another") from None


def merge(paths: Iterable[Path]) -> tuple[Origin, list[RunResult]]:
    """Merges the results of several files of the same code and options, with each seed once.

    Raises:
        ResultsError: the files come from different code or options, or no file was given.
    """
    first: Origin | None = None
    merged: dict[int, RunResult] = {}
    for path in paths:
        found, results = read_results(path)
        first = first or found
        _refuse_others(path, found, first)
        merged |= {result.seed: result for result in results}
    if first is None:
        raise ResultsError("no result file was given")
    return first, [merged[seed] for seed in sorted(merged)]


# --- inside


def _refuse_others(path: Path, found: Origin, expected: Origin) -> None:
    if found.sources != expected.sources:
        raise ResultsError(
            f"{path} holds results of different code (commit {found.commit[:12] or 'unknown'}, "
            f"now {expected.commit[:12] or 'unknown'}); name another file, or go back to that commit"
        )
    if found.options != expected.options:
        raise ResultsError(f"{path} holds results of {found.options}, not of {expected.options}; name another file")


def _result(line: dict[str, Any]) -> RunResult:
    counters: dict[str, Any] = {name: Counter(value) for name, value in line.items() if isinstance(value, dict)}
    return RunResult(**(line | counters))


def _git(*arguments: str) -> str:
    try:
        done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False)  # noqa: S603,S607
    except OSError:
        return ""
    return done.stdout.strip() if done.returncode == 0 else ""
