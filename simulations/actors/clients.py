"""Clients of single-activation actors, and the endpoints that pass their calls to a node without gRPC."""

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra, ReplyColumns
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler
from crdtmesh.wire import payloads
from simulations.actors.actors import NOTE, addresses
from simulations.actors.history import ActorCall, ActorHistory
from simulations.clients.history import Outcome, outcome_of_failure
from simulations.clients.thinking import ThinkingClient
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan
from simulations.world.node import SimulatedNode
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

    def submit(self, call: ActorCall, done: Answered) -> None:
        """Submits a call. `done` is called exactly once, even if the node dies."""
        self._open[call.number] = (call, done)
        self._node.when_ready(partial(self._begin, call))

    def lost(self) -> None:
        """Ends all open calls with an unknown outcome, because the node's process has ended."""
        for number in list(self._open):
            self._complete(number, Outcome.UNKNOWN, "the node is gone")

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Passes the engine's replies to the waiting clients."""
        for number in columns.ids:
            self._complete(number, Outcome.OK, "")
        for failure in columns.failures:
            self._complete(failure.id, *outcome_of_failure(failure))

    def _begin(self, call: ActorCall) -> None:
        self._node.loop.call_soon(self._invoke, call)

    def _invoke(self, call: ActorCall) -> None:
        type_url, payload = payloads.encode(call.number)
        extra = None
        if call.operation_id:
            extra = CallExtra({OPERATION_METADATA: call.operation_id}, None)
        elif call.delay_ms:
            call.due_ms = self._node.wall_ms() + call.delay_ms
            extra = CallExtra({}, None, scheduled_ms=call.due_ms)
        invocation = (call.number, call.actor, NOTE, type_url, payload, call.timeout_ms, extra)
        self._node.engine.woken().invoke(self._caller, [invocation])

    def _complete(self, number: int, outcome: Outcome, reason: str) -> None:
        entry = self._open.pop(number, None)
        if entry is None:
            return
        call, done = entry
        if outcome is Outcome.OK:
            call.needed = len(self._node.replica.voters(SYSTEM)) // 2 + 1
        call.outcome, call.reason, call.completed_ns = outcome, reason, self._scheduler.now_ns
        self._trace.note("answer", self._node.name, number, outcome, reason)
        # Run the client's callback outside this node's loop.
        self._scheduler.after(0, partial(done, call))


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

    def submit(self, call: ActorCall, done: Answered) -> None:
        """Passes a call to its node. A node that is down refuses it."""
        self._trace.note("ask", call.node, call.number, call.actor.name, call.delay_ms)
        node = self._mesh.nodes.get(call.node)
        if node is None:
            call.outcome, call.reason = Outcome.FAILED, "the node is down"
            call.completed_ns = self._scheduler.now_ns
            self._scheduler.after(REFUSAL_NS, partial(done, call))
            return
        known = self._endpoints.get(call.node)
        if known is None or known[0] is not node:
            endpoint = CallEndpoint(node, scheduler=self._scheduler, trace=self._trace)
            known = self._endpoints[call.node] = (node, endpoint)
        known[1].submit(call, done)

    def lost(self, node: SimulatedNode) -> None:
        """Ends the open calls at a node whose process has ended."""
        known = self._endpoints.get(node.name)
        if known is not None and known[0] is node:
            known[1].lost()


class ActorClient(ThinkingClient):
    """A client of actors that makes one call at a time."""

    def __init__(
        self,
        plan: ActorPlan,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        endpoints: CallEndpoints,
        actor_history: ActorHistory,
    ) -> None:
        super().__init__(plan, endpoints, rng=rng, scheduler=scheduler)
        self._plan = plan
        self._endpoints = endpoints
        self._actor_history = actor_history
        self._actors = addresses(plan)

    def _call(self) -> None:
        rng, plan = self._rng, self._plan
        call = ActorCall(
            number=len(self._actor_history.calls),
            node=self._node,
            actor=self._named(rng.choice(self._actors)),
            delay_ms=rng.randint(1, plan.later_ms_max) if rng.random() < plan.later else 0,
            timeout_ms=rng.randint(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX),
            invoked_ns=self._scheduler.now_ns,
        )
        if plan.outbox_share and not call.delay_ms and rng.random() < plan.outbox_share:
            call.rings, call.operation_id = True, f"ask-{call.number}" if rng.random() < REPEATED else ""
        self._actor_history.calls.append(call)
        self._endpoints.submit(call, self._answered)

    def _answered(self, call: ActorCall) -> None:
        """Retries a call with an unknown outcome under its operation id, at random nodes, until it succeeds."""
        call.had_unknown_outcome = call.had_unknown_outcome or call.outcome is Outcome.UNKNOWN
        if call.operation_id and call.had_unknown_outcome and call.outcome is not Outcome.OK:
            call.outcome, call.node = Outcome.OPEN, self._rng.choice(self._endpoints.names)
            call.actor = self._named_for_retry(call.actor)
            self._scheduler.after(AGAIN_NS, partial(self._endpoints.submit, call, self._answered))
        else:
            self._think()

    def _named_for_retry(self, actor: ActorAddress) -> ActorAddress:
        """Names the template again if no call has succeeded, because an instance may not exist until one has."""
        calls = self._actor_history.calls
        if any(each.actor.name == actor.name and each.outcome is Outcome.OK and not each.delay_ms for each in calls):
            return actor
        return next(each for each in self._actors if each.name == actor.name)

    def _named(self, actor: ActorAddress) -> ActorAddress:
        is_known = any(run.name == actor.name for run in reversed(self._actor_history.runs))
        return actor._replace(parent="") if is_known and self._rng.random() < BARE else actor


def calls_by_actor(actor_history: ActorHistory) -> Mapping[str, list[ActorCall]]:
    """Returns the calls of each actor, by the actor's name."""
    found: dict[str, list[ActorCall]] = {}
    for call in actor_history.calls:
        found.setdefault(call.actor.name, []).append(call)
    return found
