"""Command line of the simulator: `python -m simulations run --seeds 1:200 --json`.

Seeds are independent, so they are spread over processes, and the result does not depend on the number of processes.
Exit codes: 0 all guarantees held, 1 a guarantee was violated or (with `--require-all`) a fault or situation never
occurred, 2 wrong usage, 130 interrupted. The commands `swim`, `lifeguard`, `fuzz` and `flood` simulate only the
membership.
"""

import json
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import click

from simulations.membership.commands import COMMANDS
from simulations.pictures.show import show
from simulations.planted.detection import detection_command
from simulations.planted.mutations import BUGS, TRIES, as_dict, try_all
from simulations.runs.fresh import TRACES, fresh_command
from simulations.runs.ranges import RangeOptions, Runner, run_range
from simulations.runs.recording import fixed_command, open_command, record_command, summary_command
from simulations.runs.results import ResultFile, origin
from simulations.runs.run import RunOptions, RunResult, collect_rarely, plan_of, simulate
from simulations.runs.seed_range import SeedRange
from simulations.runs.small_plans import SIZES
from simulations.runs.workers import WorkerOptions, cores, run_seeds

EXIT_FAILURES: Final = 1
EXIT_INTERRUPTED: Final = 130

_FILE: Final = click.Path(dir_okay=False, path_type=Path)
_FOLDER: Final = click.Path(file_okay=False, path_type=Path)
_REQUIRE_HELP: Final = "Also fail if a marker or a kind of fault occurred in no seed."
_PROMISES_HELP: Final = "Check these with black-box clients, such as one_order; all, or several with commas."
_REPEAT_HELP: Final = "Rerun seeds that are multiples of this in another process; 0 for none."


@click.group()
def main() -> None:
    """Simulates a whole mesh in virtual time, with faults."""


@main.command()
@click.option("--seeds", type=SeedRange(), default="1:200", show_default=True, help="Seeds, both ends included.")
@click.option("--seconds", type=float, default=RunOptions().seconds, show_default=True, help="Faulty phase, virtual.")
@click.option("--nodes", type=int, default=None, help="Size of the mesh; drawn from the seed by default.")
@click.option("--actors", is_flag=True, help="With actors that have one activation, and delayed calls.")
@click.option("--promises", default="", metavar="NAMES", help=_PROMISES_HELP)
@click.option("--size", type=click.Choice(SIZES), default="full", show_default=True, help="Size of the plans.")
@click.option("--jobs", type=click.IntRange(min=1), default=None, help="Processes; one for each core by default.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.option("--until-failure", is_flag=True, help="Start no new seed after the first failure.")
@click.option("--budget", type=click.FloatRange(min=0), default=None, help="Start no new seed after this many seconds.")
@click.option("--resume", type=_FILE, default=None, help="Keep results in this file, and resume from its contents.")
@click.option("--repeat-every", type=click.IntRange(min=0), default=10, show_default=True, help=_REPEAT_HELP)
@click.option("--traces", type=_FOLDER, default=TRACES, show_default=True, help="Where failing seeds go.")
@click.option("--require-all", is_flag=True, help=_REQUIRE_HELP)
@click.option("--save-traces", is_flag=True, help="Write the traces of all seeds, not only of those that fail.")
@click.option("--trace", is_flag=True, help="Print the parameters and everything that happens; one process.")
def run(  # noqa: PLR0913 - one parameter for each option of the command
    *,
    seeds: range,
    seconds: float,
    nodes: int | None,
    actors: bool,
    promises: str,
    size: str,
    jobs: int | None,
    as_json: bool,
    until_failure: bool,
    budget: float | None,
    resume: Path | None,
    repeat_every: int,
    traces: Path,
    require_all: bool,
    save_traces: bool,
    trace: bool,
) -> None:
    """Runs seeds and checks the guarantees."""
    worker_options = WorkerOptions(repeat_every=repeat_every, traces=traces, all_traces=save_traces)
    how = RangeOptions(
        jobs=jobs or cores(), worker_options=worker_options, until_failure=until_failure, budget_s=budget
    )
    try:
        options = RunOptions(seconds=seconds, nodes=nodes, actors=actors, promises=promises, size=size)
        result_file = ResultFile(resume, origin(options)) if resume is not None else None
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    runner = _traced(options, to_stderr=as_json) if trace else _spread(options, how)
    report, is_interrupted = run_range(seeds, options, how, runner=runner, result_file=result_file)
    click.echo(json.dumps(report.as_dict()) if as_json else report.as_text())
    if is_interrupted:
        sys.exit(EXIT_INTERRUPTED)
    if require_all and report.has_coverage_gaps:
        missing = ", ".join([*report.never_reached, *report.never_happened])
        click.echo(f"no seed covered: {missing}; strengthen a fault or workload, or run more seeds", err=True)
    if report.failed or (require_all and report.has_coverage_gaps):
        sys.exit(EXIT_FAILURES)


@main.command()
@click.argument("names", nargs=-1)
@click.option("--tries", type=click.IntRange(min=1), default=TRIES, show_default=True, help="Ranges of seeds for each.")
@click.option("--jobs", type=click.IntRange(min=1), default=None, help="Processes; one for each core by default.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def mutations(names: tuple[str, ...], tries: int, jobs: int | None, *, as_json: bool) -> None:
    """Plants bugs, and counts the seeds until each is caught."""
    unknown = sorted(set(names) - {planted.plant.__name__ for planted in BUGS})
    if unknown:
        raise click.UsageError(f"no planted bug {unknown[0]!r:.64}")
    catches = []
    for each in try_all(names, tries=tries, jobs=jobs or cores()):
        catches.append(each)
        seeds = ", ".join("missed" if count is None else str(count) for count in each.seeds)
        click.echo(f"{each.name}: {seeds} seeds; {each.failure[:160]}", err=as_json)
    summary = as_dict(catches)
    click.echo(json.dumps(summary) if as_json else f"{summary['caught']} of {summary['planted']} caught")
    if summary["missed"]:
        sys.exit(EXIT_FAILURES)


for command in (
    *COMMANDS,
    detection_command,
    fixed_command,
    fresh_command,
    open_command,
    record_command,
    show,
    summary_command,
):
    main.add_command(command)


# --- inside


def _spread(options: RunOptions, how: RangeOptions) -> Runner:
    return lambda seeds, may_begin: run_seeds(
        seeds, options, jobs=how.jobs, worker_options=how.worker_options, may_begin=may_begin
    )


def _traced(options: RunOptions, *, to_stderr: bool) -> Runner:
    def runs(seeds: Iterable[int], may_begin: Callable[[], bool]) -> Iterator[RunResult]:
        for seed in seeds:
            if not may_begin():
                return
            click.echo(plan_of(seed, options).describe(), err=to_stderr)
            yield simulate(seed, options, observer=lambda note: click.echo(note.as_line(), err=to_stderr))

    return runs


if __name__ == "__main__":
    collect_rarely()  # with one job, the seeds run in this process
    main()
