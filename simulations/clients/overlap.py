"""Waves of calls to a concurrent template and its instances, from every node.

Whatever fails, a host runs no more calls at once than its limit, a call runs at most once and after `init`, and a call
that failed as `not_applied` has not run. Without faults, every call succeeds at the node that received it, and a wave
uses the whole limit.
"""

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure, ReplyColumns
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.wire import payloads
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan
from simulations.world.cluster import Cluster
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

QUOTES: Final = ActorAddress(SYSTEM, "quotes")
TARGETS: Final = (QUOTES, *(ActorAddress(SYSTEM, f"quote-{number}", QUOTES.name) for number in range(3)))
LIMIT: Final = 3
WAVE: Final = 10
WAVE_PAUSE_NS: Final = 2 * SECOND_NS
WORK_S_MAX: Final = 0.3
TIMEOUT_MS: Final = 5_000


@dataclass(slots=True)
class _Call:
    """One call. `has_host` is whether its node had a host, and `ran_at` has the node of each run."""

    node: SimulatedNode
    has_host: bool
    ran_at: tuple[str, ...] = ()
    has_ended: bool = False
    failure: CallFailure | None = None


class OverlapWork(Workload):
    """The calls of a concurrent actor, and their checks."""

    def __init__(self, plan: RunPlan, mesh: Cluster, scheduler: Scheduler, rng: random.Random) -> None:
        self._plan = plan
        self._mesh = mesh
        self._scheduler = scheduler
        self._rng = rng
        self._calls: list[_Call] = []
        self._peak = 0
        self._early_count = 0

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the template to a host."""
        del clock
        work, running = self, set[int]()

        @system.actor(QUOTES.name, unnamed=True, concurrent=LIMIT)
        class Quotes:
            is_starting = False

            @action
            async def init(self, ctx: Context[None]) -> None:
                self.is_starting = True
                try:
                    await asyncio.sleep(0.01)
                finally:
                    self.is_starting = False

            @action
            async def price(self, ctx: Context[None], number: int) -> None:
                work._calls[number].ran_at += (node,)
                work._early_count += self.is_starting
                running.add(number)
                work._peak = max(work._peak, len(running))
                try:
                    await asyncio.sleep(rng.uniform(WORK_S_MAX / 3, WORK_S_MAX))
                finally:
                    running.discard(number)

    def start(self) -> None:
        """Schedules the waves."""
        for at_ns in range(WAVE_PAUSE_NS, self._plan.faulty_ns, WAVE_PAUSE_NS):
            self._scheduler.at(at_ns, self._begin_wave)

    def _begin_wave(self) -> None:
        if ready := [node for node in self._mesh.nodes.values() if node.is_ready]:
            node = self._rng.choice(ready)
            node.loop.call_soon(partial(self._send, node, self._rng.choices(TARGETS, k=WAVE)))

    def _send(self, node: SimulatedNode, targets: list[ActorAddress]) -> None:
        caller = node.engine.open_caller(self)
        for target in targets:
            number = len(self._calls)
            self._calls.append(_Call(node, node.engine.runtime.instances.hosts.has_host(QUOTES)))
            node.engine.woken().invoke(caller, [(number, target, "price", *payloads.encode(number), TIMEOUT_MS, None)])

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Records the outcomes."""
        for number in columns.ids:
            self._calls[number].has_ended = True
        for failure in columns.failures:
            self._calls[failure.id].has_ended = True
            self._calls[failure.id].failure = failure

    def pending_problems(self) -> list[str]:
        """Returns the calls that a running node has yet to answer."""
        running = list(self._mesh.nodes.values())
        count = sum(not call.has_ended and call.node in running for call in self._calls)
        return [f"overlap: {count} calls have no reply"] if count else []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Checks the guarantees of this module."""
        failures = []
        if self._peak > LIMIT:
            failures.append(f"overlap: a host ran {self._peak} calls at once, with a limit of {LIMIT}")
        if self._early_count:
            failures.append(f"overlap: {self._early_count} calls started during init")
        for number, call in enumerate(self._calls):
            if len(call.ran_at) > _runs_max(call):
                failures.append(f"overlap: call {number} ran at {call.ran_at}, and ended with {call.failure}")
        if was_fault_free and self._plan.mailbox_max >= WAVE:
            failures += self._progress_failures()
        return failures[:3]

    def _progress_failures(self) -> list[str]:
        local = [call for call in self._calls if call.has_host]
        failures = [
            f"overlap: a call at {call.node.name} ran at {call.ran_at}, and ended with {call.failure}"
            for call in local
            if call.failure is not None or call.ran_at != (call.node.name,)
        ]
        if local and self._peak < LIMIT:
            failures.append(f"overlap: at most {self._peak} calls ran at once, with a limit of {LIMIT}")
        return failures

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return {"overlap.succeeded": sum(call.has_ended and call.failure is None for call in self._calls)}


def _runs_max(call: _Call) -> int:
    """Returns how often a call may have started. A handler that its host cancels has started, and applied nothing."""
    failure = call.failure
    if failure is None or failure.code in (ErrorCode.HANDLER_ERROR, ErrorCode.TIMEOUT):
        return 1
    return int(failure.outcome is not Outcome.NOT_APPLIED)
