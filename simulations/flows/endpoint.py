"""Passes errands (client calls that start a workflow) to each node's servicer, without gRPC."""

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire import payloads
from simulations.clients.history import Outcome, told_by
from simulations.flows.history import Errand
from simulations.world.network import Network
from simulations.world.node import SimulatedNode
from simulations.world.scheduler import MILLISECOND_NS, Scheduler
from simulations.world.trace import Trace

REFUSAL_NS: Final = MILLISECOND_NS
TIMEOUT_MS: Final = 10_000

Answered = Callable[[Errand], None]


class Nodes(Protocol):
    """The mesh, as clients see it."""

    names: list[str]
    nodes: dict[str, SimulatedNode]
    network: Network


class ErrandEndpoint:
    """Delivers errands (client calls that start a workflow) to their nodes, and reports the outcomes."""

    def __init__(self, mesh: Nodes, *, scheduler: Scheduler, trace: Trace) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._trace = trace
        # The pending calls of each node process, created at its first call.
        self._pending: dict[str, tuple[SimulatedNode, PendingCalls]] = {}
        self._open: dict[int, tuple[SimulatedNode, Errand, Answered]] = {}

    def submit(self, errand: Errand, done: Answered) -> None:
        """Passes an errand to its node. `done` is called exactly once, even if the node dies."""
        self._trace.note("errand", errand.node, errand.number, errand.actor.name, errand.way)
        node = self._mesh.nodes.get(errand.node)
        if node is None:
            errand.outcome, errand.reason = Outcome.FAILED, "the node is down"
            errand.completed_ns = self._scheduler.now_ns
            self._scheduler.after(REFUSAL_NS, partial(done, errand))
            return
        self._open[errand.number] = (node, errand, done)
        node.when_ready(partial(self._begin, node, errand))

    def lost(self, node: SimulatedNode) -> None:
        """Ends the open errands at a node whose process has ended."""
        for at, errand, _ in list(self._open.values()):
            if at is node:
                self._complete(errand, Outcome.UNKNOWN, "the node is gone")

    def _begin(self, node: SimulatedNode, errand: Errand) -> None:
        node.loop.call_soon(lambda: node.loop.create_task(self._ask(node, errand)))

    async def _ask(self, node: SimulatedNode, errand: Errand) -> None:
        type_url, payload = payloads.encode(errand.number)
        reply = await self._calls_of(node).invoke(
            errand.actor, errand.action, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=None
        )
        if isinstance(reply, CallFailure):
            self._complete(errand, *told_by(reply))
        else:
            errand.answer = payloads.decode(*reply)
            self._complete(errand, Outcome.OK, "")

    def _calls_of(self, node: SimulatedNode) -> PendingCalls:
        known = self._pending.get(node.name)
        if known is None or known[0] is not node:
            known = self._pending[node.name] = (node, PendingCalls(node.engine))
        return known[1]

    def _complete(self, errand: Errand, outcome: Outcome, reason: str) -> None:
        entry = self._open.pop(errand.number, None)
        if entry is None:
            return
        errand.outcome, errand.reason, errand.completed_ns = outcome, reason, self._scheduler.now_ns
        self._trace.note("errand_ended", errand.node, errand.number, outcome, reason)
        # Run the client's callback outside this node's loop.
        self._scheduler.after(0, partial(entry[2], errand))
