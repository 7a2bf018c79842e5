"""Measures: samples, ratios of alternated pairs, and the JSON line of a comparison.

Nothing here starts a process. A *sample* is one run of one side, and a *round* is one run of every side.
The peers that run on an older Python import this module too, so it imports nothing of crdtmesh.
"""

from __future__ import annotations

import dataclasses
import json
import math
import os
import platform
import statistics
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

HEADLINE_ROUNDS: Final = 7
"""The rounds of a figure in the README. Pekko's merge varies sixfold, so a median of three would be chance."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One run of one side.

    Attributes:
        rate: operations per second or, for a case named `..._bytes`, bytes per operation.
        server_cpu: CPU use of the servers and their children, in percent of one core. None without a server.
        cpu_us: CPU time per operation in microseconds, over all processes including the client. Unlike the rate, it
            stays meaningful on a loaded machine. None without a server.
        p50_ms, p99_ms, max_ms: latency percentiles, or None if operations are not timed individually.
    """

    rate: float
    server_cpu: float | None = None
    cpu_us: float | None = None
    p50_ms: float | None = None
    p99_ms: float | None = None
    max_ms: float | None = None

    def __post_init__(self) -> None:
        """Rejects a rate from which no ratio can be computed."""
        if not (math.isfinite(self.rate) and self.rate > 0):
            raise ValueError(f"rate > 0 expected, got {self.rate}")

    def to_json(self) -> str:
        """Returns the JSON line with which a client process reports to the harness."""
        return json.dumps(dataclasses.asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Sample:
        """Reads what `to_json` wrote."""
        return cls(**json.loads(text))


@dataclass(frozen=True, slots=True)
class Ratio:
    """The ratio of subject to baseline, computed per round.

    The two sides of a round run back to back, so a temporary slowdown affects both. The median ratio is therefore
    stable even if the rates are not.
    """

    median: float
    min: float
    max: float

    @classmethod
    def of(cls, base: Sequence[Sample], subject: Sequence[Sample]) -> Ratio:
        """The ratio of samples paired by round.

        Raises:
            ValueError: the sides have different numbers of rounds, or none.
        """
        if not base or len(base) != len(subject):
            raise ValueError(f"as many base as subject samples expected, got {len(base)} and {len(subject)}")
        ratios = [ours.rate / theirs.rate for theirs, ours in zip(base, subject, strict=True)]
        return cls(statistics.median(ratios), min(ratios), max(ratios))


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """One line of results. Fields that do not apply to a case are null.

    Attributes:
        bench: the benchmark's name.
        case: the case's name.
        base: the baseline's name, or None if there is no baseline.
        subject: the name of what is measured.
        concurrency: the number of operations in flight.
        ratio: the subject divided by the baseline.
        base_rate, subject_rate: the median rates; see `Sample.rate`.
        server_cpu, p50_ms, p99_ms: the subject's medians over the rounds; see `Sample`.
        python: the interpreter's version.
        cores: the machine's number of CPUs.
        base_cpu_us, subject_cpu_us: the median CPU times; see `Sample.cpu_us`.
        base_p50_ms: the baseline's median latency.
        base_max_ms, max_ms: both sides' medians over the rounds; see `Sample`.
        base_fixed_rate_p99_ms, fixed_rate_p99_ms: both sides' 99th percentiles of the latency at `harness.FIXED_RATE`.
        base_range, subject_range: the lowest and the highest rate of the rounds.
        unit: the unit of the rates. None means bytes for a case named `..._bytes`, and otherwise operations per second.
    """

    bench: str
    case: str
    base: str | None
    subject: str
    concurrency: int
    ratio: Ratio | None
    base_rate: float | None
    subject_rate: float | None
    server_cpu: float | None
    p50_ms: float | None
    p99_ms: float | None
    python: str = field(default_factory=platform.python_version)
    cores: int = field(default_factory=lambda: os.cpu_count() or 1)
    base_cpu_us: float | None = None
    subject_cpu_us: float | None = None
    base_p50_ms: float | None = None
    base_max_ms: float | None = None
    max_ms: float | None = None
    base_fixed_rate_p99_ms: float | None = None
    fixed_rate_p99_ms: float | None = None
    base_range: tuple[float, float] | None = None
    subject_range: tuple[float, float] | None = None
    unit: str | None = None

    def to_json(self, *, is_compiled: bool) -> str:
        """The line as JSON, with four significant digits, and with whether the subject had compiled cores."""
        return json.dumps(_rounded(dataclasses.asdict(self)) | {"compiled": is_compiled})

    def to_text(self) -> str:
        """Formats the line for people."""
        parts = [f"{self.bench:15} {self.case:26} {self.concurrency:4} in flight"]
        if self.ratio is not None:
            parts.append(f"x{self.ratio.median:.3g} [{self.ratio.min:.3g}, {self.ratio.max:.3g}] of {self.base}")
        if self.subject_rate is not None:
            unit = self.unit or ("bytes" if self.case.endswith("_bytes") else "/s")
            parts.append(f"{self.subject_rate:,.4g} {unit}")
        if self.unit and self.base is None and self.subject != self.case:
            parts.append(self.subject)
        if self.p50_ms is not None and self.p99_ms is not None:
            parts.append(f"p50 {self.p50_ms:.3g} ms, p99 {self.p99_ms:.3g} ms")
        if self.fixed_rate_p99_ms is not None and self.base_fixed_rate_p99_ms is not None:
            ours, theirs = self.fixed_rate_p99_ms, self.base_fixed_rate_p99_ms
            parts.append(f"p99 at a fixed rate {ours:.3g} ms, {theirs:.3g} ms of the base")
        if self.server_cpu is not None:
            parts.append(f"server CPU {self.server_cpu:.0f} %")
        if self.base_cpu_us and self.subject_cpu_us:
            ratio = self.base_cpu_us / self.subject_cpu_us
            parts.append(f"CPU {self.subject_cpu_us:.3g} us, {self.base_cpu_us:.3g} us of the base: x{ratio:.3g}")
        elif self.subject_cpu_us:
            parts.append(f"CPU {self.subject_cpu_us:.3g} us")
        return "  ".join(parts)


def compare(
    *,
    bench: str,
    case: str,
    concurrency: int,
    base: tuple[str, Sequence[Sample]],
    subject: tuple[str, Sequence[Sample]],
) -> Line:
    """Returns the line that compares a baseline with the subject. Each is a name and its samples in round order.

    Raises:
        ValueError: the sides have different numbers of rounds, or none.
    """
    ours = subject[1]
    return Line(
        bench=bench,
        case=case,
        base=base[0],
        subject=subject[0],
        concurrency=concurrency,
        ratio=Ratio.of(base[1], ours),
        base_rate=median_of([sample.rate for sample in base[1]]),
        subject_rate=median_of([sample.rate for sample in ours]),
        base_range=range_of(base[1]),
        subject_range=range_of(ours),
        base_cpu_us=median_of([sample.cpu_us for sample in base[1]]),
        subject_cpu_us=median_of([sample.cpu_us for sample in ours]),
        base_p50_ms=median_of([sample.p50_ms for sample in base[1]]),
        base_max_ms=median_of([sample.max_ms for sample in base[1]]),
        max_ms=median_of([sample.max_ms for sample in ours]),
        server_cpu=median_of([sample.server_cpu for sample in ours]),
        p50_ms=median_of([sample.p50_ms for sample in ours]),
        p99_ms=median_of([sample.p99_ms for sample in ours]),
    )


def median_of(values: Sequence[float | None]) -> float | None:
    """Returns the median of the values that are not None, or None if there are none."""
    present = [value for value in values if value is not None]
    return statistics.median(present) if present else None


def range_of(samples: Sequence[Sample]) -> tuple[float, float] | None:
    """Returns the lowest and the highest rate, or None if there are no samples."""
    rates = [sample.rate for sample in samples]
    return (min(rates), max(rates)) if rates else None


def percentile(ordered: Sequence[float], share: float) -> float:
    """The value below which `share` (0 to 1) of an ascending, non-empty sequence lies."""
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def _rounded(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _rounded(item) for key, item in value.items()}
    if isinstance(value, tuple):
        return [*map(_rounded, value)]
    return float(f"{value:.4g}") if isinstance(value, float) else value
