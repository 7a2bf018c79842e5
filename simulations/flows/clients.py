"""Clients that start workflows during faults, and the broadcasts that check every subscriber afterwards."""

import random
from collections.abc import Iterator
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler
from simulations.clients.history import History, Outcome
from simulations.clients.thinking import ThinkingClient
from simulations.flows.actors import CLERK, PAGE, RUNNER, fan
from simulations.flows.endpoint import FlowEndpoint, Nodes
from simulations.flows.history import Flow, FlowHistory, Part, Way
from simulations.runs.plan import FlowPlan

JOINS: Final = 0.15
BROADCAST_SHARE: Final = 0.6
# The most nodes that broadcast after the heal. More would add nothing.
CALLED_MAX: Final = 3
POLL_NS: Final = 50 * MILLISECOND_NS
# A lost message is not redelivered, so a new message is sent after this time.
AGAIN_NS: Final = 500 * MILLISECOND_NS


class FlowClient(ThinkingClient):
    """A client that makes one flow (a call that starts a workflow) at a time."""

    def __init__(
        self,
        plan: FlowPlan,
        mesh: Nodes,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        endpoint: FlowEndpoint,
        flow_history: FlowHistory,
    ) -> None:
        super().__init__(plan, mesh, rng=rng, scheduler=scheduler)
        self._plan = plan
        self._endpoint = endpoint
        self._flow_history = flow_history

    def _call(self) -> None:
        flow = self._draw()
        self._flow_history.flows.append(flow)
        self._endpoint.submit(flow, self._think)

    def _draw(self) -> Flow:
        rng, plan = self._rng, self._plan
        number, now_ns = len(self._flow_history.flows), self._scheduler.now_ns
        if plan.instances and rng.random() < JOINS:
            actor = fan(rng.randrange(plan.instances))
            return Flow(number=number, node=self._node, actor=actor, action=Part.JOIN, invoked_ns=now_ns)
        is_ring = rng.random() < plan.rings
        return Flow(
            number=number,
            node=self._node,
            actor=CLERK,
            effects=rng.randint(0, plan.effects_max),
            broadcasts=rng.random() < BROADCAST_SHARE,
            way=Way.RING if is_ring else rng.choice((Way.NONE, Way.PIPE, Way.FORWARD)),
            fails=rng.random() < plan.failing,
            invoked_ns=now_ns,
        )


class ListenerCheck:
    """After the heal, a few nodes broadcast in turn, and every subscriber must receive each broadcast."""

    def __init__(
        self, mesh: Nodes, *, scheduler: Scheduler, endpoint: FlowEndpoint, flow_history: FlowHistory, history: History
    ) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._endpoint = endpoint
        self._flow_history = flow_history
        self._history = history
        self._received: set[str] = set()
        self._joined: list[str] = []
        self._flow: Flow | None = None

    def begin(self) -> None:
        """Starts the check. It continues until the run ends, so that a node that starts late is called too."""
        self._poll()

    def missing(self) -> list[str]:
        """Returns a message that names the nodes whose broadcast has not reached every subscriber."""
        waiting = [name for name in self._called() if name not in self._received]
        missing_receivers = [] if self._flow is None else list(self._missing_receivers(self._flow))
        return [f"broadcasts from {waiting} have not yet reached {missing_receivers}"] if waiting else []

    def _called(self) -> list[str]:
        return [name for name, node in self._mesh.nodes.items() if node.is_ready][-CALLED_MAX:]

    def _poll(self) -> None:
        if (joined := self.joined()) != self._joined:  # a node has returned that was the only one to know an instance
            self._joined = joined
            self._received.clear()
        flow = self._flow
        if flow is not None and flow.outcome is Outcome.OK and not any(self._missing_receivers(flow)):
            self._received.add(flow.node)
            self._flow = flow = None
        if flow is None or self._scheduler.now_ns - flow.invoked_ns > AGAIN_NS:
            waiting = [name for name in self._called() if name not in self._received]
            self._flow = self._call(waiting[0]) if waiting else None
        self._scheduler.after(POLL_NS, self._poll)

    def _call(self, node: str) -> Flow:
        number, now_ns = len(self._flow_history.flows), self._scheduler.now_ns
        flow = Flow(number=number, node=node, actor=CLERK, broadcasts=True, is_stored=False, invoked_ns=now_ns)
        self._flow_history.flows.append(flow)
        self._endpoint.submit(flow, lambda _: None)
        return flow

    def _missing_receivers(self, flow: Flow) -> Iterator[str]:
        """Yields the subscribers that have not received the flow's broadcast."""
        received = {step.actor for step in reversed(self._flow_history.steps) if step.flow == flow.number}
        yield from (name for name in (RUNNER.name, PAGE.name, *self.joined()) if name not in received)
        for session in self._flow_history.sessions:
            if session.closed_ns is None and not session.has_received(flow.number):
                yield f"subscriber {session.subscriber}"

    def joined(self) -> list[str]:
        """Returns the subscribed instances: their first call was acknowledged, and its node is up and has its disk.

        While that node is down, no other node may know of them.
        """
        flows, now_ns = self._flow_history.flows, self._scheduler.now_ns
        joins = (step for step in self._flow_history.steps if step.part is Part.JOIN)
        known = (step for step in joins if flows[step.flow].outcome is Outcome.OK)
        there = (step for step in known if step.node in self._mesh.nodes)
        lasting = (step for step in there if not self._history.wipes_between(step.node, step.at_ns, now_ns))
        return list(dict.fromkeys(step.actor for step in lasting))
