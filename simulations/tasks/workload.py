"""The workload of durable calls in one run: its clients, and the sampler of the nodes' health."""

import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from crdtmesh.common.call_metadata import CALL_ID_METADATA
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.messages import STATE_CHANGED, CallExtra, ReplyColumns
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.workflow import NO_DELAY
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler, SeedStreams
from crdtmesh.wire import payloads
from simulations.checks.connectivity import has_good_links
from simulations.clients.history import History, Outcome, outcome_of_failure
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan
from simulations.tasks import actors
from simulations.tasks.checks import Finals, check_tasks, unfinished
from simulations.tasks.history import Task, TaskHistory
from simulations.world.cluster import Cluster
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

SAMPLE_NS: Final = 250 * MILLISECOND_NS
TIMEOUT_MS: Final = 10_000

Done = Callable[[Outcome, str], None]
"""Takes the outcome of a request, and the type URL of its reply."""


class _Caller:
    """The pending requests at one node process."""

    def __init__(self, node: SimulatedNode) -> None:
        self.node = node
        self.id = node.engine.open_caller(self)
        self.open: dict[int, Done] = {}

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Passes the engine's replies to the waiting requests."""
        for number, type_url in zip(columns.ids, columns.type_urls, strict=True):
            self.open.pop(number)(Outcome.OK, type_url)
        for failure in columns.failures:
            self.open.pop(failure.id)(outcome_of_failure(failure)[0], "")


