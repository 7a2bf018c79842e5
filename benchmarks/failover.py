"""How long work pauses when one of three nodes crashes, freezes or is partitioned, beside etcd.

A crash is SIGKILL for the node and its host, so their ports refuse connections. Silence is SIGSTOP: the process is
frozen, but its kernel responds. In a partition (`lan`) no packet arrives. Each round has a new cluster, and measures
from the fault.

| Case | Node that fails | The pause ends when |
|---|---|---|
| `writer_crash`, `writer_silence` | the one with the most actors; etcd's leader | 24 actors or keys were all written |
| `writer_partition` | the same | the same |
| `job_crash` | the one that runs a job | the job has started on another node |
| `client_silence` | the first of a client's three addresses | an increment is acknowledged |
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import shlex
import signal
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

import psutil  # type: ignore[import-untyped]

from benchmarks import lan, offline, peers
from benchmarks.failover_actors import SYSTEM_NAME
from benchmarks.harness import Options, progress
from benchmarks.load import run_loop, verify
from benchmarks.measures import Line, Ratio, Sample, median_of, range_of
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children, Machine, Server
from benchmarks.systems.base import NODES
from benchmarks.systems.etcd_servers import start_etcd
from crdtmesh.sdk import CallError, Client

T = TypeVar("T")

_NAMES: Final = tuple(f"account-{number}" for number in range(24))
# Time for the hosts to connect, and for the nodes to announce their actors to each other.
_SETTLE_S: Final = 4.0
# etcd drops a write that it has forwarded to a failed leader, and reports that only after seven seconds. So the writers
# of both systems retry early.
_ATTEMPT_S: Final = 0.2
_POLL_S: Final = 0.02
_TIMEOUT_S: Final = 40.0


class Trial(NamedTuple):
    """One round of one system: its servers, the signal for the one that fails, and an empty folder.

    Without a signal, the server's machine is partitioned from the others.
    """

    servers: Sequence[Server]
    fault: signal.Signals | None
    folder: Path
    machines: Sequence[Machine]

    def client(self, *numbers: int) -> Client:
        """Returns a client with the addresses of some crdtmesh nodes."""
        return Client(*(str(self.servers[number].ready["grpc"]) for number in numbers))

    def node_of(self, host_pid: int) -> int:
        """Returns the number of the node that started a host."""
        ancestors = {parent.pid for parent in psutil.Process(host_pid).parents()}
        return next(number for number, server in enumerate(self.servers) if server.pid in ancestors)

    async def pause_s(self, victim: int, recovery: Callable[[], Awaitable[object]]) -> float:
        """Makes a server fail, and returns the time that `recovery` then takes."""
        server = self.servers[victim]
        if self.fault is None:
            host = str(server.ready.get("links") or server.address).rpartition(":")[0]
            lan.disconnect(next(machine for machine in self.machines if machine.host == host))
        else:
            _signal(server, self.fault)
        began_s = time.perf_counter()
        await recovery()
        return time.perf_counter() - began_s


Scenario = Callable[[Trial], Awaitable[float]]


async def _actor_pause_s(trial: Trial) -> float:
    async def add(client: Client, name: str, step: int) -> int:
        call = functools.partial(client.invoke, SYSTEM_NAME, name, "add", parent="account", timeout=_ATTEMPT_S)
        count, host_pid = await _retried(lambda: call(operation_id=f"{name}-{step}"), CallError)
        verify(step, count)  # no call was lost or repeated
        return int(host_pid)

    async def add_to_all(client: Client, step: int) -> list[int]:
        return await asyncio.gather(*(add(client, name, step) for name in _NAMES))

    async with trial.client(0) as client:
        victim = trial.node_of(statistics.mode(await add_to_all(client, 1)))
    async with trial.client((victim + 1) % NODES) as client:
        verify(True, victim in map(trial.node_of, await add_to_all(client, 2)))
        return await trial.pause_s(victim, lambda: add_to_all(client, 3))


async def _etcd_pause_s(trial: Trial) -> float:
    from aetcd import ClientError

    from benchmarks.key_value.aetcd import connect

    async with connect(trial.servers[1].address) as follower:

        async def put(key: bytes) -> None:
            await _retried(lambda: asyncio.wait_for(follower.put(key, key), _ATTEMPT_S), ClientError, TimeoutError)

        async def put_all() -> None:
            await asyncio.gather(*(put(name.encode()) for name in _NAMES))

        await put_all()
        return await trial.pause_s(0, put_all)


async def _job_pause_s(trial: Trial) -> float:
    async def started(attempts: int) -> list[int]:
        while len(files := list(trial.folder.iterdir())) < attempts:  # noqa: ASYNC110 - other processes create them
            await asyncio.sleep(_POLL_S)
        return [int(file.name) for file in files]

    async with trial.client(0) as client:
        job = await client.submit(SYSTEM_NAME, "worker", "hold", str(trial.folder))
        (host_pid,) = await started(1)
        victim = trial.node_of(host_pid)
        # An owner that survives needs no takeover, which would be the easier case.
        verify(f"mesh-{victim}", (await job.status()).node)
    await asyncio.sleep(0.5)  # the job's record reaches all nodes
    return await trial.pause_s(victim, lambda: started(2))


async def _client_pause_s(trial: Trial) -> float:
    async with trial.client(*range(NODES)) as client:
        counter = client.counter(SYSTEM_NAME, "counter")
        for _ in range(100):  # the client opens the stream that a long-lived program uses
            await counter.increment()
        return await trial.pause_s(0, lambda: _retried(counter.increment, CallError))


class Case(NamedTuple):
    """A fault as in `Trial`, the scenarios of both systems, and our settings. `etcd` is None if it has no such case."""

    fault: signal.Signals | None
    ours: Scenario
    etcd: Scenario | None = None


_CASES: Final = {
    "writer_crash": Case(signal.SIGKILL, _actor_pause_s, _etcd_pause_s),
    "writer_silence": Case(signal.SIGSTOP, _actor_pause_s, _etcd_pause_s),
    "writer_partition": Case(None, _actor_pause_s, _etcd_pause_s),
    "job_crash": Case(signal.SIGKILL, _job_pause_s),
    "client_silence": Case(signal.SIGSTOP, _client_pause_s),
}
CASES: Final = tuple(_CASES)


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Yields the median pauses of each case, in seconds."""
    for name in filter(options.wants, CASES):
        case = _CASES[name]
        if case.fault is None and not offline.is_offline():
            progress(f"{name} is left out, because it creates a network; start with: {shlex.join(offline.PREFIX)}")
            continue
        peer = case.etcd if case.etcd and peers.are_installed(peers.ETCD, "etcd") else None
        ours, theirs = [], []
        for number in range(1, options.pairs + 1):
            label = f"failover {name}: round {number}/{options.pairs}"
            if peer:
                theirs.append(_round(start_etcd, peer, case.fault, options))
                progress(f"{label}: etcd {theirs[-1].rate:.2f} s")
            ours.append(_round(_start_mesh, case.ours, case.fault, options))
            progress(f"{label}: crdtmesh {ours[-1].rate:.2f} s")
        yield Line(
            bench="failover",
            case=name,
            base="etcd" if peer else None,
            subject="crdtmesh",
            concurrency=len(_NAMES) if case.etcd else 1,
            ratio=Ratio.of(theirs, ours) if peer else None,
            base_rate=median_of([sample.rate for sample in theirs]),
            subject_rate=median_of([sample.rate for sample in ours]),
            base_range=range_of(theirs),
            subject_range=range_of(ours),
            server_cpu=None,
            p50_ms=None,
            p99_ms=None,
            unit="s",
        )


