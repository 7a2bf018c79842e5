"""The command `python -m simulations record`: runs a large range, and writes the record that the README quotes.

The range may be run in pieces, on one machine or on many: results are kept in a file (`results`), and the record is
written once all of them are there. The record names a commit, so the code must be committed.
"""

import json
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click

from simulations.runs.ranges import RangeOptions, run_range
from simulations.runs.report import Report
from simulations.runs.results import ROOT, Origin, ResultFile, merge, origin
from simulations.runs.run import RunOptions
from simulations.runs.seed_range import SeedRange
from simulations.runs.small_plans import SIZES
from simulations.runs.workers import WorkerOptions, cores, run_seeds

RECORD: Final = Path("tests", "simulation", "record.json")
README_LINK: Final = "(docs/reference/evidence.md#record-of-the-simulator)"
"""The link that identifies the record's row in the README."""
README_BEFORE: Final = "| The same seed gives the same simulated run |"
CONFIDENCE: Final = "95 %"
EXIT_INCOMPLETE: Final = 3

# Number of seeds, spread over the range, that are rerun with another hash seed. More would add little.
REPEATED: Final = 20


class Incomplete(ValueError):
    """Not all seeds of a range have been run."""


def record_of(seeds: Sequence[int], found: Origin, report: Report) -> dict[str, Any]:
    """Returns the record as a JSON object.

    Args:
        seeds: the range.
        found: the code and options that produced the results.
        report: the report on all seeds.

    Raises:
        Incomplete: seeds are missing, or the code was not committed.
    """
    if report.seeds < len(seeds):
        raise Incomplete(f"{report.seeds} of {len(seeds)} seeds are done; the same command resumes from here")
    if not found.is_clean:
        raise Incomplete("these runs used uncommitted code; commit it and run them again")
    options: dict[str, object] = {
        "seconds": found.options.seconds,
        "nodes": found.options.nodes,
        "actors": found.options.actors,
    }
    options["size"] = found.options.size
    head = {"commit": found.commit, "sources": found.sources, "first_seed": seeds[0], "last_seed": seeds[-1]}
    return head | {"options": options} | report.as_dict()


def bound(record: Mapping[str, Any]) -> str:
    """Returns the statistical bound on the failure rate, as text."""
    seeds, failures = record["seeds"], record["failures"]
    if failures:
        return f"{failures} of {seeds:,} runs failed: {_percent(failures / seeds)} of the runs that were drawn."
    return (
        f"{seeds:,} independent runs without a failure bound the rate of failing runs of this fault mix by "
        f"3/{seeds:,}, that is {_percent(3 / seeds)}, with {CONFIDENCE} confidence. The bound holds for these faults "
        "and these checkers. It is no statement about faults that are not drawn, nor about how often data is lost in "
        "production."
    )


def as_markdown(record: Mapping[str, Any]) -> str:
    """Returns the record's section of the reference, which `make reference` writes."""
    seconds = record["convergence_s"]
    rows = [
        ("seeds", f"{record['first_seed']} to {record['last_seed']}: {record['seeds']:,}"),
        ("runs that violated a guarantee", f"{record['failures']:,}"),
        ("virtual time", f"{record['virtual_hours']:,.1f} hours"),
        ("calls acknowledged", f"{record['acknowledged']:,}"),
        ("of these, lost although their disks survived", f"{record['lost']:,}"),
        ("calls refused, nothing applied", f"{record['refused']:,}"),
        ("calls with unknown outcome", f"{record['unknown']:,}"),
        ("convergence after the heal, p50", f"{seconds['p50']} s"),
        ("convergence after the heal, p99", f"{seconds['p99']} s"),
        ("convergence after the heal, longest", f"{seconds['max']} s"),
        ("seeds run again in plain Python and with another hash seed", f"{record['repeated']:,}"),
        ("faults", f"{sum(record['faults'].values()):,}"),
        ("kinds of fault that never happened", ", ".join(record["faults_never"]) or "none"),
        ("markers that no seed reached", ", ".join(record["reached_never"]) or "none"),
    ]
    again = f"python -m simulations record --seeds {record['first_seed']}:{record['last_seed']}"
    again += " --actors" if record["options"].get("actors") else ""
    again += f" --size {record['options'].get('size', 'full')}"
    parts = [
        "## Record of the simulator\n",
        f"`{again}` wrote this record at commit `{record['commit']}`.",
        "[The simulator](../../simulations/README.md) explains the runs.",
        "[Faults](../internals/simulator.md) explains each fault.",
        "`tests/simulation/record.json` also counts each kind of fault.\n",
        "| | |\n|---|---|",
        *(f"| {name} | {value} |" for name, value in rows),
        f"\n{bound(record)}\n",
        *(f"Failed: `{command}`\n" for command in record["replay"]),
    ]
    return "\n".join(parts) + "\n"


