"""The command `python -m simulations fresh`, which `make seeds` runs: new seeds for a given time."""

import sys
from pathlib import Path
from typing import Final

import click

from simulations.runs.ranges import RangeOptions, run_range
from simulations.runs.record import read_record, require_fresh, with_range, write_record
from simulations.runs.results import ROOT, ResultFile, origin
from simulations.runs.run import RunOptions
from simulations.runs.workers import WorkerOptions, cores, run_seeds

FIRST_SEED: Final = 200_001
"""The tests and the planted bugs use lower seeds."""

TRACES: Final = Path("simulation-traces")

# More than a core can run in a second, so that the budget ends the range.
_SEEDS_PER_CORE_SECOND: Final = 20
# A rerun starts an interpreter, which costs as much as several small runs. A prime samples all workloads.
_REPEAT_EVERY: Final = 97


@click.command(name="fresh")
@click.option("--budget", type=click.IntRange(min=1), default=900, show_default=True, help="Seconds.")
@click.option("--first", type=click.IntRange(min=0), default=None, help="By default, after the record's highest seed.")
@click.option("--jobs", type=click.IntRange(min=1), default=None, help="Processes; one for each core by default.")
@click.option("--results", type=click.Path(dir_okay=False, path_type=Path), help="A file for the result of each seed.")
def fresh_command(*, budget: int, first: int | None, jobs: int | None, results: Path | None) -> None:
    """Runs new seeds with actors, mostly with small plans, and adds them to the record."""
    options = RunOptions(actors=True, size="mixed")
    workers = WorkerOptions(repeat_every=_REPEAT_EVERY, traces=TRACES)
    how = RangeOptions(jobs=jobs or cores(), worker_options=workers, budget_s=budget, is_open_ended=True)
    record, found = read_record(ROOT), origin(options)
    if first is None:
        first = max([FIRST_SEED, *(each.span.stop for each in record if not each.is_of_applications)])
    seeds = range(first, first + budget * how.jobs * _SEEDS_PER_CORE_SECOND)
    try:
        require_fresh(record, seeds, found)
        result_file = None if results is None else ResultFile(results, found)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    report, is_interrupted = run_range(
        seeds,
        options,
        how,
        runner=lambda seeds, may_begin: run_seeds(
            seeds, options, jobs=how.jobs, worker_options=workers, may_begin=may_begin
        ),
        result_file=result_file,
    )
    write_record(ROOT, with_range(read_record(ROOT), first, found, report, planned=0))
    click.echo(report.as_text())
    click.echo(f"seeds {first}:{first + report.seeds - 1}, {len(report.failed)} failed")
    if is_interrupted:
        sys.exit(130)
    if report.failed:
        sys.exit(1)
