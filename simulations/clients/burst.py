"""A burst of calls at ten times the capacity of one host, and the check that its node keeps serving.

In some bursts the handlers block the host, and in the others one actor's async handler is the limit. A bystander calls
another actor of the host during the burst and after it. The actors are stateless and the calls name their node, so
neither disks nor the network excuse a lack of progress. Only a fault of that node's own processes does.
"""

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallerId, CallExtra, CallFailure, ReplyColumns
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler, SeedStreams
from crdtmesh.wire import payloads
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan
from simulations.world.cluster import Cluster
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

WORK_NS: Final = 40 * MILLISECOND_NS
FACTOR: Final = 10
BURST_NS: Final = 3 * SECOND_NS
TIMEOUT_NS: Final = 1_500 * MILLISECOND_NS
RECOVERY_NS: Final = 2 * SECOND_NS
BYSTANDER_PAUSE_NS: Final = 250 * MILLISECOND_NS
GOODPUT_MIN: Final = 0.8
# A host learns of a deadline a little late, and its clock may be slow.
LATENESS_NS_MAX: Final = 250 * MILLISECOND_NS

CROWD: Final = tuple(f"crowd-{number}" for number in range(64))
BYSTANDER: Final = "bystander"


@dataclass(slots=True)
class BurstCall:
    """One call. `started_ns` is None unless its handler ran, and `failure` is None unless it failed."""

    actor: str
    action: str
    sent_ns: int
    started_ns: int | None = None
    has_ended: bool = False
    failure: CallFailure | None = None

    @property
    def has_succeeded(self) -> bool:
        """Whether the caller got a result."""
        return self.has_ended and self.failure is None


