"""The benchmarks that `make figures` runs, in order. Together they have to stay within 12 minutes on two cores."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from benchmarks.figures import peers

COMPILED: Final = "compiled"
PLAIN: Final = "plain"
KEYS: Final = 200_000
JOBS: Final = 100_000


@dataclass(frozen=True, slots=True)
class Step:
    """One run of `python -m benchmarks`.

    Attributes:
        name: identifies the step on the command line and in the results.
        bench: the benchmark.
        cases: the cases of that benchmark.
        needs: what must be installed.
        cores: the kinds of cores that are measured.
        pairs: counted rounds.
        seconds: the length of a sample.
    """

    name: str
    bench: str
    cases: tuple[str, ...]
    needs: tuple[peers.Peer, ...] = ()
    cores: tuple[str, ...] = (COMPILED, PLAIN)
    pairs: int = 3
    seconds: float = 0.6

    def arguments(self, *, is_quick: bool) -> list[str]:
        """Returns the arguments of `python -m benchmarks`. A quick run only shows that the step works."""
        pairs, seconds, keys, jobs = (1, 0.2, 1_000, 1_000) if is_quick else (self.pairs, self.seconds, KEYS, JOBS)
        sizes = (f"--pairs={pairs}", f"--seconds={seconds}", f"--keys={keys}", f"--jobs={jobs}")
        return [self.bench, *(f"--case={case}" for case in self.cases), *sizes, "--json"]


_ONCE: Final = (COMPILED,)

STEPS: Final = (
    Step("counters", "other_systems", ("redis_state", "redis_local", "redis_majority"), peers.REDIS),
    Step("dramatiq", "other_systems", ("dramatiq_jobs",), peers.DRAMATIQ),
    Step("arq", "other_systems", ("arq_jobs", "arq_jobs_replicated"), peers.ARQ),
    Step("messages", "other_systems", ("nats_messages",), peers.NATS),
    Step("ttl", "states", ("ttl",)),
    # Node.js needs longer samples, because it compiles its client while it runs.
    Step("sdks", "sdks", ("go", "typescript"), (*peers.GO, *peers.NODE), seconds=1.2),
    Step("convergence", "convergence", ("three",), cores=_ONCE),
    Step("outage", "other_systems", ("redis_outage",), peers.REDIS, _ONCE, pairs=1),
    Step("scale", "scale", ("restart", "restart_memory_bytes", "join"), cores=_ONCE, pairs=1),
    Step("growth", "growth", ("waiting_jobs",), cores=_ONCE, seconds=0.7),
)