class TaskWork(Workload):
    """Submits and cancels durable calls at random nodes.

    Attributes:
        task_history: the recorded history.
    """

    def __init__(
        self,
        plan: RunPlan,
        mesh: Cluster,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        assert plan.tasks is not None
        self._plan = plan.tasks
        self._mesh = mesh
        self._scheduler = scheduler
        self._trace = trace
        self._history = history
        self._rng = streams.stream("tasks")
        self._is_concurrent = plan.has_concurrent
        self._first = mesh.names[0]
        self._callers: dict[str, _Caller] = {}
        self._requests = 0
        self._is_stopped = False
        # The calls that a wrong clock has postponed. The run does not wait for them.
        self._postponed: set[int] = set()
        self.task_history = TaskHistory(has_good_links=has_good_links(plan))
        self._hosts: dict[str, int] = {}

    # --- `Workload`

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actors to a host. A second host of the same node process means that the first host crashed."""
        del rng, clock
        self._hosts[node] = self._hosts.get(node, 0) + 1
        if self._hosts[node] > 1:
            self.task_history.failed.add(node, self._scheduler.now_ns, self._scheduler.now_ns)
        kill = partial(self._mesh.crash_host, node)
        actors.declare(
            system,
            node,
            self.task_history,
            self._scheduler,
            has_hermit=node == self._first,
            is_concurrent=self._is_concurrent,
            kill=kill,
        )

    def opened(self, node: SimulatedNode) -> None:
        """Connects to a node, and records each loss of its lease."""
        self._callers[node.name] = _Caller(node)
        lease = node.replica.lease

        def changed() -> None:
            if lease.state is not LeaseState.CURRENT:
                self.task_history.failed.add(node.name, self._scheduler.now_ns, self._scheduler.now_ns)

        node.engine.runtime._kernel.lease.listeners.append(changed)  # private: production has no use for it

    def lost(self, node: SimulatedNode) -> None:
        """Ends the requests of a node that is gone."""
        self.task_history.failed.add(node.name, self._scheduler.now_ns, self._scheduler.now_ns)
        self._hosts.pop(node.name, None)
        caller = self._callers.pop(node.name, None)
        for done in [] if caller is None else caller.open.values():
            done(Outcome.UNKNOWN, "")

    def start(self) -> None:
        """Starts the sampler and the clients."""
        self._sample()
        if self._plan.think_ns_mean:
            self._think()

    def stop(self) -> None:
        """Submits no further call."""
        self._is_stopped = True

    def pending_problems(self) -> list[str]:
        """Reports an unanswered request, or the first acknowledged call that has not taken effect yet."""
        if any(caller.open for caller in self._callers.values()):
            return ["a request about a durable call has no reply"]
        return [
            text for text, _ in zip(unfinished(self._owed(), self._history, self._finals()), range(1), strict=False)
        ]

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        del was_fault_free
        return check_tasks(self._owed(), self._history, self._finals())

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        tasks = self.task_history.tasks
        return {
            "task.succeeded": sum(task.has_succeeded for task in tasks),
            "task.repeated": sum(sum(not run.has_raised for run in task.runs) > 1 for task in tasks),
            "task.retried": sum(any(run.has_raised for run in task.runs) for task in tasks),
            "task.cancelled": sum(task.cancelled_ns is not None for task in tasks),
        }

    # --- clients

    def submit(self, task: Task) -> Task:
        """Submits a call at its node."""
        task.number, task.sent_ns = len(self.task_history.tasks), self._scheduler.now_ns
        self.task_history.tasks.append(task)
        self._trace.note("task", task.node, task.number, task.target, task.delay_ms)

        async def send_after_waking(caller: _Caller, number: int) -> None:
            await caller.node.engine.await_delay_start_ms()
            send(caller, number)

        def send(caller: _Caller, number: int) -> None:
            actor, extra = ActorAddress(SYSTEM, actors.RELAY), None
            if not task.is_relayed:
                start_ms = caller.node.engine.delay_start_ms() if task.delay_ms else NO_DELAY
                if start_ms is None:
                    caller.node.loop.create_task(send_after_waking(caller, number))
                    return
                metadata = {CALL_ID_METADATA: actors.call_id_of(task)} if task.cancel_ms is not None else {}
                actor = actors.address_of(task.target)
                extra = CallExtra(metadata, None, scheduled_ms=start_ms + task.delay_ms)
            action = actors.FORWARD if task.is_forwarded else actors.WORK
            call = (number, actor, action, *payloads.encode(task.number), TIMEOUT_MS, extra)
            caller.node.engine.woken().invoke(caller.id, [call])

        self._request(task.node, send, partial(self._submitted, task))
        return task

    def cancel(self, task: Task, node: str) -> None:
        """Cancels a call at a node."""

        def send(caller: _Caller, number: int) -> None:
            calls = caller.node.engine.woken().calls
            calls.cancel(caller.id, number, SYSTEM, actors.call_id_of(task), lambda actor, action: "")

        def done(outcome: Outcome, type_url: str) -> None:
            task.cancel_outcome = outcome
            if type_url == STATE_CHANGED:
                task.cancelled_ns = self._scheduler.now_ns
            self._trace.note("task_cancel", node, task.number, outcome, type_url)

        task.cancel_outcome = Outcome.OPEN
        self._request(node, send, done)

    def vault_at(self, node: str) -> list[int]:
        """Returns the call numbers in a node's copy of the state of the actor `vault`."""
        return _vault(self._mesh.nodes[node])

    def _submitted(self, task: Task, outcome: Outcome, type_url: str) -> None:
        del type_url
        task.outcome, task.answered_ns = outcome, self._scheduler.now_ns
        self._trace.note("task_answer", task.node, task.number, outcome)
        if self._mesh.clock_lead_ms() > TIMEOUT_MS:
            self._postponed.add(task.number)
        if outcome is Outcome.OK and task.cancel_ms is not None:
            node = self._rng.choice(self._mesh.names)
            self._scheduler.after(task.cancel_ms * MILLISECOND_NS, partial(self._cancel_unless_stopped, task, node))

    def _cancel_unless_stopped(self, task: Task, node: str) -> None:
        if not self._is_stopped:
            self.cancel(task, node)

    def _request(self, node: str, send: Callable[[_Caller, int], None], done: Done) -> None:
        caller = self._callers.get(node)
        if caller is None:
            done(Outcome.FAILED, "")
            return
        self._requests += 1
        caller.open[self._requests] = done
        caller.node.loop.call_soon(send, caller, self._requests)

    def _think(self) -> None:
        self._scheduler.after(int(self._rng.expovariate(1 / self._plan.think_ns_mean)), self._submit_one)

    def _submit_one(self) -> None:
        if self._is_stopped:
            return
        rng, plan = self._rng, self._plan
        delay_ms = rng.choice((0, rng.randint(1, plan.delay_ms_max)))
        task = Task(
            node=rng.choice(self._mesh.names),
            target=rng.choice(actors.TARGETS),
            is_relayed=rng.random() < plan.relayed,
            delay_ms=delay_ms,
            work_ms=rng.choice((0, rng.randint(1, plan.work_ms_max))),
            failing=rng.randint(1, actors.ATTEMPTS) if rng.random() < plan.failing else 0,
            cancel_ms=rng.choice((delay_ms, rng.randint(0, delay_ms))) if rng.random() < plan.cancelled else None,
        )
        if task.target == actors.VAULT and not task.is_relayed and task.cancel_ms is None:
            task.is_forwarded = len(self.task_history.tasks) % 2 == 0
        self.submit(task)
        self._think()

    # --- what the nodes hold

    def _sample(self) -> None:
        task_history, now_ns = self.task_history, self._scheduler.now_ns
        task_history.connectivity.sample(self._mesh, self._history, now_ns)
        span = now_ns - SAMPLE_NS, now_ns + SAMPLE_NS
        ready = {name: node for name, node in self._mesh.nodes.items() if node.is_ready}
        for name in self._mesh.names:
            node = ready.get(name)
            if node is None:
                task_history.failed.add(name, *span)
                continue
            lease, runtime = node.replica.lease, node.engine.runtime
            others = [other for other in ready.values() if other is not node]
            # A program that only reads a subscription is connected as a host too, but runs none of these actors.
            if not runtime.instances.hosts.has_host(actors.address_of(actors.TALLY)):
                task_history.hostless.add(name, *span)
            if node.replica.is_read_only or self._is_stalled(name):
                task_history.failed.add(name, *span)
            elif node.engine.hosts or name in self._hosts:
                is_dead = any(name not in other.known_to_offer() for other in others if _is_current(other))
                if is_dead or not node.engine.hosts or not _is_current(node):
                    task_history.failed.add(name, *span)
            if not all(runtime.reports.reaches(other.name) for other in others):
                task_history.unlinked.add(name, *span)
            if len(lease.voters) > 1:
                task_history.voters_min = min(task_history.voters_min, len(lease.voters))
            if len(lease.voters) > 2 and 1 + sum(map(runtime.reports.reaches, lease.voters)) < lease.majority:
                # Isolation is evidence against a node, so it must not extend to the next sample like the excuses above.
                task_history.isolated.add(name, now_ns - SAMPLE_NS, now_ns)
        self._scheduler.after(SAMPLE_NS, self._sample)

    def _is_stalled(self, name: str) -> bool:
        now_ns = self._scheduler.now_ns
        return any(node == name and begin <= now_ns <= end for node, begin, end in self._history.stalled_spans[-16:])

    def _owed(self) -> TaskHistory:
        for number in self._postponed:
            task = self.task_history.tasks[number]
            # A delayed call that had an attempt before the clocks were corrected must wait for its due time again.
            if task.outcome is Outcome.OK and (task.delay_ms or not task.runs):
                task.outcome = Outcome.UNKNOWN
        return self.task_history

    def _finals(self) -> Finals:
        nodes = [node for node in self._mesh.nodes.values() if node.is_ready]
        letters = [letter.call for node in nodes for letter in node.engine.runtime.dead_letters]
        targets = {actors.address_of(target)[:2] for target in actors.TARGETS}
        dead: list[Any] = [
            payloads.decode(call.type_url, call.payload) for call in letters if call.actor[:2] in targets
        ]
        return Finals({node.name: _vault(node) for node in nodes}, sorted(set(dead)))


def _is_current(node: SimulatedNode) -> bool:
    return node.replica.lease.state is LeaseState.CURRENT


def _vault(node: SimulatedNode) -> list[int]:
    view = node.replica.read(EntryKey(SYSTEM, actors.VAULT, OPAQUE_TYPE))
    state = opaque.NO_STATE if view is None else opaque.from_plain(opaque.current(view.store))
    value: Any = payloads.decode(state.type_url, state.data) if state.type_url else {}
    return list(value.get(actors.NUMBERS, []))
