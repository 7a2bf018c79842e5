"""The cumulative record of all fresh seeds that ran for a release, and its summaries.

A range stays in the record whether it passed, failed or was abandoned. A bound on the failure rate is claimed only for
the first range of each plan size whose length was fixed in advance. Stopping at a convenient time, or drawing ranges
until one passes, would make any code look good.
"""

import json
import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Final

from crdtmesh.common.terminal_text import counted
from simulations.runs.fault_kinds import FAULTS
from simulations.runs.marks import MARKS
from simulations.runs.report import Report
from simulations.runs.results import Origin

RECORD: Final = Path("tests", "simulation", "record.json")
CONFIDENCE: Final = 0.95
APPLICATIONS: Final = "applications"
"""The `size` of a range of generated applications (`tests/applications`). Their seeds are not the simulator's."""


@dataclass(frozen=True, kw_only=True)
class RecordedRange:
    """One range of fresh seeds on one version of the code.

    Attributes:
        first_seed: None if the seeds were not consecutive. `note` then describes them.
        seeds: how many have run.
        planned: the length that was fixed in advance; 0 if none was.
        failures: for each seed that failed, how it was fixed; empty while it is open.
        of_checker: the failed seeds whose fault was in a checker or the simulator, and not in the product.
        symptoms: for open failures, what goes wrong.
        is_compiled: compiled cores ran, whose calls of each other bypass most markers.
    """

    commit: str = ""
    sources: str = ""
    size: str
    actors: bool = True
    first_seed: int | None = None
    note: str = ""
    seeds: int
    planned: int = 0
    failures: dict[str, str] = field(default_factory=dict)
    of_checker: list[str] = field(default_factory=list)
    symptoms: dict[str, str] = field(default_factory=dict)
    is_compiled: bool = False
    virtual_hours: float = 0.0
    acknowledged: int = 0
    lost: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    reached: dict[str, int] = field(default_factory=dict)

    @property
    def span(self) -> range:
        """The seeds that have run, if they were consecutive."""
        return range(0) if self.first_seed is None else range(self.first_seed, self.first_seed + self.seeds)

    @property
    def is_of_applications(self) -> bool:
        """Whether the seeds drew applications, instead of plans for the simulator."""
        return self.size == APPLICATIONS

    def is_resumed_by(self, first_seed: int, found: Origin) -> bool:
        """Whether a run from this seed continues this range, because it has the same code and plans."""
        has_same_plans = self.size == found.options.size and self.actors == found.options.actors
        return self.first_seed == first_seed and self.sources == found.sources and has_same_plans


Record = Sequence[RecordedRange]


def read_record(root: Path) -> list[RecordedRange]:
    """Returns the ranges in the order in which they began."""
    return [RecordedRange(**each) for each in json.loads((root / RECORD).read_text())]


def write_record(root: Path, record: Record) -> None:
    """Writes the record as JSON."""
    (root / RECORD).write_text(json.dumps([asdict(each) for each in record], indent=1) + "\n")


def require_fresh(record: Record, seeds: range, found: Origin, *, of_applications: bool = False) -> None:
    """Raises `ValueError` if one of these seeds has run in another range of its kind."""
    for each in record:
        common = range(max(seeds.start, each.span.start), min(seeds.stop, each.span.stop))
        if common and each.is_of_applications == of_applications and not each.is_resumed_by(seeds.start, found):
            raise ValueError(f"seeds {common[0]}:{common[-1]} are in the record already; replay them without recording")


def with_range(record: Record, first_seed: int, found: Origin, report: Report, *, planned: int) -> list[RecordedRange]:
    """Returns the record with a new or resumed range. Resuming cannot change its planned length or shorten it."""
    totals = report.as_dict()
    new = RecordedRange(
        commit=found.commit if found.is_clean else "",
        sources=found.sources,
        size=found.options.size,
        actors=found.options.actors,
        first_seed=first_seed,
        seeds=report.seeds,
        planned=planned,
        failures=dict.fromkeys(map(str, report.failed), ""),
        is_compiled=found.is_compiled,
        **{name: totals[name] for name in ("virtual_hours", "acknowledged", "lost", "faults", "reached")},
    )
    old = next((each for each in record if each.is_resumed_by(first_seed, found)), None)
    if old is None:
        return [*record, new] if new.seeds else list(record)
    resumed = replace(
        new, planned=old.planned, failures=new.failures | old.failures, of_checker=old.of_checker, symptoms=old.symptoms
    )
    return [resumed if each is old and new.seeds > old.seeds else each for each in record]


def first_attempts(record: Record) -> list[RecordedRange]:
    """Returns the first planned range of each plan size, if it ran to its planned end."""
    first: dict[str, RecordedRange] = {}
    for each in record:
        if each.planned:
            first.setdefault(each.size, each)
    return [each for each in first.values() if each.seeds == each.planned]


