"""Clients that submit jobs, and later resubmit, cancel, retry and await them at any node."""

import random
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from crdtmesh.common.call_metadata import JOB_METADATA, JOB_NEW_METADATA, JOB_PRIORITY_METADATA, JOB_TIMEOUT_METADATA
from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.jobs import job_state
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.ports import CommitLost
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.workflow import NO_DELAY
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import JobRequest
from simulations.clients.thinking import ThinkingClient
from simulations.flows.endpoint import TIMEOUT_MS, Nodes
from simulations.flows.job_history import ATTEMPTS, BAKE, OVEN, Order
from simulations.runs.plan import JobPlan
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace

RESULT_WAIT_MS: Final = 20_000
DELAY_MS_MAX: Final = 5_000

_Request = Callable[[SimulatedNode, Order], Coroutine[Any, Any, None]]


class JobEndpoint:
    """Sends requests about jobs to the edge of a node.

    Args:
        reported: called when a node has given a client the outcome of a job.
    """

    def __init__(self, mesh: Nodes, scheduler: Scheduler, trace: Trace, reported: Callable[..., None]) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._trace = trace
        self._reported = reported
        self._access = Access("simulation")
        self._pending: dict[str, tuple[SimulatedNode, PendingCalls]] = {}

    def send(self, request: _Request, name: str, order: Order) -> None:
        """Makes a request at a node, if that is running. Nothing waits for the response."""
        node = self._mesh.nodes.get(name)
        if node is not None and node.is_ready:
            self._trace.note("job", name, order.number, request.__name__)
            node.loop.call_soon(lambda: node.loop.create_task(request(node, order)))

    async def submit(self, node: SimulatedNode, order: Order) -> None:
        """Submits a job. Only the very first submission of a generated id says that it is new."""
        at_ms = await node.engine.await_delay_start_ms() + order.delay_ms if order.delay_ms else NO_DELAY
        metadata = {JOB_METADATA: order.id, JOB_PRIORITY_METADATA: str(order.priority)}
        if not order.is_named and not order.submitted_at:
            metadata[JOB_NEW_METADATA] = order.id
        if order.timeout_ms:
            metadata[JOB_TIMEOUT_METADATA] = str(order.timeout_ms)
        if node.engine.runtime.jobs.find(order.id) is None:
            order.created_at.add(node.name)
        order.submitted_at.setdefault(node.name, self._scheduler.now_ns)
        type_url, payload = payloads.encode(order.number)
        extra = CallExtra(metadata, None, scheduled_ms=at_ms)
        reply = await self._calls_of(node).invoke(
            OVEN, BAKE, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=extra
        )
        if not isinstance(reply, CallFailure):
            order.accepted_at.add(node.name)

    async def result(self, node: SimulatedNode, order: Order) -> None:
        """Waits for the outcome of a job."""
        await self._send(node, order, JobRequest(id=order.id, until_end=True, wait_ms=RESULT_WAIT_MS))

    async def cancel(self, node: SimulatedNode, order: Order) -> None:
        """Cancels a job."""
        order.is_cancelled = True
        await self._send(node, order, JobRequest(id=order.id, cancel=True))

    async def retry(self, node: SimulatedNode, order: Order) -> None:
        """Retries a job if it is a dead letter."""
        order.is_retried = True
        await self._calls_of(node).ask(lambda calls, caller, number: calls.retry(caller, number, order.id))

    async def _send(self, node: SimulatedNode, order: Order, request: JobRequest) -> None:
        try:
            state = await job_state(node.engine, self._calls_of(node), self._access, request)
        except Failed, CommitLost:
            return
        job = node.engine.runtime.jobs.find(order.id)
        if job is not None and state.phase in ("done", "failed") and state.version == job.version:
            self._reported(order, node, job)

    def _calls_of(self, node: SimulatedNode) -> PendingCalls:
        known = self._pending.get(node.name)
        if known is None or known[0] is not node:
            known = self._pending[node.name] = (node, PendingCalls(node.engine))
        return known[1]


class JobClient(ThinkingClient):
    """Submits one job after the other, and plans further requests for each."""

    def __init__(
        self,
        plan: JobPlan,
        mesh: Nodes,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        endpoint: JobEndpoint,
        orders: list[Order],
    ) -> None:
        super().__init__(plan, mesh, rng=rng, scheduler=scheduler)
        self._plan = plan
        self._endpoint = endpoint
        self._orders = orders

    def _call(self) -> None:
        rng, endpoint, job_ns = self._rng, self._endpoint, self._plan.job_ns_max
        order = Order(
            number=len(self._orders),
            is_named=rng.random() < 0.5,
            priority=rng.choice((0, 0, 0, 5, -5)),
            delay_ms=rng.randint(1, DELAY_MS_MAX) if rng.random() < 0.1 else 0,
            timeout_ms=rng.randint(1, job_ns // MILLISECOND_NS) if rng.random() < 0.1 else 0,
            failures=rng.randint(1, ATTEMPTS) if rng.random() < 0.15 else 0,
            is_poison=rng.random() < self._plan.poison,
        )
        self._orders.append(order)
        endpoint.send(endpoint.submit, self._node, order)
        self._later(endpoint.result, order, 0, self._node)
        self._later(endpoint.result, order, 2 * job_ns)
        self._later(endpoint.result, order, 30 * SECOND_NS)
        if rng.random() < 0.3:
            # Only a chosen id can be submitted at two nodes at once.
            again = partial(self._later, endpoint.submit, order, rng.choice((0, job_ns, 30 * SECOND_NS)))
            self._scheduler.after(0 if order.is_named else SECOND_NS, again)
        if rng.random() < self._plan.cancels:
            self._later(endpoint.cancel, order, job_ns)
        if order.failures == ATTEMPTS:
            self._later(endpoint.retry, order, 30 * SECOND_NS)
        self._think()

    def _later(self, request: _Request, order: Order, most_ns: int, node: str = "") -> None:
        send = partial(self._send, request, node or self._rng.choice(self._mesh.names), order)
        self._scheduler.after(self._rng.randint(0, most_ns), send)

    def _send(self, request: _Request, node: str, order: Order) -> None:
        if not self._is_stopped:
            self._endpoint.send(request, node, order)