@dataclass(slots=True)
class _Calls:
    """The calls of a burst by number, which takes the replies of both callers."""

    all: list[BurstCall] = field(default_factory=list)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Records the outcomes."""
        for number in columns.ids:
            self.all[number].has_ended = True
        for failure in columns.failures:
            self.all[failure.id].has_ended, self.all[failure.id].failure = True, failure


class BurstWork(Workload):
    """One burst at a random time and node."""

    def __init__(self, plan: RunPlan, mesh: Cluster, *, scheduler: Scheduler, streams: SeedStreams) -> None:
        self._plan = plan
        self._mesh = mesh
        self._scheduler = scheduler
        self._rng = streams.stream("burst")
        self._calls = _Calls()
        self._node: SimulatedNode | None = None
        self._began_ns = 0
        self._is_node_lost = False

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actors to a host."""
        del node, rng, clock
        calls, scheduler = self._calls.all, self._scheduler

        @system.actor(*CROWD, BYSTANDER)
        class Worker:
            @action
            async def block(self, ctx: Context[None], number: int) -> None:
                calls[number].started_ns = scheduler.now_ns
                loop = asyncio.get_running_loop()
                assert isinstance(loop, VirtualLoop)
                loop.stop_for(WORK_NS)  # virtual time passes only between loop iterations
                await asyncio.sleep(0)

            @action
            async def wait(self, ctx: Context[None], number: int) -> None:
                calls[number].started_ns = scheduler.now_ns
                await asyncio.sleep(WORK_NS / SECOND_NS)

            @action
            def count(self, ctx: Context[None], number: int) -> None:
                calls[number].started_ns = scheduler.now_ns

    def start(self) -> None:
        """Schedules the burst, so that it and the recovery end within the faulty phase."""
        latest_ns = self._plan.faulty_ns - BURST_NS - RECOVERY_NS - 2 * TIMEOUT_NS
        self._scheduler.at(self._rng.randint(SECOND_NS, max(SECOND_NS, latest_ns)), self._begin)

    def lost(self, node: SimulatedNode) -> None:
        """Records whether the burst's node died before all calls had ended."""
        ends_ns = self._began_ns + BURST_NS + RECOVERY_NS + 2 * TIMEOUT_NS
        self._is_node_lost |= node is self._node and self._scheduler.now_ns <= ends_ns

    def _begin(self) -> None:
        bystander = ActorAddress(SYSTEM, BYSTANDER)
        ready = [node for node in self._mesh.nodes.values() if node.is_ready]
        hosting = [node for node in ready if node.engine.runtime.instances.hosts.has_host(bystander)]
        if not hosting:
            return
        node = self._node = self._rng.choice(hosting)
        self._began_ns = self._scheduler.now_ns
        self._mesh.counts["burst"] += 1
        crowd = node.engine.open_caller(self._calls)
        actors, work = self._rng.choice(((CROWD, "block"), (CROWD[:1], "block"), (CROWD[:1], "wait")))
        # Among 65 actors of one caller, the bystander would be as busy as any other, so it needs a caller of its own.
        shares_caller = len(actors) == 1 and self._rng.random() < 1 / 2
        other = crowd if shares_caller else node.engine.open_caller(self._calls)
        for after_ns in range(0, BURST_NS, WORK_NS // FACTOR):
            self._send_after(after_ns, node, crowd, self._rng.choice(actors), work)
        for after_ns in range(0, BURST_NS, BYSTANDER_PAUSE_NS):
            self._send_after(after_ns, node, other, BYSTANDER, "count")
        for after_ns in range(0, TIMEOUT_NS, BYSTANDER_PAUSE_NS):
            self._send_after(BURST_NS + RECOVERY_NS + after_ns, node, crowd, actors[0], work)

    def _send_after(self, delay_ns: int, node: SimulatedNode, caller: CallerId, actor: str, work: str) -> None:
        def send() -> None:
            number = len(self._calls.all)
            self._calls.all.append(BurstCall(actor, work, self._scheduler.now_ns))
            extra = CallExtra({NODE_METADATA: node.name}, None)
            address, timeout_ms = ActorAddress(SYSTEM, actor), TIMEOUT_NS // MILLISECOND_NS
            node.engine.woken().invoke(caller, [(number, address, work, *payloads.encode(number), timeout_ms, extra)])

        self._scheduler.after(delay_ns, partial(node.loop.call_soon, send))

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Checks that a refused call never ran, and that an undisturbed node kept serving."""
        del was_fault_free
        calls = self._calls.all
        refused = [call for call in calls if call.failure is not None and call.failure.code is ErrorCode.MAILBOX_FULL]
        failures = [
            f"burst: a call of {call.actor} was refused, but has run or may have"
            for call in refused
            if call.started_ns is not None or (call.failure and call.failure.outcome is not Outcome.NOT_APPLIED)
        ]
        return failures[:1] if self._is_excused() else failures[:1] + self._progress_failures()

    def _is_excused(self) -> bool:
        """Whether there was no burst, or its node or host crashed, stalled, or stopped serving for another reason."""
        node, calls = self._node, self._calls.all
        if node is None or self._is_node_lost or not calls:  # it may have slept until it crashed
            return True
        ends_ns = calls[-1].sent_ns + TIMEOUT_NS
        stalls = self._mesh.history.stalled_spans
        if any(name == node.name and begin <= ends_ns and end >= self._began_ns for name, begin, end in stalls):
            return True
        codes = {call.failure.code for call in calls if call.failure is not None}
        return not codes <= {ErrorCode.MAILBOX_FULL, ErrorCode.TIMEOUT}

    def _progress_failures(self) -> list[str]:
        calls, failures = self._calls.all, []
        recovered_ns = self._began_ns + BURST_NS + RECOVERY_NS
        served = sum(call.has_succeeded for call in calls if call.actor != BYSTANDER and call.sent_ns < recovered_ns)
        if served < GOODPUT_MIN * BURST_NS / WORK_NS:
            failures.append(f"burst: {served} calls succeeded, where the host can serve {BURST_NS // WORK_NS}")
        starved = sum(not call.has_succeeded for call in calls if call.actor == BYSTANDER)
        if starved and self._plan.mailbox_max >= TIMEOUT_NS // BYSTANDER_PAUSE_NS:  # else it may fill its own mailbox
            failures.append(f"burst: {starved} calls of another actor on the host failed")
        if late := sum(not call.has_succeeded for call in calls if call.sent_ns >= recovered_ns):
            failures.append(f"burst: {late} calls failed {RECOVERY_NS / SECOND_NS:g} s after the burst")
        if stale := sum((call.started_ns or 0) > call.sent_ns + TIMEOUT_NS + LATENESS_NS_MAX for call in calls):
            failures.append(f"burst: {stale} calls started after their deadline")
        return failures

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return {
            "burst.judged": not self._is_excused(),
            "burst.succeeded": sum(call.has_succeeded for call in self._calls.all),
        }