def rate_bound(seeds: int, failures: int) -> float:
    """Returns the one-sided Clopper-Pearson bound on the failure rate. Without failures it is about 3 / seeds."""
    log_ways = [math.log(math.comb(seeds, count)) for count in range(failures + 1)]
    low, high = 0.0, 1.0
    while high - low > 1e-9:
        rate = (low + high) / 2
        logs = (ways + n * math.log(rate) + (seeds - n) * math.log1p(-rate) for n, ways in enumerate(log_ways))
        if sum(map(math.exp, logs)) > 1 - CONFIDENCE:
            low = rate
        else:
            high = rate
    return high


def as_sentence(record: Record) -> str:
    """Returns a summary of all ranges: what ran, how many runs failed and why, and each open failure."""
    runs, applications = (sum(each.seeds for each in ranges) for ranges in _by_kind(record))
    of_product, of_checker = _failure_counts(record)
    found = f"{counted(of_product, 'failure') if of_product else 'no failure'} of the product"
    if of_checker:
        found += f" and {of_checker:,} of a checker"
    if symptoms := _open_failures(record):
        found += f". Still open: {'; '.join(symptoms)}"
    elif of_product or of_checker:
        found += ". None is open"
    return f"For this release, {runs:,} simulated runs and {applications:,} generated applications found {found}."


def _failure_counts(record: Record) -> tuple[int, int]:
    """Returns the numbers of the product's failures, which include all that are not diagnosed, and of the checkers'."""
    of_checker = sum(len(each.of_checker) for each in record)
    return sum(len(each.failures) for each in record) - of_checker, of_checker


def _open_failures(record: Record) -> list[str]:
    return [
        f"{each.symptoms.get(seed, 'a failure that is not diagnosed')} (seed {seed})"
        for each in record
        for seed, fix in each.failures.items()
        if not fix
    ]


def _by_kind(record: Record) -> tuple[Record, Record]:
    """Returns the ranges of the simulator, and those of generated applications."""
    return [each for each in record if not each.is_of_applications], [
        each for each in record if each.is_of_applications
    ]


def as_markdown(record: Record) -> str:
    """Returns the totals of all ranges, and the bounds on the rate of failing runs."""
    bounds = [
        f"- The planned range {_kind(each)}, seeds {_seeds(each)} at commit `{each.commit[:8]}`, had "
        f"{len(each.failures)} failing. That bounds the rate of failing runs at its commit by "
        f"{100 * rate_bound(each.seeds, len(each.failures)):.2g} %, with {100 * CONFIDENCE:g} % confidence."
        for each in first_attempts(record)
    ]
    of_product, of_checker = _failure_counts(record)
    runs, applications = _by_kind(record)
    totals = {
        "runs of the simulator": f"{sum(each.seeds for each in runs):,}",
        "generated applications": f"{sum(each.seeds for each in applications):,}",
        "failed by a fault of the product": f"{of_product:,}",
        "failed by a fault of a checker": f"{of_checker:,}",
        "open failures": "; ".join(_open_failures(record)) or "none",
        **_totals([each for each in record if each.faults]),
    }
    parts = [
        *(f"{bound}\n" for bound in bounds),
        "| All ranges | |\n|---|---|",
        *(f"| {name} | {value} |" for name, value in totals.items()),
    ]
    return "\n".join(parts) + "\n"


def _kind(each: RecordedRange) -> str:
    return "of generated applications" if each.is_of_applications else f"with {each.size} plans"


def _seeds(each: RecordedRange) -> str:
    return f"{each.span[0]} to {each.span[-1]}" if each.span else each.note


def _totals(record: Record) -> dict[str, str]:
    faults: Counter[str] = Counter()
    reached: Counter[str] = Counter()
    for each in record:
        faults.update(each.faults)
        reached.update(each.reached)
    plain = sum(each.seeds for each in record if not each.is_compiled)
    absent = [description for kind, description in FAULTS.items() if not faults[kind]]
    totals = {
        "virtual time": f"{sum(each.virtual_hours for each in record):,.1f} hours",
        "calls acknowledged": f"{sum(each.acknowledged for each in record):,}",
        "of these, lost although their disks survived": f"{sum(each.lost for each in record):,}",
        "faults": f"{faults.total():,}",
        "faults and conditions that no run drew": "; ".join(absent) or "none",
    }
    if not plain:  # compiled cores bypass most markers
        return totals
    return totals | {
        "seeds on plain cores, which alone count every marker": f"{plain:,}",
        "markers that no seed reached": ", ".join(name for name in MARKS if not reached[name]) or "none",
    }
