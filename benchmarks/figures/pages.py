"""Renders the results into the marked blocks of the manual and the README. The text around the blocks is not touched.

A block lies between the lines `<!-- figures: NAME -->` and `<!-- end -->`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.figures.plan import COMPILED, JOBS, PLAIN
from benchmarks.figures.results import Fields, Run

PAGES: Final = (Path("docs/measurements.md"), Path("README.md"))
ABSENT: Final = "not measured"

_BLOCK: Final = re.compile(r"^(<!-- figures: (\w+) -->\n).*?^(?=<!-- end -->$)", re.MULTILINE | re.DOTALL)


class Work(NamedTuple):
    """A comparison: its title, the case and load that identify its line, and the names of both sides."""

    title: str
    case: str
    in_flight: int
    base: str
    subject: str = "crdtmesh"


class Measure(NamedTuple):
    """A quantity that both sides of a comparison have, with its fields in a line."""

    title: str
    base_field: str
    subject_field: str
    unit: str
    is_more_better: bool = False


RATE: Final = Measure("Rate", "base_rate", "subject_rate", "/s", is_more_better=True)
LATENCY: Final = Measure("Median latency", "base_p50_ms", "p50_ms", " ms")
CPU: Final = Measure("CPU time", "base_cpu_us", "subject_cpu_us", " µs")
PAUSE: Final = Measure("Longest pause", "base_rate", "subject_rate", " ms")

COUNTERS: Final = tuple(
    Work(f"{title}, {in_flight} in flight", case, in_flight, "Redis")
    for title, case in (
        ("Direct increment", "redis_state"),
        ("Through an actor", "redis_local"),
        ("Through an actor, on a majority", "redis_majority"),
    )
    for in_flight in (64, 1)
)
QUEUES: Final = (
    Work("Jobs, one node, 64 in flight", "dramatiq_jobs", 64, "Dramatiq"),
    Work("Jobs, three nodes, 64 in flight", "arq_jobs_replicated", 64, "arq"),
    Work("Jobs, one node, 1 in flight", "arq_jobs", 1, "arq"),
    Work("Durable messages, one node, 64 in flight", "nats_messages", 64, "NATS JetStream"),
)
UPDATES: Final = (
    Work("Write with a `ttl`", "ttl", 64, "Without `ttl`", "With `ttl`"),
    Work("Update from Go", "go", 64, "Python", "Go"),
    Work("Update from TypeScript", "typescript", 64, "Python", "TypeScript"),
)
OUTAGE: Final = Work("Longest pause of a client when one of three nodes is killed", "redis_outage", 1, "Redis")
HEADLINES: Final = (
    (COUNTERS[0]._replace(title="Increments on three nodes, 64 in flight"), RATE),
    (COUNTERS[1]._replace(title="Latency of one increment"), LATENCY),
    (COUNTERS[4]._replace(title="Increments through an actor, acknowledged by a majority"), RATE),
    (QUEUES[0]._replace(title="CPU time of a job"), CPU),
    (QUEUES[2]._replace(title="Latency of one job, from submission to result"), LATENCY),
    (QUEUES[3]._replace(title="CPU time of a durable message"), CPU),
    (OUTAGE, PAUSE),
)


def write(root: Path, runs: Sequence[Run]) -> list[Path]:
    """Rewrites the blocks of the pages below `root`, and returns their paths. Does nothing if there are no runs."""
    paths = [root / page for page in PAGES] if runs else []
    for path in paths:
        path.write_text(rendered(path.read_text(encoding="utf-8"), runs), encoding="utf-8")
    return paths


def rendered(text: str, runs: Sequence[Run]) -> str:
    """Returns the text of a page with its blocks filled in."""
    blocks = {
        "setup": _setup(runs),
        "counters": _comparisons(runs, COUNTERS),
        "queues": _comparisons(runs, QUEUES),
        "updates": _comparisons(runs, UPDATES, (RATE, CPU)),
        "outage": _table(("System", "Longest pause of a client", "Acknowledged increments lost"), _outage(runs)),
        "scale": _table(("Measurement", "Result"), _singles(runs)),
        "headlines": _table(("Measurement", "Peer", "crdtmesh, compiled", "crdtmesh, plain"), _headlines(runs)),
    }
    return _BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]]}\n\n", text)


def number(value: float) -> str:
    """Formats a figure with three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if abs(rounded) >= 100 else f"{rounded:g}"


