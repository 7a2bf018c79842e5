"""Renders the results into the marked blocks of the manual and the README. The text around the blocks is not touched.

A block lies between the lines `<!-- figures: NAME -->` and `<!-- end -->`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks import actor_calls, everyday, shared_state
from benchmarks.beside_pekko.rounds import Round
from benchmarks.beside_pekko.settings import OURS
from benchmarks.figures import pekko_table
from benchmarks.figures.numbers import number, rounded
from benchmarks.figures.plan import COMPILED, PLAIN
from benchmarks.figures.reading_tables import READING_TABLES
from benchmarks.figures.results import Fields, Run
from benchmarks.harness import FIXED_RATE

PAGES: Final = (Path("docs/measurements.md"), Path("README.md"))
ABSENT: Final = "not measured"
_COMPILED_NOTE: Final = "This table has compiled cores."

_BLOCK: Final = re.compile(r"^(<!-- figures: (\w+) -->\n).*?^(?=<!-- end -->$)", re.MULTILINE | re.DOTALL)


class Measure(NamedTuple):
    """A quantity that both sides of a comparison have, with its fields in a line."""

    title: str
    base_field: str
    subject_field: str
    unit: str
    is_more_better: bool = False


RATE: Final = Measure("Operations per second", "base_rate", "subject_rate", "/s", is_more_better=True)
CPU: Final = Measure("CPU time, µs", "base_cpu_us", "subject_cpu_us", " µs")
LATENCY: Final = Measure("Median latency, ms", "base_p50_ms", "p50_ms", " ms")
FIXED_RATE_P99: Final = Measure(f"p99 at {FIXED_RATE}/s, ms", "base_fixed_rate_p99_ms", "fixed_rate_p99_ms", " ms")
LONGEST: Final = Measure("Longest wait, ms", "base_max_ms", "max_ms", " ms")
PAUSE: Final = Measure("Pause, s", "base_rate", "subject_rate", " s")


class Table(NamedTuple):
    """The columns of a table, and the title of each of its cases."""

    measures: tuple[Measure, ...]
    titles: dict[str, str]


TABLES: Final = {
    "shared_actors": Table(
        (RATE, CPU, LATENCY),
        {
            "shared_map_calls": "Price changes, 64 in flight",
            "shared_counter_calls": "Increments, 64 in flight",
            "single_shared_map_call": "Price changes, one in flight on one core",
        },
    ),
    "own_node": Table(
        (LATENCY, CPU),
        {"own_node_synced_call": "Both sync before the reply", "own_node_unsynced_call": "Neither syncs before it"},
    ),
    "actors": Table(
        (RATE, CPU, FIXED_RATE_P99), {"actor_increments": "Single-writer increments", "actor_echoes": "Echoes"}
    ),
    "actor_latency": Table(
        (LATENCY, CPU), {"single_actor_increment": "Single-writer increment", "single_actor_echo": "Echo"}
    ),
    "throughput": Table(
        (RATE, CPU, FIXED_RATE_P99),
        {
            "increments": "Increments",
            "batch_increments": "Increments in batches of 64",
            "reads": "Reads",
            "majority_increments": "Increments on a majority",
            "compare_and_set": "Compare-and-set",
        },
    ),
    "latency": Table((LATENCY, CPU), {"single_increment": "Increment", "blocking_read": "Read, blocking client"}),
    "locks": Table((RATE, LONGEST), {"locks": "Acquire and release"}),
    "queues": Table((RATE, CPU, FIXED_RATE_P99), {"dramatiq_jobs": "Jobs", "nats_messages": "Durable messages"}),
    "everyday": Table(
        (RATE, CPU),
        {
            "named_calls": "Calls of one single-writer actor, each with an operation id",
            "named_shared_calls": "The same for an actor with CRDT state",
            "durable_calls": "Durable calls of one single-writer actor",
            "cluster_jobs": "Jobs",
            "row_insertions": "Insertions of rows",
            "row_edits": "Edits of one field",
            "queries": "Queries for the top 20 of 200 matches in 20,000 rows, one in flight",
        },
    ),
    "queries": Table((RATE, CPU, LATENCY), {everyday.SQL_QUERIES: "The same query"}),
    "failover": Table(
        (PAUSE,),
        {
            "writer_crash": "Single-writer actors, after a crash",
            "writer_silence": "Single-writer actors, after a process freezes",
            "writer_partition": "Single-writer actors, after a partition",
            "job_crash": "A running job, until it restarts after a crash",
            "client_silence": "A client, after its own node freezes",
        },
    ),
}
# The README's rows: first those of the comparison with Pekko, and then cases of the steps.
_PEKKO_SUMMARY: Final = (
    ("Merging 10,000 counters after a partition", pekko_table.MERGE, " s"),
    ("Durable increments, 64 in flight", pekko_table.DURABLE_RATE, "/s"),
)
_SUMMARY: Final = (
    ("Failover of single-writer actors after a partition", "writer_partition", PAUSE),
    ("Queries for 20 of 20,000 rows, one in flight", everyday.SQL_QUERIES, RATE),
    ("Jobs on one node, 64 in flight", "dramatiq_jobs", RATE),
)

_LEVEL_FACTOR_MAX: Final = 1.1
"""Figures that differ by at most this factor are called level, because runs of the same code differ by more."""

_PEER_NAMES: Final = {
    "dramatiq": "Dramatiq",
    "nats": "NATS JetStream",
    "ray": "Ray, which stores nothing",
    actor_calls.SYNCED_RAY: "Ray with one `fdatasync`",
    "restate": "Restate",
    "plain_call": "a plain call",
    "plain_shared_call": "a plain call",
    "stateless_call": "a stateless call",
    "register_write": "a write of a register",
    "row_read": "a read of one row",
    None: "none",
}


def write(root: Path, runs: Sequence[Run], rounds: Sequence[Round]) -> list[Path]:
    """Rewrites the blocks of the pages below `root`, and returns their paths. Does nothing if there are no runs."""
    paths = [root / page for page in PAGES] if runs else []
    for path in paths:
        path.write_text(rendered(path.read_text(), runs, rounds))
    return paths


def rendered(text: str, runs: Sequence[Run], rounds: Sequence[Round] = ()) -> str:
    """Returns the text of a page with its blocks filled in. `rounds` are those of the comparison with Pekko."""
    summary = [*_pekko_summary(rounds), *(_headline(runs, *row) for row in _SUMMARY)]
    blocks = {
        "setup": _setup(runs),
        **{name: _comparisons(runs, table) for name, table in TABLES.items()},
        "scale": _of_one_kind(runs, ("scale", "memory"), ("Measurement", "Result"), _singles),
        "large_states": _of_one_kind(
            runs,
            ("large_states",),
            ("State", "Calls per second, 64 in flight", "Median latency, ms, one in flight"),
            _large_states,
        ),
        "summary": _table(("Measurement", "crdtmesh", "Peer", "crdtmesh is"), summary),
        "pekko": f"{_table(pekko_table.heads(rounds), pekko_table.lines(rounds))}\n\n{pekko_table.notes(rounds)}",
        **{
            name: _of_one_kind(runs, table.steps(), table.heads(), table.lines)
            for name, table in READING_TABLES.items()
        },
    }
    return _BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]]}\n\n", text)


def _setup(runs: Sequence[Run]) -> str:
    """Names the commit, the machine and the peers, and every run that was made on another commit or machine."""
    (commit, machine), _ = Counter((run.commit, run.machine) for run in runs).most_common(1)[0]
    text = f"Measured at commit {commit} on {machine}."
    if versions := sorted({f"{name} {version}" for run in runs for name, version in run.versions.items()}):
        text += f" Other software: {', '.join(versions)}."
    others: dict[str, list[str]] = {}
    for run in runs:
        if (run.commit, run.machine) != (commit, machine):
            origin = run.commit if run.machine == machine else f"{run.commit} on {run.machine}"
            others.setdefault(origin, []).append(f"`{run.step}`")
    for origin, steps in others.items():
        text += f" Measured at commit {origin} instead: {', '.join(dict.fromkeys(steps))}."
    return text


def _lines(runs: Iterable[Run], case: str) -> list[Fields]:
    return [line for run in runs for line in run.lines if line["case"] == case]


def _with_cores(runs: Iterable[Run], cores: str) -> list[Run]:
    return [run for run in runs if run.cores == cores]


def _of_one_kind(
    runs: Sequence[Run],
    steps: Collection[str],
    heads: Sequence[str],
    rows: Callable[[Sequence[Run]], Iterable[Sequence[str]]],
) -> str:
    """Renders a table whose rows cannot name their cores. If its steps ran only with compiled ones, it says so."""
    own = [run for run in runs if run.step in steps]
    if own and not _with_cores(own, PLAIN):
        return f"{_table(heads, rows(own))}\n\n{_COMPILED_NOTE}"
    return _table(heads, rows(_with_cores(own, PLAIN)))


def _peer(line: Fields) -> str:
    return _PEER_NAMES.get(line["base"], str(line["base"]))


def _advantage(line: Fields, measure: Measure) -> float:
    """Returns the ratio of the two figures as they are printed. Above 1 means that crdtmesh is ahead."""
    ours, theirs = rounded(line[measure.subject_field]), rounded(line[measure.base_field])
    return ours / theirs if measure.is_more_better else theirs / ours


def _ratio(line: Fields, measure: Measure) -> str:
    ratio = _advantage(line, measure)
    return f"×{ratio:.{2 if ratio < 10 else 1}f}"


def _cell(line: Fields, measure: Measure) -> str:
    """Formats both figures and their ratio. The cell is empty if the measure does not apply to the peer."""
    ours, theirs = line.get(measure.subject_field), line.get(measure.base_field)
    if ours and theirs:
        return f"{number(ours)} vs {number(theirs)} ({_ratio(line, measure)})"
    return number(ours) if ours and line["base"] is None else ""


def _comparisons(runs: Sequence[Run], table: Table) -> str:
    """Renders a table of comparisons. Compiled cores are named in their rows, or once if the table has no others."""
    has_plain = any(_lines(_with_cores(runs, PLAIN), case) for case in table.titles)
    rows = []
    for case, title in table.titles.items():
        if not _lines(runs, case):
            rows.append([title, "", *[ABSENT] * len(table.measures)])
        for cores in (PLAIN, COMPILED):
            label = f"{title}, compiled cores" if cores == COMPILED and has_plain else title
            for position, line in enumerate(_lines(_with_cores(runs, cores), case)):
                rows.append(["" if position else label, _peer(line), *(_cell(line, each) for each in table.measures)])
    text = _table(("Work", "Peer", *(each.title for each in table.measures)), rows)
    return text if has_plain or not any(_lines(runs, case) for case in table.titles) else f"{text}\n\n{_COMPILED_NOTE}"


def _singles(runs: Sequence[Run]) -> Iterator[Sequence[str]]:
    """Yields the table rows of the figures that are not compared with another system."""
    for title, case, field, unit in (
        ("Keys that a restarting node loads", "restart", "subject_rate", "/s"),
        ("Keys that an empty node fetches from a peer, including its start", "join", "subject_rate", "/s"),
    ):
        yield title, next((number(line[field]) + unit for line in _lines(runs, case)), ABSENT)
    yield "Resident memory of a node that has written registers of 22 bytes", _memory(runs)


def _large_states(runs: Sequence[Run]) -> Iterator[Sequence[str]]:
    """Yields the rows that compare a large state with a small one. Each ratio is the first figure by the second."""
    for case, title in shared_state.TITLES.items():
        lines = {line["concurrency"]: line for line in _lines(runs, case)}
        columns = ((shared_state.IN_FLIGHT, RATE), (1, LATENCY._replace(is_more_better=True)))
        yield title, *(_cell(lines[in_flight], measure) if lines else ABSENT for in_flight, measure in columns)


def _pekko_summary(rounds: Sequence[Round]) -> Iterator[Sequence[str]]:
    """Yields the README's rows of replication, for which both systems have a result."""
    for title, figure, unit in _PEKKO_SUMMARY:
        ours, theirs = pekko_table.median(rounds, figure, OURS), pekko_table.best_of_pekko(rounds, figure)
        if ours and theirs:
            verdict = _verdict(pekko_table.advantage(figure, ours, theirs))
            cells = [_with_range(each.value, each.range, unit) for each in (ours, theirs)]
            yield title, cells[0], f"Pekko: {cells[1]}", verdict


