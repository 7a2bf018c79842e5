"""Clients of single-activation actors, and the endpoints that pass their calls to a node without gRPC."""

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra, ReplyColumns
from crdtmesh.wire import payloads
from simulations.actors.actors import NOTE, addresses
from simulations.actors.history import ActorCall, ActorHistory
from simulations.clients.history import Outcome, told_by
from simulations.clients.thinking import ThinkingClient
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan
from simulations.world.node import SimulatedNode
from simulations.world.scheduler import MILLISECOND_NS, Scheduler
from simulations.world.trace import Trace

TIMEOUT_MS_MIN: Final = 2_000
TIMEOUT_MS_MAX: Final = 20_000
REFUSAL_NS: Final = MILLISECOND_NS
AGAIN_NS: Final = 100 * MILLISECOND_NS

# Of the calls that request a delayed call, the share that is retried until its outcome is known.
REPEATED: Final = 0.7

# Probability that a known instance is addressed by its own name alone, without its template.
BARE: Final = 0.5

Answered = Callable[[ActorCall], None]


class Nodes(Protocol):
    """The mesh, as the clients see it."""

    nodes: dict[str, SimulatedNode]

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""
        ...


class CallEndpoint:
    """Passes actor calls to the engine of one node process."""

    def __init__(self, node: SimulatedNode, *, scheduler: Scheduler, trace: Trace) -> None:
        self._node = node
        self._scheduler = scheduler
        self._trace = trace
        self._open: dict[int, tuple[ActorCall, Answered]] = {}
        node.when_ready(self._arrive)

    def _arrive(self) -> None:
        self._caller = self._node.engine.open_caller(self)

    def submit(self, ask: ActorCall, done: Answered) -> None:
        """Submits a call. `done` is called exactly once, even if the node dies."""
        self._open[ask.number] = (ask, done)
        self._node.when_ready(partial(self._begin, ask))

    def lost(self) -> None:
        """Ends all open calls with an unknown outcome, because the node's process has ended."""
        for number in list(self._open):
            self._complete(number, Outcome.UNKNOWN, "the node is gone")

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Passes the engine's replies to the waiting clients."""
        for number in columns.ids:
            self._complete(number, Outcome.OK, "")
        for failure in columns.failures:
            self._complete(failure.id, *told_by(failure))

    def _begin(self, ask: ActorCall) -> None:
        self._node.loop.call_soon(self._invoke, ask)

    def _invoke(self, ask: ActorCall) -> None:
        type_url, payload = payloads.encode(ask.number)
        extra = None
        if ask.operation_id:
            extra = CallExtra({OPERATION_METADATA: ask.operation_id}, None)
        elif ask.later_ms:
            ask.due_ms = self._node.wall_ms() + ask.later_ms
            extra = CallExtra({}, None, scheduled_ms=ask.due_ms)
        call = (ask.number, ask.actor, NOTE, type_url, payload, ask.timeout_ms, extra)
        self._node.engine.woken().invoke(self._caller, [call])

    def _complete(self, number: int, outcome: Outcome, reason: str) -> None:
        entry = self._open.pop(number, None)
        if entry is None:
            return
        ask, done = entry
        if outcome is Outcome.OK:
            ask.needed = len(self._node.replica.voters(SYSTEM)) // 2 + 1
        ask.outcome, ask.reason, ask.completed_ns = outcome, reason, self._scheduler.now_ns
        self._trace.note("answer", self._node.name, number, outcome, reason)
        # Run the client's callback outside this node's loop.
        self._scheduler.after(0, partial(done, ask))


class CallEndpoints:
    """The endpoints of all nodes; one for each node process."""

    def __init__(self, mesh: Nodes, *, scheduler: Scheduler, trace: Trace) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._trace = trace
        self._endpoints: dict[str, tuple[SimulatedNode, CallEndpoint]] = {}

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""
        return self._mesh.names

    def submit(self, ask: ActorCall, done: Answered) -> None:
        """Passes a call to its node. A node that is down refuses it."""
        self._trace.note("ask", ask.node, ask.number, ask.actor.name, ask.later_ms)
        node = self._mesh.nodes.get(ask.node)
        if node is None:
            ask.outcome, ask.reason = Outcome.FAILED, "the node is down"
            ask.completed_ns = self._scheduler.now_ns
            self._scheduler.after(REFUSAL_NS, partial(done, ask))
            return
        known = self._endpoints.get(ask.node)
        if known is None or known[0] is not node:
            endpoint = CallEndpoint(node, scheduler=self._scheduler, trace=self._trace)
            known = self._endpoints[ask.node] = (node, endpoint)
        known[1].submit(ask, done)

    def lost(self, node: SimulatedNode) -> None:
        """Ends the open calls at a node whose process has ended."""
        known = self._endpoints.get(node.name)
        if known is not None and known[0] is node:
            known[1].lost()


class ActorClient(ThinkingClient):
    """A client of actors that makes one call at a time."""

    def __init__(
        self, plan: ActorPlan, *, rng: random.Random, scheduler: Scheduler, endpoints: CallEndpoints, book: ActorHistory
    ) -> None:
        super().__init__(plan, endpoints, rng=rng, scheduler=scheduler)
        self._plan = plan
        self._endpoints = endpoints
        self._book = book
        self._actors = addresses(plan)

    def _call(self) -> None:
        rng, plan = self._rng, self._plan
        ask = ActorCall(
            number=len(self._book.asks),
            node=self._node,
            actor=self._named(rng.choice(self._actors)),
            later_ms=rng.randint(1, plan.later_ms_max) if rng.random() < plan.later else 0,
            timeout_ms=rng.randint(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX),
            invoked_ns=self._scheduler.now_ns,
        )
        if plan.asking and not ask.later_ms and rng.random() < plan.asking:
            ask.rings, ask.operation_id = True, f"ask-{ask.number}" if rng.random() < REPEATED else ""
        self._book.asks.append(ask)
        self._endpoints.submit(ask, self._answered)

    def _answered(self, ask: ActorCall) -> None:
        """Retries a call with an unknown outcome under its operation id, at random nodes, until it succeeds."""
        ask.is_unsure = ask.is_unsure or ask.outcome is Outcome.UNKNOWN
        if ask.operation_id and ask.is_unsure and ask.outcome is not Outcome.OK:
            ask.outcome, ask.node = Outcome.OPEN, self._rng.choice(self._endpoints.names)
            self._scheduler.after(AGAIN_NS, partial(self._endpoints.submit, ask, self._answered))
        else:
            self._think()

    def _named(self, actor: ActorAddress) -> ActorAddress:
        is_known = any(run.name == actor.name for run in reversed(self._book.runs))
        return actor._replace(parent="") if is_known and self._rng.random() < BARE else actor


def asks_by_actor(book: ActorHistory) -> Mapping[str, list[ActorCall]]:
    """Returns the calls of each actor, by the actor's name."""
    found: dict[str, list[ActorCall]] = {}
    for ask in book.asks:
        found.setdefault(ask.actor.name, []).append(ask)
    return found