def _setup(runs: Sequence[Run]) -> str:
    """Names the commit, the machine and the peers, and every run that was made on another commit or machine."""
    (commit, machine), _ = Counter((run.commit, run.machine) for run in runs).most_common(1)[0]
    text = f"Measured at commit {commit} on {machine}."
    if versions := sorted({f"{name} {version}" for run in runs for name, version in run.versions.items()}):
        text += f" Other software: {', '.join(versions)}."
    for run in runs:
        if (run.commit, run.machine) != (commit, machine):
            where = "" if run.machine == machine else f" on {run.machine}"
            text += f" The step `{run.step}` with {run.cores} cores was measured at commit {run.commit}{where}."
    return text


def _lines(runs: Sequence[Run], case: str, cores: str = COMPILED) -> list[Fields]:
    return [line for run in runs if run.cores == cores for line in run.lines if line["case"] == case]


def _line(runs: Sequence[Run], work: Work, cores: str) -> Fields:
    return next((line for line in _lines(runs, work.case, cores) if line["concurrency"] == work.in_flight), {})


def _base(line: Fields, measure: Measure) -> str:
    value = line.get(measure.base_field)
    return ABSENT if value is None else number(value) + measure.unit


def _subject(line: Fields, measure: Measure) -> str:
    """Formats our figure with its ratio to the base of the same run. A ratio above 1 means that we are ahead."""
    base, value = line.get(measure.base_field), line.get(measure.subject_field)
    if not base or not value:
        return ABSENT if value is None else number(value) + measure.unit
    ratio = value / base if measure.is_more_better else base / value
    return f"{number(value)}{measure.unit} (×{ratio:.{2 if ratio < 10 else 0}f})"


def _comparisons(runs: Sequence[Run], works: Sequence[Work], measures: Sequence[Measure] = (RATE, LATENCY, CPU)) -> str:
    rows = []
    for work in works:
        lines = {cores: _line(runs, work, cores) for cores in (COMPILED, PLAIN)}
        rows.append([work.title, work.base, *(_base(lines[COMPILED] or lines[PLAIN], each) for each in measures), ""])
        for cores, line in lines.items():
            spread = "×{min:.2f} to ×{max:.2f}".format(**line["ratio"]) if line.get("ratio") else ""
            rows.append(["", f"{work.subject}, {cores}", *(_subject(line, each) for each in measures), spread])
    return _table(("Work", "Side", *(each.title for each in measures), "Rate in single rounds"), rows)


def _outage(runs: Sequence[Run]) -> Iterator[Sequence[str]]:
    lines = _lines(runs, OUTAGE.case)
    for name, field in (("Redis with Sentinel", "base_rate"), ("crdtmesh", "subject_rate")):
        if lines:
            pause, lost = lines
            yield name, f"{number(pause[field])} ms", f"{lost[field]:,.0f}"
        else:
            yield name, ABSENT, ABSENT


def _singles(runs: Sequence[Run]) -> Iterator[Sequence[str]]:
    """Yields the table rows of the figures that are not compared with another system."""
    for title, case, field, unit in (
        ("Median time until a write on one of three nodes is visible on the others", "three", "p50_ms", " ms"),
        ("Memory for each key", "restart_memory_bytes", "subject_rate", " bytes"),
        ("Keys that a restarting node loads", "restart", "subject_rate", "/s"),
        ("Keys that an empty node fetches from a peer, including its start", "join", "subject_rate", "/s"),
    ):
        yield title, next((number(line[field]) + unit for line in _lines(runs, case)), ABSENT)
    for title, unit in (("CPU use of an idle node", "% of a core"), ("Memory for each job on each node", "kB")):
        nodes = [line["subject_rate"] for line in _lines(runs, "waiting_jobs") if line["unit"].startswith(unit)]
        yield f"{title}, with {JOBS:,} waiting jobs", f"{number(max(nodes))} {unit}" if nodes else ABSENT


def _headlines(runs: Sequence[Run]) -> Iterator[Sequence[str]]:
    for work, measure in HEADLINES:
        compiled, plain = _line(runs, work, COMPILED), _line(runs, work, PLAIN)
        peer = f"{work.base}: {_base(compiled or plain, measure)}"
        yield work.title, peer, _subject(compiled, measure), _subject(plain, measure)


def _table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (heads, *rows)]
    return "\n".join([lines[0], "|---" * len(heads) + "|", *lines[1:]])