def readme_row(record: Mapping[str, Any]) -> str:
    """Returns the README's row that summarizes the record."""
    claim = (
        f"In {record['seeds']:,} simulated runs ({record['virtual_hours']:,.1f} virtual hours with faults of "
        f"{sum(count > 0 for count in record['faults'].values())} kinds), {record['acknowledged']:,} calls were "
        f"acknowledged. Of the calls whose disks survived, {record['lost']:,} were lost. "
        f"{record['failures']:,} runs violated a guarantee"
    )
    if not record["failures"]:
        share = _percent(3 / record["seeds"])
        claim += f", so at most {share} of the runs of this fault mix fail ({CONFIDENCE} confidence)"
    return f"| {claim} | [record]{README_LINK} |"


def in_readme(text: str, record: Mapping[str, Any]) -> str:
    """Returns the README's text with the record's row replaced or inserted."""
    row = readme_row(record)
    if README_LINK in text:
        pattern = rf"^\|.*{re.escape(README_LINK)}.*$"
        return re.sub(pattern, lambda _: row, text, count=1, flags=re.MULTILINE)
    before = re.search(rf"^{re.escape(README_BEFORE)}.*$", text, re.MULTILINE)
    if before is None:
        raise Incomplete(f"the README has no row that begins with {README_BEFORE!r} to put the record after")
    return f"{text[: before.end()]}\n{row}{text[before.end() :]}"


def write_record(root: Path, record: Mapping[str, Any]) -> None:
    """Writes the JSON and the README's row."""
    readme = root / "README.md"
    text = in_readme(readme.read_text(encoding="utf-8"), record)
    (root / RECORD).write_text(json.dumps(record, indent=1) + "\n", encoding="utf-8")
    readme.write_text(text, encoding="utf-8")


_FILE: Final = click.Path(dir_okay=False, path_type=Path)


@click.command(name="record")
@click.option("--seeds", type=SeedRange(), default="1:2000", show_default=True, help="Seeds, both ends included.")
@click.option("--actors", is_flag=True, help="With single-activation actors and durable calls.")
@click.option("--size", type=click.Choice(SIZES), default="mixed", show_default=True, help="Size of the plans.")
@click.option("--jobs", type=click.IntRange(min=1), default=None, help="Processes; one for each core by default.")
@click.option("--state", type=_FILE, default="simulation-record.jsonl", show_default=True, help="Results so far.")
@click.option("--budget", type=click.FloatRange(min=0), default=None, help="Start no new seed after this many seconds.")
@click.option("--merge", "merged", type=_FILE, multiple=True, help="Run nothing; take these files of `run --resume`.")
@click.option("--traces", type=click.Path(file_okay=False, path_type=Path), default="simulation-traces", hidden=True)
def record_command(
    *,
    seeds: range,
    actors: bool,
    size: str,
    jobs: int | None,
    state: Path,
    budget: float | None,
    merged: tuple[Path, ...],
    traces: Path,
) -> None:
    """Runs a large range, in pieces if need be, and writes tests/simulation/record.json and the README's row.

    `make reference` generates the record's reference page.

    Exit codes: 0 all guarantees held, 1 a guarantee was violated, 2 wrong usage, 3 seeds are missing (nothing written).
    """
    try:
        worker_options = WorkerOptions(repeat_every=max(1, len(seeds) // REPEATED), traces=traces)
        how = RangeOptions(jobs=jobs or cores(), worker_options=worker_options, budget_s=budget)
        options = RunOptions(actors=actors, size=size)
        found, report = _merged(seeds, merged) if merged else _run(seeds, options, state, how)
        record = record_of(seeds, found, report)
        write_record(ROOT, record)
    except Incomplete as error:
        click.echo(str(error), err=True)
        sys.exit(EXIT_INCOMPLETE)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    click.echo(f"{bound(record)}\n{readme_row(record)}")
    if report.failed:
        sys.exit(1)


# --- inside


def _percent(part: float) -> str:
    return f"{100 * part:.2g} %"


def _merged(seeds: Sequence[int], paths: Sequence[Path]) -> tuple[Origin, Report]:
    found, results = merge(paths)
    report = Report(found.options)
    for result in results:
        if result.seed in seeds:
            report.add(result)
    return found, report


def _run(seeds: Sequence[int], options: RunOptions, state: Path, how: RangeOptions) -> tuple[Origin, Report]:
    found = origin(options)
    if not found.is_clean:
        raise Incomplete("crdtmesh, gossip or simulations have changes that are not committed; a record names a commit")
    result_file = ResultFile(state, found)
    report, _ = run_range(
        seeds,
        options,
        how,
        runner=lambda left, may_begin: run_seeds(
            left, options, jobs=how.jobs, worker_options=how.worker_options, may_begin=may_begin
        ),
        result_file=result_file,
    )
    return found, report