def _headline(runs: Sequence[Run], title: str, case: str, measure: Measure) -> Sequence[str]:
    """Returns the README's row of a case, with plain cores."""
    for line in _lines(_with_cores(runs, PLAIN), case):
        ours = _with_range(line["subject_rate"], line["subject_range"], measure.unit)
        theirs = _with_range(line["base_rate"], line["base_range"], measure.unit)
        return title, ours, f"{_peer(line)}: {theirs}", _verdict(_advantage(line, measure))
    return title, ABSENT, "", ""


def _with_range(median: float, extremes: Sequence[float], unit: str) -> str:
    return f"{number(median)}{unit} ({' to '.join(map(number, extremes))})"


def _verdict(advantage: float) -> str:
    """Says who is ahead, and by how much."""
    factor = max(advantage, 1 / advantage)
    if round(factor, 2) <= _LEVEL_FACTOR_MAX:
        return "level"
    return f"{'ahead' if advantage > 1 else 'behind'} by a factor of {factor:.1f}"


def _memory(runs: Sequence[Run]) -> str:
    lines = _lines([run for run in runs if run.step == "memory"], "node_memory_bytes")
    return " and ".join(f"{number(line['subject_rate'] / 1e6)} MB with {line['subject']}" for line in lines) or ABSENT


def _table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (heads, *rows)]
    return "\n".join([lines[0], "|---" * len(heads) + "|", *lines[1:]])
