"""The commands `record`, which runs a range of a planned length and adds it to the record, `fixed` and `summary`.

The range may be run in pieces, on one machine or on many, because its results are kept in a file (`results`).
"""

import contextlib
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from simulations.runs.ranges import RangeOptions, run_range
from simulations.runs.record import (
    RecordedRange,
    as_markdown,
    as_sentence,
    read_record,
    require_fresh,
    with_range,
    write_record,
)
from simulations.runs.report import Report
from simulations.runs.results import ROOT, Origin, ResultFile, merge, origin
from simulations.runs.run import RunOptions
from simulations.runs.seed_range import SeedRange
from simulations.runs.small_plans import SIZES
from simulations.runs.workers import WorkerOptions, cores, run_seeds

EXIT_INCOMPLETE: Final = 3

# Number of seeds, spread over the range, that are rerun with another hash seed. More would add little.
REPEATED: Final = 20

_FILE: Final = click.Path(dir_okay=False, path_type=Path)


@click.command(name="record")
@click.option("--seeds", type=SeedRange(), required=True, help="Fresh seeds, both ends included.")
@click.option("--actors", is_flag=True, help="With single-activation actors and durable calls.")
@click.option("--size", type=click.Choice(SIZES), default="mixed", show_default=True, help="Size of the plans.")
@click.option("--trial", is_flag=True, help="Count the seeds, but claim no bound for them.")
@click.option("--jobs", type=click.IntRange(min=1), default=None, help="Processes; one for each core by default.")
@click.option("--state", type=_FILE, default="simulation-record.jsonl", show_default=True, help="Results so far.")
@click.option("--budget", type=click.FloatRange(min=0), default=None, help="Start no new seed after this many seconds.")
@click.option("--merge", "merged", type=_FILE, multiple=True, help="Run nothing; take these files of `run --resume`.")
@click.option("--traces", type=click.Path(file_okay=False, path_type=Path), default="simulation-traces", hidden=True)
def record_command(  # noqa: PLR0913 - one parameter for each option of the command
    *,
    seeds: range,
    actors: bool,
    size: str,
    trial: bool,
    jobs: int | None,
    state: Path,
    budget: float | None,
    merged: tuple[Path, ...],
    traces: Path,
) -> None:
    """Runs a range, in pieces if need be, and adds it to tests/simulation/record.json.

    The command `summary` prints the totals of all ranges.

    Exit codes: 0 all guarantees held, 1 a guarantee was violated, 2 wrong usage, 3 seeds are missing.
    """
    worker_options = WorkerOptions(repeat_every=max(REPEATED, len(seeds) // REPEATED), traces=traces)
    how = RangeOptions(jobs=jobs or cores(), worker_options=worker_options, budget_s=budget)
    options = RunOptions(actors=actors, size=size)
    try:
        found, report = _merged(seeds, merged) if merged else _run(seeds, options, state, how)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    record = with_range(read_record(ROOT), seeds[0], found, report, planned=0 if trial else len(seeds))
    write_record(ROOT, record)
    click.echo(as_sentence(record))
    if report.seeds < len(seeds):
        click.echo(f"{report.seeds} of {len(seeds)} seeds are done", err=True)
        sys.exit(EXIT_INCOMPLETE)
    if report.failed:
        sys.exit(1)


@click.command(name="fixed")
@click.argument("seed", type=int)
@click.argument("how")
@click.option("--checker", "is_of_checker", is_flag=True, help="The fault was in a checker, not in the product.")
def fixed_command(seed: int, how: str, *, is_of_checker: bool) -> None:
    """Records that the failure of a SEED is fixed. HOW names the cause and the regression test."""
    with _editing_failure(seed) as failed:
        failed.failures[str(seed)] = how
        if is_of_checker and str(seed) not in failed.of_checker:
            failed.of_checker.append(str(seed))


@click.command(name="open")
@click.argument("seed", type=int)
@click.argument("symptom")
def open_command(seed: int, symptom: str) -> None:
    """Describes the open failure of a SEED. The summary quotes the SYMPTOM."""
    with _editing_failure(seed) as failed:
        failed.symptoms[str(seed)] = symptom


@click.command(name="summary")
def summary_command() -> None:
    """Prints the record's totals, the faults that no run drew, and the bounds on the rate of failing runs."""
    click.echo(as_markdown(read_record(ROOT)), nl=False)


@contextlib.contextmanager
def _editing_failure(seed: int) -> Iterator[RecordedRange]:
    record = read_record(ROOT)
    failed = next((each for each in record if str(seed) in each.failures), None)
    if failed is None:
        raise click.UsageError(f"the record has no failure of seed {seed}")
    yield failed
    write_record(ROOT, record)
    click.echo(as_sentence(record))


def _require_recordable(seeds: range, found: Origin) -> None:
    if not found.is_clean:
        raise ValueError("crdtmesh, gossip or simulations have changes that are not committed; a record names a commit")
    require_fresh(read_record(ROOT), seeds, found)


def _merged(seeds: range, paths: Sequence[Path]) -> tuple[Origin, Report]:
    found, results = merge(paths)
    _require_recordable(seeds, found)
    report = Report(found.options)
    for result in results:
        if result.seed in seeds:
            report.add(result)
    return found, report


def _run(seeds: range, options: RunOptions, state: Path, how: RangeOptions) -> tuple[Origin, Report]:
    found = origin(options)
    _require_recordable(seeds, found)
    report, _ = run_range(
        seeds,
        options,
        how,
        runner=lambda left, may_begin: run_seeds(
            left, options, jobs=how.jobs, worker_options=how.worker_options, may_begin=may_begin
        ),
        result_file=ResultFile(state, found),
    )
    return found, report
