"""An operator pauses, resumes and drops the jobs, calls and messages of one actor, at any node and during faults.

Under all faults, acknowledged work must run unless it was dropped, and nothing may start once all nodes have had the
pause for a while. Without faults, a pause must hold within a second, dropped work must not start, and jobs must keep to
their rate.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from crdtmesh.common.call_metadata import JOB_METADATA, JOB_NEW_METADATA
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.durable.queues import Batch, Queues
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.control.queue_control import Phase
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.workflow import NO_DELAY, Broadcast
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, listens
from crdtmesh.sdk.actors.retry import RetryAfter
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.wire import payloads
from simulations.checks.connectivity import has_good_links
from simulations.clients.history import History
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan
from simulations.world.cluster import HOST_RESTART_NS_MAX, Cluster
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

CONTROLLED_RUNS: Final = 0.3

MAILER: Final = ActorAddress(SYSTEM, "mailer")
TOPIC: Final = "mailings"
JOB: Final = "job"
CALL: Final = "call"
MESSAGE: Final = "message"
ACTIONS: Final = (JOB, CALL, MESSAGE)
STARTS_PER_S: Final = 4

STEP_NS: Final = 250 * MILLISECOND_NS
TIMEOUT_MS: Final = 10_000
# Under faults, how long before its handler begins a task may have been started.
IN_FLIGHT_NS: Final = 10 * SECOND_NS
# Until then, nodes that have not met yet may each use the whole rate.
FORMING_NS: Final = 5 * SECOND_NS


def sometimes_controlled(plan: RunPlan, rng: random.Random) -> RunPlan:
    """Returns the plan with an operator in some runs. Runs with `voters_max` have an operator of their own."""
    if plan.voters_max or not (plan.tasks or plan.jobs or plan.messages) or rng.random() >= CONTROLLED_RUNS:
        return plan
    return replace(plan, has_queue_control=True)


@dataclass(slots=True)
class _Item:
    """A job, call or message. Its position in the list of items is its argument."""

    action: str
    sent_ns: int
    is_acknowledged: bool = False
    has_run: bool = False
    is_dropped: bool = False


class _Endpoint(Queues):
    """The requests at one node process. It records a drop before the reply, which a crash may lose."""

    def __init__(self, node: SimulatedNode, items: list[_Item]) -> None:
        self.node = node
        self.calls = PendingCalls(node.engine)
        self._items = items
        super().__init__(node.engine, self.calls)

    async def _drop(self, batch: Batch) -> Batch:
        for task, _ in batch.tasks:
            number: Any = payloads.decode(task.type_url, task.payload)
            self._items[number].is_dropped = True
        return await super()._drop(batch)


class QueueWork(Workload):
    """The clients and the operator of one run."""

    def __init__(self, plan: RunPlan, cluster: Cluster, history: History, rng: random.Random) -> None:
        self._plan = plan
        self._cluster = cluster
        self._scheduler = cluster.scheduler
        self._history = history
        self._rng = rng
        self._items: list[_Item] = []
        self._endpoints: dict[str, _Endpoint] = {}
        # For each action, since when all nodes have been running and have had it paused.
        self._paused_ns: dict[str, int] = {}
        self._job_starts_ns: list[int] = []
        self._violations: list[str] = []
        self._counts: Counter[str] = Counter()
        self._is_stopped = False

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actor to a host."""
        del node, rng, clock
        handle = self._handle

        @system.actor(MAILER.name)
        class Mailer:
            @action(limit=2, rate=f"{STARTS_PER_S}/s")
            async def job(self, ctx: Context[Any], number: int) -> None:
                await handle(number)

            @action
            async def call(self, ctx: Context[Any], number: int) -> None:
                await handle(number)

            @listens(TOPIC)
            async def message(self, ctx: Context[Any], number: int) -> None:
                await handle(number)

    def opened(self, node: SimulatedNode) -> None:
        """Connects to a node."""
        self._endpoints[node.name] = _Endpoint(node, self._items)

    def lost(self, node: SimulatedNode) -> None:
        """Forgets a node that is gone."""
        self._endpoints.pop(node.name, None)

    def start(self) -> None:
        """Starts the clients and the operator."""
        self._scheduler.after(FORMING_NS, self._step)

    def stop(self) -> None:
        """From now on, the operator only resumes."""
        self._is_stopped = True

    def pending_problems(self) -> list[str]:
        """Reports the first acknowledged item that has neither run nor been dropped."""
        if self._history.restored:
            return []
        wiped_ns = max([at_ns for _, at_ns in self._history.wipes], default=-1)
        for number, item in enumerate(self._items):
            if item.is_acknowledged and item.sent_ns > wiped_ns and not (item.has_run or item.is_dropped):
                return [f"queue control: {item.action} {number} was acknowledged and not dropped, but never ran"]
        return []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the first few violations."""
        del was_fault_free
        return [*[f"queue control: {text}" for text in self._violations[:3]], *self.pending_problems()]

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return self._counts

    async def _handle(self, number: int) -> None:
        item = self._items[number]
        if problem := self._check_start(item):
            self._violations.append(f"{item.action} {number} started {problem}")
        is_first = not item.has_run
        item.has_run = True
        await asyncio.sleep(0.05)
        if is_first and number % 5 == 0:
            raise RetryAfter(1)

    def _check_start(self, item: _Item) -> str:
        now_ns = self._scheduler.now_ns
        paused_for_ns = now_ns - self._paused_ns.get(item.action, now_ns) if self._is_paused(item.action) else 0
        if not self._plan.is_fault_free:
            was_stalled = any(end_ns > now_ns - IN_FLIGHT_NS for _, _, end_ns in self._history.stalled_spans)
            is_late = paused_for_ns > IN_FLIGHT_NS and has_good_links(self._plan) and not was_stalled
            return "while it was paused" if is_late else ""
        if paused_for_ns > SECOND_NS:
            return "while it was paused"
        if item.action == JOB:
            self._job_starts_ns = [at_ns for at_ns in self._job_starts_ns if at_ns > now_ns - SECOND_NS] + [now_ns]
            if len(self._job_starts_ns) > STARTS_PER_S + self._early_starts():
                return "above the rate"
        return "after it was dropped" if item.is_dropped else ""

    def _early_starts(self) -> int:
        """Returns how many jobs may have started early in the last second: one at each node, if a host has restarted.

        Other workloads restart the hosts for a release, even without faults. That moves the pacer, and so does the
        host's return.
        """
        since_ns = self._scheduler.now_ns - HOST_RESTART_NS_MAX - SECOND_NS
        has_restarted = any(at_ns > since_ns for at_ns in self._history.host_crashes_ns)
        return len(self._cluster.names) if has_restarted else 0

    def _is_paused(self, name: str) -> bool:
        """Whether all nodes are running, and have a pause of an action."""
        selectors = {Selector(SYSTEM, MAILER.name), Selector(SYSTEM, MAILER.name, name)}
        pauses = [each.node.engine.runtime.queues.pauses.since_ms for each in self._endpoints.values()]
        return len(pauses) == len(self._cluster.names) and all(selectors.intersection(each) for each in pauses)

    def _step(self) -> None:
        self._scheduler.after(STEP_NS, self._step)
        for name in ACTIONS:
            if self._is_paused(name):
                self._paused_ns.setdefault(name, self._scheduler.now_ns)
            else:
                self._paused_ns.pop(name, None)
        rng = self._rng
        if self._is_stopped:
            if any(each.node.engine.runtime.queues.pauses.since_ms for each in self._endpoints.values()):
                self._send(partial(self._set_paused, Selector(SYSTEM, MAILER.name), False))
            return
        if rng.random() < 0.25:
            name = rng.choice(ACTIONS)
            for _ in range(rng.choice((1, 1, 6))):
                self._send(partial(self._submit, name))
        if rng.random() < 0.1:
            selector = Selector(SYSTEM, MAILER.name, rng.choice(("", "", *ACTIONS)))
            pause, resume = partial(self._set_paused, selector, True), partial(self._set_paused, selector, False)
            self._send(rng.choice((pause, pause, resume, partial(self._drop, selector))))

    def _send(self, request: Callable[[_Endpoint], Coroutine[Any, Any, None]]) -> None:
        endpoint = self._endpoints.get(self._rng.choice(self._cluster.names))
        if endpoint is not None and endpoint.node.is_ready:
            loop = endpoint.node.loop
            loop.call_soon(lambda: loop.create_task(request(endpoint)))

    async def _submit(self, name: str, endpoint: _Endpoint) -> None:
        engine, number = endpoint.node.engine, len(self._items)
        if name == MESSAGE and not engine.runtime._channels.groups(SYSTEM, TOPIC, ""):
            return  # a node that does not know the subscription stores nothing for it
        item = _Item(name, self._scheduler.now_ns)
        self._items.append(item)
        self._cluster.trace.note("queue.submit", endpoint.node.name, name, number)
        type_url, payload = payloads.encode(number)
        if name == MESSAGE:
            message = Broadcast(TOPIC, "", type_url, payload, is_durable=True)
            reply = await endpoint.calls.request(engine.runtime.publishing.send, SYSTEM, message, "", "")
        else:
            metadata = dict.fromkeys((JOB_METADATA, JOB_NEW_METADATA), f"mail-{number}") if name == JOB else {}
            extra = CallExtra(metadata, None, scheduled_ms=NO_DELAY)
            reply = await endpoint.calls.invoke(
                MAILER, name, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=extra
            )
        item.is_acknowledged = not isinstance(reply, CallFailure)

    async def _set_paused(self, selector: Selector, is_paused: bool, endpoint: _Endpoint) -> None:
        event = "queue.paused" if is_paused else "queue.resumed"
        self._cluster.trace.note(event, endpoint.node.name, selector.action)
        if not is_paused:
            self._paused_ns.clear()
        with suppress(Failed):
            has_changed, _ = await endpoint.set_paused(selector, is_paused=is_paused)
            self._counts[event] += has_changed

    async def _drop(self, selector: Selector, endpoint: _Endpoint) -> None:
        self._cluster.trace.note("queue.drop", endpoint.node.name, selector.action)
        with suppress(Failed):
            async for batch in endpoint.drop(selector, Phase.WAITING):
                self._counts["queue.dropped"] += len(batch.tasks)