def _start_mesh(children: Children, nodes: int, *, machines: Sequence[Machine]) -> list[Server]:
    actors = "benchmarks.failover_actors:system"
    servers = start_cluster(children, nodes, actors=actors, machines=machines)
    time.sleep(_SETTLE_S)
    return servers


def _round(
    start: Callable[..., list[Server]], scenario: Scenario, fault: signal.Signals | None, options: Options
) -> Sample:
    network = lan.machines(NODES) if fault is None else contextlib.nullcontext(list[Machine]())
    with network as machines, Children(options.scratch_parent) as children:
        trial = Trial(start(children, NODES, machines=machines), fault, children.folder("attempts"), machines)
        try:
            return Sample(rate=run_loop(asyncio.wait_for(scenario(trial), _TIMEOUT_S)))
        finally:
            for server in trial.servers:
                _signal(server, signal.SIGKILL)  # a stopped process does not handle SIGTERM


def _signal(server: Server, number: signal.Signals) -> None:
    """Sends a signal to a server and all of its descendants."""
    if server.process.poll() is None:
        process = psutil.Process(server.pid)
        for each in (process, *process.children(recursive=True)):
            with contextlib.suppress(psutil.NoSuchProcess):
                each.send_signal(number)


async def _retried(attempt: Callable[[], Awaitable[T]], *errors: type[Exception]) -> T:
    while True:
        try:
            return await attempt()
        except errors:
            await asyncio.sleep(_POLL_S)
