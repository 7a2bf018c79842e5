"""Passes flows (client calls that start a workflow) to each node's servicer, without gRPC."""

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.testing.cluster.world.network import Network
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler
from crdtmesh.wire import payloads
from simulations.clients.history import Outcome, outcome_of_failure
from simulations.flows.history import Flow
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace

REFUSAL_NS: Final = MILLISECOND_NS
TIMEOUT_MS: Final = 10_000

Answered = Callable[[Flow], None]


class Nodes(Protocol):
    """The mesh, as clients see it."""

    names: list[str]
    nodes: dict[str, SimulatedNode]
    network: Network


class FlowEndpoint:
    """Delivers flows (client calls that start a workflow) to their nodes, and reports the outcomes."""

    def __init__(self, mesh: Nodes, *, scheduler: Scheduler, trace: Trace) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._trace = trace
        # The pending calls of each node process, created at its first call.
        self._pending: dict[str, tuple[SimulatedNode, PendingCalls]] = {}
        self._open: dict[int, tuple[SimulatedNode, Flow, Answered]] = {}

    def submit(self, flow: Flow, done: Answered) -> None:
        """Passes a flow to its node. `done` is called exactly once, even if the node dies."""
        self._trace.note("errand", flow.node, flow.number, flow.actor.name, flow.way)
        node = self._mesh.nodes.get(flow.node)
        if node is None:
            flow.outcome, flow.reason = Outcome.FAILED, "the node is down"
            flow.completed_ns = self._scheduler.now_ns
            self._scheduler.after(REFUSAL_NS, partial(done, flow))
            return
        self._open[flow.number] = (node, flow, done)
        node.when_ready(partial(self._begin, node, flow))

    def lost(self, node: SimulatedNode) -> None:
        """Ends the open flows at a node whose process has ended."""
        for at, flow, _ in list(self._open.values()):
            if at is node:
                self._complete(flow, Outcome.UNKNOWN, "the node is gone")

    def _begin(self, node: SimulatedNode, flow: Flow) -> None:
        node.loop.call_soon(lambda: node.loop.create_task(self._send(node, flow)))

    async def _send(self, node: SimulatedNode, flow: Flow) -> None:
        type_url, payload = payloads.encode(flow.number)
        reply = await self._calls_of(node).invoke(
            flow.actor, flow.action, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=None
        )
        if isinstance(reply, CallFailure):
            self._complete(flow, *outcome_of_failure(reply))
        else:
            flow.answer = payloads.decode(*reply)
            self._complete(flow, Outcome.OK, "")

    def _calls_of(self, node: SimulatedNode) -> PendingCalls:
        known = self._pending.get(node.name)
        if known is None or known[0] is not node:
            known = self._pending[node.name] = (node, PendingCalls(node.engine))
        return known[1]

    def _complete(self, flow: Flow, outcome: Outcome, reason: str) -> None:
        entry = self._open.pop(flow.number, None)
        if entry is None:
            return
        flow.outcome, flow.reason, flow.completed_ns = outcome, reason, self._scheduler.now_ns
        self._trace.note("errand_ended", flow.node, flow.number, outcome, reason)
        # Run the client's callback outside this node's loop.
        self._scheduler.after(0, partial(entry[2], flow))
