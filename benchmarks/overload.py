"""Ten times the capacity for ten seconds: how much of the capacity succeeds, and how soon service is normal again.

Each case first measures its capacity with requests in flight. A burst at ten times that rate follows, for five times
`--seconds`, in which each request waits two seconds. A bystander makes ten requests a second meanwhile. Two seconds
after the burst, a fifth of the capacity is offered. A language that is not installed is skipped.

In `calls`, `go` and `typescript`, 200 actors have a handler that occupies the host for 20 ms. In `hot_actor`, one actor
has an async handler of 20 ms. An update has 40 operations, so that one client can send ten times what a node applies,
and a large update has 400, which the node computes in its worker thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import grpc.aio

from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import ChildFailed, Children
from benchmarks.sdk_builds import build_go, build_typescript
from crdtmesh.sdk import CallError, Client, Context, Operation, PNCounter, System, action
from crdtmesh.sdk.transport.multiplex import Parts
from crdtmesh.sdk.transport.unary import UnaryCalls
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

CASES: Final = ("calls", "hot_actor", "go", "typescript", "updates", "large_updates")

_FACTOR: Final = 10
_TIMEOUT_S: Final = 2.0
_RECOVERY_S: Final = 2.0
_WORK_S: Final = 0.02
_KEYS: Final = 200
_IN_FLIGHT: Final = 16
_BYSTANDER_RATE: Final = 10.0
_OPERATIONS: Final = {"updates": 40, "large_updates": 400}
_HOSTS: Final = {"go": ("go", build_go), "typescript": ("npm", build_typescript)}

Request = Callable[[int], Awaitable[Any]]
"""Makes the request with this number."""


class Offered(NamedTuple):
    """The result of requests at a fixed rate.

    Attributes:
        outcomes: how many requests were `ok`, `not_applied` and `unknown`.
        goodput: successes a second. The time includes the draining of the queue after the last request.
    """

    outcomes: Counter[str]
    goodput: float


system = System("overload")


@system.actor("cart", unnamed=True, state=PNCounter)
class Cart:
    """The actors that are overloaded."""

    @action
    def block(self, ctx: Context[PNCounter]) -> None:
        """Stands for a computation."""
        time.sleep(_WORK_S)
        ctx.state.increment()

    @action
    async def wait(self, ctx: Context[PNCounter]) -> None:
        """Stands for a request to another service."""
        await asyncio.sleep(_WORK_S)
        ctx.state.increment()


@system.actor("bystander", state=PNCounter)
class Bystander:
    """An unrelated actor on the same host."""

    @action
    def count(self, ctx: Context[PNCounter]) -> None:
        """Returns at once."""
        ctx.state.increment()


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields the shares that succeeded, for each case."""
    for case in filter(options.wants, CASES):
        if case in _HOSTS and shutil.which(_HOSTS[case][0]) is None:
            progress(f"overload: {case} is skipped, because {_HOSTS[case][0]} is not installed")
            continue
        actors = None if case in _HOSTS else "benchmarks.overload:system"
        address = str(start_node(children, "overload", actors=actors).ready["grpc"])
        with _host(case, address, children.folder("host")):
            shares = run_loop(_measure(case, address, options.seconds))
        children.stop_all()
        for name, share in shares.items():
            yield Line(
                bench="overload",
                case=f"{case}, {name}",
                base=None,
                subject="crdtmesh",
                concurrency=_IN_FLIGHT,
                ratio=None,
                base_rate=None,
                subject_rate=100 * share,
                server_cpu=None,
                p50_ms=None,
                p99_ms=None,
                unit="%",
            )


@contextlib.contextmanager
def _host(case: str, address: str, folder: Path) -> Iterator[None]:
    """Runs the host of a case, if it is in another language."""
    if case not in _HOSTS:
        yield
        return
    _, build = _HOSTS[case]
    with subprocess.Popen([*build(folder, "overload"), address], stdout=subprocess.PIPE) as host:
        try:
            if host.stdout is None or not host.stdout.readline():
                raise ChildFailed(f"the {case} host ended before it was ready")
            yield
        finally:
            host.kill()


