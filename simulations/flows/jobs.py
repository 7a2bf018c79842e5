"""The workload of jobs: handlers with distinct results that fail, time out, are cancelled and are submitted again.

`job_clients` makes the requests and `job_checks` checks the history. This module runs the handlers, and checks the
guarantees that need a view of the running mesh: no job is lost, limits hold, and no due job waits while a slot is free.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final, Protocol

from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.runtime.durable.jobs.records import CANCELLED as CANCELLATION
from crdtmesh.runtime.durable.jobs.records import FAILOVER, Job, JobPhase
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.retry import Retry
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.network import Path
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler, SeedStreams
from crdtmesh.wire import payloads
from simulations.checks.connectivity import Connectivity, listed_nodes
from simulations.clients.history import History
from simulations.flows import job_checks
from simulations.flows.endpoint import Nodes
from simulations.flows.job_checks import NOTICE_NS
from simulations.flows.job_clients import DELAY_MS_MAX, JobClient, JobEndpoint
from simulations.flows.job_history import ATTEMPTS, BAKE, CANCELLED, OVEN, Execution, Order, Report
from simulations.runs.plan import RunPlan
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

STALL_SAMPLES: Final = 8
"""For so many seconds a due job may wait beside a free slot in a healthy mesh: a claim, a hold and a slow disk."""

CLEANUP_S_MAX: Final = 2.0
"""How long a cancelled handler may take to end. Its slot must stay occupied meanwhile."""

_WITHOUT_MAJORITY: Final = (LeaseState.ISOLATED, LeaseState.SURVIVOR)


class Mesh(Nodes, Protocol):
    """The cluster, whose hosts a poison job crashes."""

    def crash_host(self, name: str) -> bool:
        """Ends the actor host of a node."""


class _Host:
    """One host process, with the number of handlers that it is running."""

    def __init__(self, node: SimulatedNode | None) -> None:
        self.node = node
        self.busy = 0


class JobWork(Workload):
    """Clients that submit jobs, and the actor that runs them.

    Attributes:
        endpoint: sends the clients' requests.
    """

    def __init__(
        self,
        run_plan: RunPlan,
        mesh: Mesh,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        assert run_plan.jobs is not None
        self._plan = plan = run_plan.jobs
        self._connectivity = Connectivity()
        self._job_ns_max = plan.job_ns_max
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._orders: list[Order] = []
        self._executions: list[Execution] = []
        self._hosts: dict[str, _Host] = {}
        self._violations: list[str] = []
        # For each job, the number of samples in which it waited although a slot was free. Ended jobs are not sampled
        # again.
        self._stalls: dict[int, int] = {}
        self._ended: set[int] = set()
        # When each node was last seen without a majority, and when any node was last the survivor of two voters.
        self._isolated_ns: dict[str, int] = {}
        self._survived_ns = -1
        # For how many samples each node has been current (caught up with a majority), and when such a node last lacked
        # contact with each of the others.
        self._current_samples: Counter[str] = Counter()
        self._missed_ns: dict[str, list[int]] = {}
        # When each node was last neither a voter nor a non-voter at some node.
        self._unlisted_ns: dict[str, int] = {}
        # When each node was last the only voter of its own mesh, beside another mesh.
        self._own_mesh_ns: dict[str, int] = {}
        self._is_closed = False
        self.endpoint = endpoint = JobEndpoint(mesh, scheduler, trace, self._reported)
        self._clients = [
            JobClient(
                plan,
                mesh,
                rng=streams.stream("jobs", number),
                scheduler=scheduler,
                endpoint=endpoint,
                orders=self._orders,
            )
            for number in range(plan.clients)
        ]
        mesh.network.watch(self._path_changed)

    def submit(self, node: str, *, work_ms: int) -> Order:
        """Submits a job with a generated id, for a directed run."""
        order = Order(number=len(self._orders), is_named=False, work_ms=work_ms)
        self._orders.append(order)
        self.endpoint.send(self.endpoint.submit, node, order)
        return order

    # --- handlers

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actor on a host."""
        del clock
        work = self
        host = self._hosts[node] = _Host(self._mesh.nodes.get(node))

        class Oven:
            @action(name=BAKE, limit=work._plan.limit, retry=Retry(attempts=ATTEMPTS, backoff="200ms"))
            async def bake(self, ctx: Context[Any], number: int) -> int:
                ctx.progress(0.5, "half")
                return await work._bake(work._orders[number], node, host, rng)

        system.actor(OVEN.name)(Oven)

    async def _bake(self, order: Order, node: str, host: _Host, rng: random.Random) -> int:
        execution = self._begin(order, node)
        host.busy += 1
        if host.busy > self._plan.limit and host.node is self._mesh.nodes.get(node):
            self._violations.append(f"{host.busy} handlers ran at once on {node}, with a limit of {self._plan.limit}")
        if order.is_poison:
            self._scheduler.after(rng.randint(0, SECOND_NS), partial(self._crash, node, host))
        try:
            work_s = 3_600 if order.is_poison else order.work_ms / 1_000
            await asyncio.sleep(work_s or rng.randint(0, self._job_ns_max) / SECOND_NS)
        except asyncio.CancelledError:
            execution.ended_ns, execution.is_interrupted = self._scheduler.now_ns, True
            try:
                await asyncio.sleep(rng.random() * CLEANUP_S_MAX)
            finally:
                host.busy -= 1
            raise
        host.busy -= 1
        execution.ended_ns = self._scheduler.now_ns
        if order.executions.index(execution) < order.failures:
            raise ConnectionError("the oven is cold")
        execution.has_returned = True
        return execution.serial

    def _crash(self, node: str, host: _Host) -> None:
        if self._hosts.get(node) is host:
            self._mesh.crash_host(node)

    def _begin(self, order: Order, name: str) -> Execution:
        self._note_leases()
        node, is_open, now_ns = self._mesh.nodes.get(name), self._mesh.network.is_open, self._scheduler.now_ns
        # A link outlives its path until its idle timeout.
        linked = {
            other
            for other in self._mesh.names
            if node is not None
            and node.engine.runtime.reports.reaches(other)
            and is_open(name, other)
            and is_open(other, name)
        }
        was_isolated = name in self._isolated_ns and self._isolated_ns[name] + NOTICE_NS > now_ns
        execution = Execution(
            serial=len(self._executions), node=name, began_ns=now_ns, linked=linked, was_isolated=was_isolated
        )
        self._executions.append(execution)
        order.executions.append(execution)
        return execution

    def _just_begun(self, node: str) -> list[Execution]:
        """Returns the executions at a node that other nodes need not know of yet."""
        since_ns = self._scheduler.now_ns - NOTICE_NS
        return [each for each in self._executions if each.node == node and each.began_ns > since_ns]

    def _path_changed(self, path: Path, is_open: bool) -> None:
        if not is_open:
            for here, there in (path, path[::-1]):
                for execution in self._just_begun(here):
                    execution.linked.discard(there)

    # --- outcomes

    def _reported(self, order: Order, node: SimulatedNode, job: Job) -> None:
        self._note_leases()
        self._add_report(order, node, job)

    def _add_report(self, order: Order, node: SimulatedNode, job: Job) -> None:
        voters = len(node.engine.replica.lease.voters)
        report = Report(
            node=node.name,
            at_ns=self._scheduler.now_ns,
            outcome=_outcome_of(job),
            generation=job.generation,
            voters=voters,
            decider=job.node if self._is_local(order, job) or voters <= 2 or job.label.startswith(FAILOVER) else "",
            is_local=self._is_local(order, job),
            is_provisional=self._is_provisional(order, job),
        )
        order.reports.append(report)

    def _is_local(self, order: Order, job: Job) -> bool:
        """Whether a job was accepted without a majority. The job's flag counts only if the network can explain it."""
        return job.is_local and not self._was_submitted_in_a_majority(order)

    def _was_submitted_in_a_majority(self, order: Order) -> bool:
        now_ns = self._scheduler.now_ns
        if any(now_ns < at_ns + NOTICE_NS + SECOND_NS for at_ns in order.submitted_at.values()):
            # The periodic samples do not cover the interval yet, and an early outcome must be judged too.
            self._connectivity.sample(self._mesh, self._history, now_ns)
        return all(
            node in self._connectivity.majority_throughout(at_ns - NOTICE_NS, min(at_ns + NOTICE_NS, now_ns))
            for node, at_ns in order.submitted_at.items()
        )

    def _is_provisional(self, order: Order, job: Job) -> bool:
        """Whether an outcome was decided in a partition in which another node may decide too."""
        if job.label.startswith(FAILOVER):  # exactly two voters, one of which has missed the other
            return self._survived_ns >= min(order.submitted_at.values())
        return self._is_local(order, job) and len(order.submitted_at) > 1

    def _apply_limits(self, order: Order) -> None:
        """Marks the anomalies that faults excuse: outcomes on lost disks, and takeovers from missing nodes."""
        now_ns, since_ns = self._scheduler.now_ns, min(order.submitted_at.values(), default=0)
        wiped = {name for name, at_ns in self._history.wipes if at_ns >= since_ns}
        has_run_apart = any(each.began_ns <= self._own_mesh_ns.get(each.node, -1) for each in order.executions)
        for report in order.reports:
            is_gone = report.decider in wiped or self._unlisted_ns.get(report.decider, -1) >= since_ns
            report.is_provisional |= is_gone or (bool(wiped) and 2 * len(wiped) >= report.voters)
            # The id may be submitted on the other side of the partition only after this side has reported its outcome.
            report.is_provisional |= (report.is_local or has_run_apart) and len(order.created_at) > 1
        for each in order.executions:
            first_ns, last_ns = each.began_ns - NOTICE_NS, (each.ended_ns or now_ns) + 2 * NOTICE_NS
            each.was_suspected = any(first_ns <= at_ns <= last_ns for at_ns in self._missed_ns.get(each.node, ()))

    # --- sampling

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()
        self._sample()

    def _ready_nodes(self) -> list[SimulatedNode]:
        return [node for node in self._mesh.nodes.values() if node.is_ready]

    def _note_leases(self) -> None:
        for node in self._ready_nodes():
            lease = node.engine.replica.lease
            if lease.state in _WITHOUT_MAJORITY or not lease.voters:
                self._isolated_ns[node.name] = self._scheduler.now_ns
            for other in self._mesh.nodes.keys() - listed_nodes(node.replica) if lease.voters else ():
                self._unlisted_ns[other] = self._scheduler.now_ns
                if self._mesh.nodes[other].replica.lease.voters == {other}:
                    self._own_mesh_ns[other] = self._scheduler.now_ns
            if lease.state is LeaseState.SURVIVOR:
                self._survived_ns = self._scheduler.now_ns

    def _note_missing(self) -> None:
        for node in self._ready_nodes():
            is_current = node.engine.replica.lease.state is LeaseState.CURRENT
            self._current_samples[node.name] = self._current_samples[node.name] + 1 if is_current else 0
            for name in self._hosts:
                if name == node.name:
                    lacks_disk = node.engine.replica.is_read_only or (node.store.is_stuck and node.fitness.is_out)
                    is_missed = lacks_disk or name not in self._mesh.names
                else:
                    is_missed = self._current_samples[node.name] > 3 and not node.engine.runtime.reports.reaches(name)
                if is_missed:
                    self._missed_ns.setdefault(name, []).append(self._scheduler.now_ns)

    def _sample(self) -> None:
        if self._is_closed:
            return
        self._scheduler.after(SECOND_NS, self._sample)
        self._note_leases()
        self._note_missing()
        self._connectivity.sample(self._mesh, self._history, self._scheduler.now_ns)
        waiting = list(self._waiting_beside_a_free_slot())
        self._stalls = {number: self._stalls.get(number, 0) + 1 for number in waiting}
        for number in waiting:
            if self._stalls[number] == STALL_SAMPLES:
                self._violations.append(f"job-{number} was due for {STALL_SAMPLES} s while a host had a free slot")

    def _waiting_beside_a_free_slot(self) -> Iterator[int]:
        """Yields the due jobs, if all nodes are healthy and linked and a host has a free slot."""
        nodes, now_ns, is_open = self._ready_nodes(), self._scheduler.now_ns, self._mesh.network.is_open
        if self._history.all_stalled_ns(now_ns - SECOND_NS, now_ns):
            return
        for node in nodes:
            replica = node.engine.replica
            if replica.is_read_only or replica.lease.state is not LeaseState.CURRENT or replica.lagging:
                return
            if not all(
                node.engine.runtime.reports.reaches(other.name) and is_open(node.name, other.name)
                for other in nodes
                if other is not node
            ):
                return
        if not any(self._has_free_slot(node, nodes) for node in nodes):
            return
        for order in self._orders:
            for node in nodes if order.number not in self._ended else ():
                job = node.engine.runtime.jobs.find(order.id)
                if job is not None and job.is_final:
                    self._ended.add(order.number)
                elif job is not None and job.node == node.name and _needs_only_a_slot(job):
                    if node.engine.replica.peek(job.call_key) is not None or self._is_on_a_disk(order):
                        yield order.number  # otherwise its argument was lost before it had replicated
                    break

    def _has_free_slot(self, node: SimulatedNode, nodes: list[SimulatedNode]) -> bool:
        """Whether a node's host runs fewer handlers than it may, and all other nodes know of that host."""
        host = self._hosts.get(node.name)
        if host is None or host.node is not node or host.busy >= self._plan.limit:
            return False
        is_offered = any(offer.address == OVEN and offer.job_hosts for offer in node.engine.runtime.reports.offers())
        return is_offered and all(node.name in other.known_to_offer() for other in nodes if other is not node)

    def stop(self) -> None:
        """Stops the clients, and shortens later executions so that the queue drains before the run ends."""
        self._job_ns_max = min(self._job_ns_max, SECOND_NS)
        for client in self._clients:
            client.stop()
        # The last request cancels a running job, so that no later request can hide a missed wake-up of the queue.
        for order in self._orders:
            if order.executions and not order.executions[-1].ended_ns and not order.is_poison:
                self.endpoint.send(self.endpoint.cancel, order.executions[-1].node, order)
                break

    def close(self) -> None:
        """Ends the sampling."""
        self._is_closed = True

    def lost(self, node: SimulatedNode) -> None:
        """Records that a node's process has ended, which justifies a takeover of its jobs."""
        self._missed_ns.setdefault(node.name, []).append(self._scheduler.now_ns)
        for execution in self._just_begun(node.name):
            execution.linked.clear()

    # --- verdict

    def awaited_voters(self) -> set[str]:
        """Returns the departed voters that own an unfinished job that was accepted without a majority."""
        found = [
            (order, node.engine.runtime.jobs.find(order.id))
            for node in self._ready_nodes()[:1]
            for order in self._orders
        ]
        owners = {job.node for order, job in found if job and self._is_local(order, job) and not job.is_final}
        return owners - {*self._mesh.names}

    def unfinished(self) -> list[str]:
        """Returns acknowledged jobs that have no outcome yet."""
        return [text for order in self._orders for text in self._unfinished(order)][:3]

    def _is_on_a_disk(self, order: Order) -> bool:
        """Whether a running node has acknowledged the job and has not lost its disk since."""
        now_ns = self._scheduler.now_ns
        return any(
            name in self._mesh.nodes and not self._history.wipes_between(name, order.submitted_at[name], now_ns)
            for name in order.accepted_at
        )

    def _unfinished(self, order: Order) -> Iterator[str]:
        if not self._is_on_a_disk(order):
            return
        for node in self._ready_nodes():
            job = node.engine.runtime.jobs.find(order.id)
            if job is None and len(self._mesh.nodes) < len(self._mesh.names):
                return  # the only copy may be on the node that is down
            if job is not None and job.due_ms > node.engine.agreed_ms() + DELAY_MS_MAX:
                return  # the voters' clock is wrong, or the node that set the due time had no reading of it
            if job is not None and self._waits_for_a_stopped_node(node, order, job):
                return
            if job is None or not job.is_final:
                yield f"{order.id} is {job and (job.phase.value, job.node, job.label)} on {node.name}"
                return

    def _waits_for_a_stopped_node(self, node: SimulatedNode, order: Order, job: Job) -> bool:
        """Whether a node is down that the job may need: for a majority, as its local owner, or for its call."""
        if len(self._mesh.nodes) == len(self._mesh.names):
            return False
        if any(each.engine.replica.lease.state is LeaseState.ISOLATED for each in self._ready_nodes()):
            return True
        voters = node.engine.replica.lease.voters
        has_survivor = len(voters) <= 2 and job.node in voters
        is_protected = self._is_local(order, job) and job.node not in self._mesh.nodes and not has_survivor
        return is_protected or (not job.is_final and node.engine.replica.peek(job.call_key) is None)

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        found = list(self._violations)
        self._note_leases()
        for order in self._orders:
            for node in self._ready_nodes():
                job = node.engine.runtime.jobs.find(order.id)
                if job is not None and job.is_final:
                    self._add_report(order, node, job)
            self._apply_limits(order)
            found += self._unfinished(order)
            found += job_checks.justified_outcomes(order)
            found += job_checks.one_outcome(order)
            found += job_checks.no_start_after_the_end(order)
            found += job_checks.one_execution_at_a_time(order)
            found += job_checks.healthy_owners_keep_their_jobs(order)
            if was_fault_free:
                found += (job_checks.poison_is_isolated if self._plan.poison else job_checks.no_repeat_without_faults)(
                    order
                )
        return [f"jobs: {text}" for text in found[:10]]

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        outcomes = Counter(order.reports[-1].outcome for order in self._orders if order.reports)
        return {
            "job.submitted": len(self._orders),
            "job.again": sum(len(order.executions[1:]) for order in self._orders),
            "job.cancelled": outcomes[CANCELLED],
            "job.timed_out": outcomes["timeout"],
            "job.resubmitted": sum(len(order.submitted_at) > 1 for order in self._orders),
        }


def _needs_only_a_slot(job: Job) -> bool:
    """Whether a job waits only for a free slot.

    A job that is suspected of crashing hosts also needs a host without another such job, and a due time depends on
    clocks that may be wrong.
    """
    return job.phase is JobPhase.WAITING and job.due_ms == 0 and not job.is_suspect and job.ending is None


def _outcome_of(job: Job) -> int | str:
    if job.failure is not None:
        return CANCELLED if job.failure == CANCELLATION else job.failure.code.name.lower()
    assert job.answer is not None
    return int(payloads.decode(*job.answer))
