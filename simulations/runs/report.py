"""Report on many runs: the sum of their results, and one hash by which two ranges of runs can be compared."""

import hashlib
from collections import Counter
from typing import Any, Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.pictures.trace_file import named_calls
from simulations.runs.fault_kinds import FAULT_KINDS
from simulations.runs.marks import MARKS
from simulations.runs.rerun import replay_command
from simulations.runs.run import RunOptions, RunResult

LOST: Final = "no_lost_update:"
"""The prefix of failures that report a lost acknowledged update."""
HOUR_NS: Final = 3600 * SECOND_NS


class Report:
    """Adds up results, which may arrive in any order.

    Attributes:
        failed: the seeds that violated a guarantee.
    """

    def __init__(self, options: RunOptions) -> None:
        self.failed: list[int] = []
        self._options = options
        self._hashes: dict[int, str] = {}
        self._virtual_ns = 0
        # Start at 0, so that the report also lists the faults that never happened.
        self._faults: Counter[str] = Counter(dict.fromkeys(FAULT_KINDS, 0))
        self._reached: Counter[str] = Counter(dict.fromkeys(MARKS, 0))
        self._outcomes: Counter[str] = Counter()
        self._reports: Counter[str] = Counter()
        self._converged_ns: list[int] = []
        self._repeated = 0
        self._lost = 0

    @property
    def seeds(self) -> int:
        """How many runs were added."""
        return len(self._hashes)

    @property
    def virtual_hours(self) -> float:
        """Virtual time of all runs together."""
        return self._virtual_ns / HOUR_NS

    @property
    def never_reached(self) -> list[str]:
        """The coverage markers (rare production branches) that no seed reached."""
        return [name for name in MARKS if not self._reached[name]]

    @property
    def never_happened(self) -> list[str]:
        """The kinds of fault that occurred in no run."""
        return [kind for kind in FAULT_KINDS if not self._faults[kind]]

    @property
    def has_coverage_gaps(self) -> bool:
        """Whether a coverage marker or a kind of fault never occurred, which weakens a result without failures."""
        return bool(self.never_reached or self.never_happened)

    def add(self, result: RunResult) -> None:
        """Adds one run."""
        self._hashes[result.seed] = result.trace_hash
        self._virtual_ns += result.virtual_ns
        self._repeated += result.is_repeated
        self._lost += len(named_calls(text for text in result.failures if text.startswith(LOST)))
        self._faults.update(result.faults)
        self._reached.update(result.reached)
        self._outcomes.update(result.outcomes)
        self._reports.update(result.reports)
        if result.failures:
            self.failed = sorted([*self.failed, result.seed])
        if result.converged_ns is not None:
            self._converged_ns.append(result.converged_ns)

    def trace_hash(self) -> str:
        """Returns one hash of all runs, which does not depend on the order in which they ended."""
        text = "\n".join(f"{seed} {self._hashes[seed]}" for seed in sorted(self._hashes))
        return hashlib.blake2b(text.encode(), digest_size=16).hexdigest()

    def as_dict(self) -> dict[str, Any]:
        """Returns the whole report for JSON output."""
        return {
            "seeds": self.seeds,
            "failures": len(self.failed),
            "failed_seeds": self.failed,
            "replay": [replay_command(seed, self._options) for seed in self.failed],
            "repeated": self._repeated,
            "virtual_hours": round(self.virtual_hours, 2),
            "acknowledged": self._outcomes["ok"],
            "refused": self._outcomes["failed"],
            "unknown": self._outcomes["unknown"],
            "lost": self._lost,
            "convergence_s": {
                "p50": self._percentile_s(0.5),
                "p99": self._percentile_s(0.99),
                "max": self._percentile_s(1.0),
            },
            "faults": dict(sorted(self._faults.items())),
            "faults_never": self.never_happened,
            "reached": dict(sorted(self._reached.items())),
            "reached_never": self.never_reached,
            "reports": dict(sorted(self._reports.items())),
            "trace_hash": self.trace_hash(),
        }

    def as_text(self) -> str:
        """Returns the report as text."""
        outcomes = self._outcomes
        faults = ", ".join(f"{kind} {count}" for kind, count in sorted(self._faults.items()))
        lines = [
            f"{self.seeds} seeds, {len(self.failed)} failed, {self.virtual_hours:.2f} virtual hours",
            f"calls: {outcomes['ok']} acknowledged, {outcomes['failed']} refused, {outcomes['unknown']} unknown",
            f"acknowledged updates that are lost: {self._lost}",
            f"convergence after the heal: p50 {self._percentile_s(0.5)} s, p99 {self._percentile_s(0.99)} s",
            f"faults: {faults}",
            f"faults that never happened: {', '.join(self.never_happened) or 'none'}",
            f"markers that no seed reached: {', '.join(self.never_reached) or 'none'}",
            f"trace hash {self.trace_hash()}, {self._repeated} seeds also run in another process",
        ]
        return "\n".join([*lines, *(f"replay: {replay_command(seed, self._options)}" for seed in self.failed)])

    def _percentile_s(self, part: float) -> float | None:
        if not self._converged_ns:
            return None
        ordered = sorted(self._converged_ns)
        return round(ordered[min(len(ordered) - 1, int(part * len(ordered)))] / SECOND_NS, 2)