async def _measure(case: str, address: str, seconds: float) -> dict[str, float]:
    async with Client(address, timeout=_TIMEOUT_S) as client, grpc.aio.insecure_channel(address) as channel:
        with contextlib.closing(UnaryCalls(channel)) as calls:
            request = _update(calls, _OPERATIONS[case]) if case in _OPERATIONS else _call(client, case)
            if case in _OPERATIONS:  # an update of an empty set takes half the time, which would inflate the capacity
                for number in range(_KEYS):
                    await request(number)
            await _capacity(request, seconds / 2)
            capacity = await _capacity(request, seconds)
            burst_s = 5 * seconds
            bystander = asyncio.create_task(
                _offer(lambda _: client.invoke(system.name, "bystander", "count"), _BYSTANDER_RATE, burst_s)
            )
            burst = asyncio.create_task(_offer(request, _FACTOR * capacity, burst_s))
            await asyncio.sleep(burst_s + _RECOVERY_S)
            after = (await _offer(request, capacity / 5, seconds)).outcomes
            during, goodput = await burst
            beside = (await bystander).outcomes
    progress(f"overload {case}: capacity {capacity:.0f}/s, burst {dict(during)}, bystander {dict(beside)}")
    return {
        "of the capacity": goodput / capacity,
        "of failures refused": during["not_applied"] / max(1, during.total() - during["ok"]),
        "of the bystander": beside["ok"] / beside.total(),
        "after the burst": after["ok"] / after.total(),
    }


def _call(client: Client, case: str) -> Request:
    if case == "hot_actor":
        return lambda _: client.invoke(system.name, "cart-0", "wait", parent="cart")
    return lambda number: client.invoke(system.name, f"cart-{number % _KEYS}", "block", parent="cart")


def _update(calls: UnaryCalls, count: int) -> Request:
    """Returns updates that are serialized in advance, because encoding them costs a client nearly as much."""
    kind = state_pb2.UpdateStateRequest
    mutations = values.mutations_from_operations([Operation("add", (number,)) for number in range(count)])
    rest = kind(mutations=mutations).SerializeToString()
    keys = [state_pb2.StateKey(system=system.name, key=f"set-{number}", type="ORSet") for number in range(_KEYS)]
    heads = [kind(key=key, without_token=True, without_value=True).SerializeToString() for key in keys]
    return lambda number: calls.call("State.Update", Parts(kind, heads[number % _KEYS], rest), timeout_s=_TIMEOUT_S)


async def _capacity(request: Request, seconds: float) -> float:
    """Returns the requests a second that succeed with `_IN_FLIGHT` of them in flight."""
    numbers, began_s = itertools.count(), time.monotonic()

    async def work() -> None:
        while time.monotonic() < began_s + seconds:
            await request(next(numbers))

    await asyncio.gather(*(work() for _ in range(_IN_FLIGHT)))
    return next(numbers) / (time.monotonic() - began_s)


async def _offer(request: Request, rate: float, seconds: float) -> Offered:
    """Makes requests at a fixed rate, however they end."""
    outcomes: Counter[str] = Counter()
    busy_s = seconds

    async def one(number: int) -> None:
        nonlocal busy_s
        try:
            await request(number)
        except CallError as error:
            outcomes[error.outcome] += 1
        else:
            outcomes["ok"] += 1
            busy_s = max(busy_s, time.monotonic() - began_s)

    began_s, count = time.monotonic(), max(1, round(rate * seconds))
    async with asyncio.TaskGroup() as group:
        for number in range(count):
            if number % 32 == 0 or began_s + number / rate > time.monotonic():
                await asyncio.sleep(max(0.0, began_s + number / rate - time.monotonic()))
            group.create_task(one(number))
    if (late_s := time.monotonic() - began_s - seconds - _TIMEOUT_S) > 1:
        progress(f"overload: the client fell {late_s:.0f} s behind, so it offered less than {rate:.0f}/s")
    return Offered(outcomes, goodput=outcomes["ok"] / busy_s)
