"""Runs a range of seeds: decides which seeds are skipped, when the range stops, and what is printed meanwhile.

`run` and `record` share it. `workers` runs the seeds, `report` adds up the results.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

import click

from simulations.runs.progress import SeedProgress
from simulations.runs.report import Report
from simulations.runs.rerun import replay_command, trace_path
from simulations.runs.results import ResultFile
from simulations.runs.run import RunOptions, RunResult
from simulations.runs.workers import WorkerOptions

FAILURES_SHOWN: Final = 5

Runner = Callable[[Iterable[int], Callable[[], bool]], Iterator[RunResult]]
"""Runs seeds, calling the predicate before each seed to ask whether it may start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RangeOptions:
    """How a range is run.

    Attributes:
        jobs: the number of worker processes.
        worker_options: the extra work for each seed.
        until_failure: start no more seeds after one has failed.
        budget_s: start no more seeds after this many real seconds; None for no limit.
        is_open_ended: only the budget is meant to end the range, so its length is not shown.
    """

    jobs: int
    worker_options: WorkerOptions = field(default_factory=WorkerOptions)
    until_failure: bool = False
    budget_s: float | None = None
    is_open_ended: bool = False


def run_range(
    seeds: Sequence[int],
    options: RunOptions,
    how: RangeOptions,
    *,
    runner: Runner,
    result_file: ResultFile | None = None,
    clock_s: Callable[[], float] = time.monotonic,
) -> tuple[Report, bool]:
    """Runs the seeds that have no result yet.

    Args:
        seeds: the whole range.
        options: the options of each run.
        how: the options of the range.
        runner: see `Runner`.
        result_file: the file with earlier results, to which new results are added.
        clock_s: returns the real time in seconds.

    Returns:
        The report on everything done, and whether it was interrupted.
    """
    report = Report(options)
    done = result_file.done if result_file is not None else {}
    for seed in seeds:
        if seed in done:
            report.add(done[seed])
    left = [seed for seed in seeds if seed not in done]
    if report.seeds:
        click.echo(f"{report.seeds} of {len(seeds)} seeds were already done", err=True)
    begun_s = clock_s()

    def may_begin() -> bool:
        is_late = how.budget_s is not None and clock_s() - begun_s >= how.budget_s
        return not is_late and not (how.until_failure and report.failed)

    is_interrupted = False
    with SeedProgress(None if how.is_open_ended else len(left), clock_s=clock_s) as progress:
        try:
            for result in runner(left, may_begin):
                report.add(result)
                if result_file is not None:
                    result_file.add(result)
                _report_failure(result, options, how.worker_options)
                progress.update(report)
        except KeyboardInterrupt:
            is_interrupted = True
    click.echo(progress.summary(how.jobs), err=True)
    if report.seeds < len(seeds) and not how.is_open_ended:
        why = "interrupted" if is_interrupted else "stopped"
        again = ", the same command resumes from here" if result_file is not None else ""
        click.echo(f"{why} after {report.seeds} of {len(seeds)} seeds{again}", err=True)
    return report, is_interrupted


def _report_failure(result: RunResult, options: RunOptions, worker_options: WorkerOptions) -> None:
    """Prints a failure at once, with the command that replays it."""
    if not result.failures:
        return
    click.echo(f"seed {result.seed} failed; replay: {replay_command(result.seed, options)}", err=True)
    for failure in result.failures[:FAILURES_SHOWN]:
        click.echo(f"  {failure}", err=True)
    if len(result.failures) > FAILURES_SHOWN:
        click.echo(f"  and {len(result.failures) - FAILURES_SHOWN} more", err=True)
    if worker_options.traces is not None and (path := trace_path(worker_options.traces, result.seed)).exists():
        click.echo(f"  trace: {path}; draw it: python -m simulations show {path}", err=True)
