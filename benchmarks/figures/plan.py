"""The benchmarks that `make figures` runs, in order. Together they take about an hour on two cores."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from benchmarks import actor_calls, everyday, key_value, large_mesh, peers, shared_state, volume
from benchmarks.measures import HEADLINE_ROUNDS

COMPILED: Final = "compiled"
PLAIN: Final = "plain"


@dataclass(frozen=True, slots=True)
class Step:
    """One run of `python -m benchmarks`.

    Attributes:
        name: identifies the step on the command line and in the results.
        bench: the benchmark.
        cases: the cases of that benchmark.
        needs: what must be installed.
        cores: the kinds of cores that are measured. The README installs plain ones, so those are the default.
        pairs: counted rounds.
        seconds: the length of a sample.
        keys: the number of keys, for the benchmarks `scale` and `volume`, or of readings for `streams`.
        is_offline: whether the step runs without a network (`benchmarks.offline`).
    """

    name: str
    bench: str
    cases: tuple[str, ...]
    needs: tuple[peers.Peer, ...] = ()
    cores: tuple[str, ...] = (PLAIN,)
    pairs: int = 3
    seconds: float = 1.5
    keys: int = 200_000
    is_offline: bool = False

    def arguments(self, *, is_quick: bool) -> list[str]:
        """Returns the arguments of `python -m benchmarks`. A quick run only shows that the step works."""
        pairs, seconds, keys = (1, 0.2, 1_000) if is_quick else (self.pairs, self.seconds, self.keys)
        sizes = (f"--pairs={pairs}", f"--seconds={seconds}", f"--keys={keys}")
        small = ("--instances=200", "--nodes=6") if is_quick else ()
        return [self.bench, *(f"--case={case}" for case in self.cases), *sizes, *small, "--json"]


def _actor_calls(name: str, module: str) -> Step:
    cases = tuple(each for each, case in actor_calls.COMPARISONS.items() if case.module == module)
    return Step(name, "actor_calls", cases, (*peers.RAY, *peers.RESTATE, *peers.OFFLINE), seconds=1.0, is_offline=True)


def _key_value(case: str) -> Step:
    return Step(case, "key_value", (case,), key_value.COMPARISONS[case].needs)


def _failover(case: str, needs: tuple[peers.Peer, ...] = ()) -> Step:
    return Step(case, "failover", (case,), needs)


def _partition(case: str) -> Step:
    return Step(case, "failover", (case,), (*peers.ETCD, *peers.OFFLINE), is_offline=True)


def _with_compiled_cores(step: Step) -> Step:
    return replace(step, cores=(PLAIN, COMPILED))


def _headline(step: Step) -> Step:
    return replace(step, pairs=HEADLINE_ROUNDS)


# The most important come first, because a run with a budget may not reach the last steps.
STEPS: Final = (
    _headline(_partition("writer_partition")),
    _headline(Step("queries", "everyday", (everyday.SQL_QUERIES,), peers.POSTGRESQL)),
    _headline(_with_compiled_cores(Step("jobs", "other_systems", ("dramatiq_jobs",), peers.DRAMATIQ))),
    _actor_calls("own_node", actor_calls.OWN_NODE),
    _with_compiled_cores(_actor_calls("shared_actors", "three_nodes")),
    _actor_calls("actors", actor_calls.OURS),
    _key_value("increments"),
    _key_value("batch_increments"),
    _key_value("reads"),
    _key_value("compare_and_set"),
    Step("everyday", "everyday", tuple(case for case in everyday.CASES if case != everyday.SQL_QUERIES), pairs=5),
    _failover("writer_crash", peers.ETCD),
    _failover("writer_silence", peers.ETCD),
    Step("memory", "scale", ("node_memory_bytes",), keys=500_000),
    Step("large_states", "shared_state", shared_state.CASES, pairs=5, seconds=2.0),
    _failover("job_crash"),
    _failover("client_silence"),
    Step("messages", "other_systems", ("nats_messages",), peers.NATS),
    _key_value("blocking_read"),
    _key_value("locks"),
    _key_value("single_increment"),
    _key_value("majority_increments"),
    Step("scale", "scale", ("restart", "join"), pairs=1, seconds=0.6),
    Step("volume", "volume", volume.CASES, (*peers.REDIS, *peers.ETCD), keys=100_000),
    Step("large_volume", "volume", ("orders", "redis_orders"), peers.REDIS, keys=1_000_000),
    Step("streams", "streams", ("bulk", "single"), (*peers.REDIS, *peers.NATS), keys=1_000_000),
    Step("small_appends", "streams", ("polls",)),
    Step("bursts", "bursts", ("message", "timers", "expiry")),
    Step("large_mesh", "large_mesh", large_mesh.CASES, (*peers.OFFLINE, *peers.LAN), seconds=2.0),
)
