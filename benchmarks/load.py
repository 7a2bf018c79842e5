"""The client side of a benchmark: a process that puts a load on a server and reports one sample.

All clients, of baselines and of the subject, use `run_client` and `drive`, so that they have the same loop, timing and
CPU affinity. `benchmarks.processes` starts them.
"""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import json
import math
import os
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import psutil  # type: ignore[import-untyped]

from benchmarks.measures import Sample, percentile

T = TypeVar("T")

ACTORS: Final = 256
"""Calls are spread over this many actors, so that no single one's turns are the limit."""

PAYLOAD_BYTES: Final = 70
"""Size of the payload of every call, base or subject: that of a small Spawn message."""

WARMUP_S: Final = 0.2


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """The task of a client process.

    Attributes:
        address: the server's address, in the client's format.
        concurrency: the number of operations in flight.
        seconds: the length of the measured part.
        actors: the number of actors that the calls are spread over.
        case: selects the work, if the client supports several kinds.
        server_pids: the processes whose CPU time, including their children's, counts as the server's.
        cpus: the CPUs to pin to, or empty for all.
        rate: the operations per second that are started at fixed times, or None for as many as possible.
    """

    address: str = ""
    concurrency: int = 1
    seconds: float = 1.0
    actors: int = ACTORS
    case: str = ""
    server_pids: tuple[int, ...] = ()
    cpus: tuple[int, ...] = ()
    rate: float | None = None

    def to_json(self) -> str:
        """Returns the job as the JSON argument of a client process."""
        return json.dumps(dataclasses.asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Job:
        """Reads what `to_json` wrote."""
        values: dict[str, Any] = {
            key: tuple(value) if isinstance(value, list) else value for key, value in json.loads(text).items()
        }
        return cls(**values)


@dataclass(slots=True)
class CpuMeter:
    """Measures the CPU use of some processes and their children, from `start` to `stop`."""

    pids: Sequence[int]
    _used_s: float = field(default=0.0, init=False)
    _began_s: float = field(default=0.0, init=False)

    def start(self) -> None:
        """Starts the measurement."""
        self._used_s, self._began_s = self._read_s(), time.perf_counter()

    def stop(self) -> float | None:
        """Percent of one core since `start`; None when there are no processes."""
        if not self.pids:
            return None
        return 100 * (self._read_s() - self._used_s) / (time.perf_counter() - self._began_s)

    def _read_s(self) -> float:
        total = 0.0
        for pid in self.pids:
            process = psutil.Process(pid)
            for each in (process, *process.children(recursive=True)):
                times = each.cpu_times()
                total += times.user + times.system
        return total


class _Phase:
    """Collects the latencies and the CPU time of some calls, from its creation until `sample` is called."""

    def __init__(self, job: Job, seconds: float) -> None:
        self.latencies_s: list[float] = []
        self._servers = CpuMeter(job.server_pids)
        self._servers.start()
        self._own_s = time.process_time()
        self._began_s = time.perf_counter()
        self.until_s = self._began_s + seconds

    def sample(self) -> Sample:
        took_s = time.perf_counter() - self._began_s
        own_s = time.process_time() - self._own_s
        cpu = self._servers.stop()
        latencies_s = sorted(self.latencies_s)
        return Sample(
            rate=len(latencies_s) / took_s,
            server_cpu=cpu,
            cpu_us=None if cpu is None else 1e6 * (own_s + took_s * cpu / 100) / len(latencies_s),
            p50_ms=1e3 * percentile(latencies_s, 0.5),
            p99_ms=1e3 * percentile(latencies_s, 0.99),
            max_ms=1e3 * latencies_s[-1],
        )


async def drive(call: Callable[[int], Awaitable[None]], job: Job) -> Sample:
    """Keeps `job.concurrency` calls in flight for `job.seconds` after a short warm-up, or calls at `job.rate`.

    Args:
        call: makes call number n, awaits its reply and verifies it; raises when the reply is wrong.
        job: the load to apply.
    """
    numbers = itertools.count()
    if job.rate is not None:
        await paced(lambda: call(next(numbers)), job.rate, dataclasses.replace(job, seconds=WARMUP_S))
        phase = _Phase(job, job.seconds)
        phase.latencies_s = await paced(lambda: call(next(numbers)), job.rate, job)
        return phase.sample()

    async def worker(phase: _Phase) -> None:
        now_s = time.perf_counter()
        while now_s < phase.until_s:
            began_s = now_s
            await call(next(numbers))
            now_s = time.perf_counter()
            phase.latencies_s.append(now_s - began_s)

    for seconds in (WARMUP_S, job.seconds):
        phase = _Phase(job, seconds)
        await asyncio.gather(*(worker(phase) for _ in range(job.concurrency)))
    return phase.sample()


async def paced(call: Callable[[], Awaitable[None]], rate: float, job: Job) -> list[float]:
    """Makes calls at a fixed rate for `job.seconds`, and returns their latencies in seconds.

    A latency counts from the time at which the call was due. Otherwise a stall would hide the calls that it kept from
    starting (coordinated omission).
    """
    first_s = time.perf_counter()
    schedule = (first_s + number / rate for number in range(math.ceil(rate * job.seconds)))
    latencies_s: list[float] = []

    async def worker() -> None:
        for due_s in schedule:
            await asyncio.sleep(due_s - time.perf_counter())
            began_s = min(due_s, time.perf_counter())  # uvloop rounds to milliseconds, so a sleep can end early
            await call()
            latencies_s.append(time.perf_counter() - began_s)

    await asyncio.gather(*(worker() for _ in range(job.concurrency)))
    return latencies_s


def drive_blocking(call: Callable[[int], None], job: Job) -> Sample:
    """Makes one blocking call after another for `job.seconds`, after a short warm-up."""
    numbers = itertools.count()
    for seconds in (WARMUP_S, job.seconds):
        phase = _Phase(job, seconds)
        while (began_s := time.perf_counter()) < phase.until_s:
            call(next(numbers))
            phase.latencies_s.append(time.perf_counter() - began_s)
    return phase.sample()


def time_repeated(once: Callable[[], None], operations: int, job: Job) -> Sample:
    """Repeats CPU-bound work for `job.seconds`, and rates it by CPU time. Each call of `once` does `operations`."""
    until_s = time.perf_counter() + job.seconds
    began_s = time.process_time()
    rounds = 0
    while not rounds or time.perf_counter() < until_s:
        once()
        rounds += 1
    return Sample(rate=rounds * operations / (time.process_time() - began_s))


def payload(number: int) -> bytes:
    """Returns a unique payload of PAYLOAD_BYTES, so that a reply to the wrong call is detected."""
    return b"%0*d" % (PAYLOAD_BYTES, number)


def verify(expected: object, came: object) -> None:
    """Raises `AssertionError` if a reply differs from the expected value."""
    if expected != came:
        raise AssertionError(f"reply {expected!r:.80} expected, got {came!r:.80}")


def run_client(main: Callable[[Job], Coroutine[Any, Any, Sample]]) -> None:
    """Runs a client: reads the job from the last argument, prints the sample."""
    job = Job.from_json(sys.argv[-1])
    if job.cpus:
        os.sched_setaffinity(0, job.cpus)
    print(run_loop(main(job)).to_json(), flush=True)


def run_loop(main: Coroutine[Any, Any, T]) -> T:
    """Runs `main` on uvloop, as `crdtmesh up` does."""
    import uvloop

    result: T = uvloop.run(main)
    return result


def announce(**where: object) -> None:
    """Prints this server's ready line and addresses for the harness, in the format of `crdtmesh up --format json`."""
    print(json.dumps({"event": "ready", "pid": os.getpid(), **where}), flush=True)
