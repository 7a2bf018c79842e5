"""The harness runs the sides of a benchmark alternately, with the same CPU affinity.

A round runs every side once (A B, or A B C with two baselines). The sides of a ratio therefore run seconds apart, which
matters on a machine whose speed varies by a quarter. The first round is an uncounted warm-up. Nothing is subtracted or
kept between runs. Progress goes to standard error, and results are returned as values.
"""

from __future__ import annotations

import itertools
import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from benchmarks.load import ACTORS, Job
from benchmarks.measures import Line, Sample, compare
from benchmarks.processes import Children, Server, place

PAIRS_MIN: Final = 5
"""Fewer pairs than this are a check that a benchmark runs, not a result."""

FIXED_RATE: Final = 200
"""Operations per second at which the latencies of several systems are compared. The slowest can do twice as many."""

FIXED_RATE_S: Final = 15.0
"""Long enough to include periodic work, such as a checkpoint. Samples below a second shorten it in proportion."""

_WARMUP_ROUND_S: Final = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The command-line options.

    Attributes:
        pairs: the number of counted rounds: at least 1, and at least PAIRS_MIN for a result that may be quoted.
        seconds: the length of one sample.
        cases: the names of the cases to run, or empty for all.
        keys: the number of keys in the benchmark `scale`, and of readings in `streams`.
        jobs: the number of waiting jobs in the benchmark `growth`.
        instances: the number of instances in the benchmark `bursts`.
        nodes: the number of nodes in the benchmark `large_mesh`. Five of them vote.
        minutes: the length of the steady run of `growth`.
        scratch_parent: where data directories are created. It must be on the disk whose syncs are to be measured.
    """

    pairs: int = PAIRS_MIN
    seconds: float = 2.0
    cases: frozenset[str] = field(default_factory=frozenset)
    keys: int = 1_000_000
    jobs: int = 100_000
    instances: int = 10_000
    nodes: int = 30
    minutes: float = 5.0
    scratch_parent: Path = Path("/var/tmp")

    def __post_init__(self) -> None:
        """Rejects options that would produce no sample."""
        if self.pairs < 1:
            raise ValueError(f"--pairs of at least 1 expected, got {self.pairs}")
        if not 1_000 <= self.keys <= 10_000_000:
            raise ValueError(f"--keys of 1,000 to 10,000,000 expected, got {self.keys}")
        if not 100 <= self.jobs <= 100_000:
            raise ValueError(f"--jobs of 100 to 100,000 expected, got {self.jobs}")
        if not 100 <= self.instances <= 100_000:
            raise ValueError(f"--instances of 100 to 100,000 expected, got {self.instances}")
        if not 6 <= self.nodes <= 257:
            raise ValueError(f"--nodes of 6 to 257 expected, got {self.nodes}")
        if not 0 < self.minutes <= 10_000:
            raise ValueError(f"--minutes above 0 and up to 10,000 expected, got {self.minutes}")
        if not 0 < self.seconds <= 600:
            raise ValueError(f"--seconds above 0 and up to 600 expected, got {self.seconds}")

    def wants(self, case: str) -> bool:
        """Whether `case` was asked for."""
        return not self.cases or case in self.cases


Measure = Callable[[], Sample]


def alternate(sides: Mapping[str, Measure], *, pairs: int, label: str) -> dict[str, list[Sample]]:
    """Runs a warm-up round and `pairs` counted rounds, and returns each side's samples in order."""
    samples: dict[str, list[Sample]] = {name: [] for name in sides}
    for number in range(pairs + 1):
        for name, measure in sides.items():
            sample = measure()
            if number:
                samples[name].append(sample)
            progress(f"{label}: {f'round {number}/{pairs}' if number else 'warm-up'}: {name} {sample.rate:,.4g}")
    return samples


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """One side of a comparison: a client's command, and the servers that it calls.

    Attributes:
        command: module and arguments for `python -m`; the job is appended.
        python: the client's interpreter.
        servers: the processes of this side.
        address: the address that the client calls; None for the first server's.
        case: selects the client's work; see `Job.case`.
        concurrency: the number of operations in flight on this side; None to use the comparison's number.
        with_fixed_rate: whether the side runs once more after the rounds, at FIXED_RATE.
        distant: those of `servers` that stand for other machines. They run on the CPUs that the others do not use.
    """

    command: Sequence[str]
    python: str = sys.executable
    servers: Sequence[Server] = ()
    address: str | None = None
    case: str = ""
    concurrency: int | None = None
    with_fixed_rate: bool = False
    distant: Sequence[Server] = ()


def compare_sides(
    children: Children,
    options: Options,
    *,
    bench: str,
    case: str,
    bases: Mapping[str, Side],
    subject: tuple[str, Side],
    concurrency: int = 1,
    actors: int = ACTORS,
) -> Iterator[Line]:
    """Alternates the subject and all baselines with the same CPU affinity, and yields one line per baseline."""
    cpus = cpus_for(concurrency)
    sides = {**bases, subject[0]: subject[1]}
    other_cpus = sorted(os.sched_getaffinity(0).difference(cpus)) or cpus
    for side in sides.values():
        place([server.pid for server in side.servers], cpus)
        place([server.pid for server in side.distant], other_cpus)

    def job_of(side: Side) -> Job:
        address = side.address or (side.servers[0].address if side.servers else "")
        return Job(
            address=address,
            concurrency=side.concurrency or concurrency,
            seconds=options.seconds,
            actors=actors,
            case=side.case,
            server_pids=tuple(server.pid for server in side.servers),
            cpus=cpus,
        )

    def fixed_rate_p99_ms(side: Side) -> float | None:
        job = replace(job_of(side), rate=FIXED_RATE, seconds=FIXED_RATE_S * min(1, options.seconds))
        return children.client(side.command, job, side.python).p99_ms

    def measure(side: Side) -> Measure:
        job = job_of(side)
        warm_up = replace(job, seconds=min(job.seconds, _WARMUP_ROUND_S))
        jobs = itertools.chain([warm_up], itertools.repeat(job))
        return lambda: children.client(side.command, next(jobs), side.python)

    label = f"{bench} {case} {concurrency} in flight"
    samples = alternate({name: measure(side) for name, side in sides.items()}, pairs=options.pairs, label=label)
    p99_ms = {name: fixed_rate_p99_ms(side) for name, side in sides.items() if side.with_fixed_rate}
    for name in bases:
        line = compare(
            bench=bench,
            case=case,
            concurrency=concurrency,
            base=(name, samples[name]),
            subject=(subject[0], samples[subject[0]]),
        )
        yield replace(line, base_fixed_rate_p99_ms=p99_ms.get(name), fixed_rate_p99_ms=p99_ms.get(subject[0]))


def cpus_for(concurrency: int) -> tuple[int, ...]:
    """Returns the CPUs to which all processes of all sides are pinned.

    With one call in flight, the measurement is mostly wake-up latency. That is 130 to 170 µs across cores and 8 µs on
    the same core, and the scheduler picks either. So all sides use a single core in that case.
    """
    available = sorted(os.sched_getaffinity(0))
    return tuple(available[:1] if concurrency == 1 else available)


def progress(text: str) -> None:
    """Prints a progress line to standard error."""
    print(text, file=sys.stderr, flush=True)
