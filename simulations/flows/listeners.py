"""Clients that subscribe to a topic through the production `Subscribe` servicer, without gRPC."""

import asyncio
import random
from collections.abc import Sequence
from typing import Any, Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from simulations.flows.actors import TOPIC
from simulations.flows.endpoint import Nodes
from simulations.flows.history import FlowHistory, Received, Subscription
from simulations.runs.plan import FlowPlan
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace

AWAY_NS_MAX: Final = 2 * SECOND_NS


class ChannelClient(EdgeContext):
    """A client that subscribes for the whole run, moving from node to node."""

    def __init__(
        self,
        number: int,
        plan: FlowPlan,
        mesh: Nodes,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        trace: Trace,
        flow_history: FlowHistory,
    ) -> None:
        super().__init__()
        self._number = number
        self._plan = plan
        self._mesh = mesh
        self._rng = rng
        self._scheduler = scheduler
        self._trace = trace
        self._flow_history = flow_history
        self._are_faults_stopped = False
        self._node: SimulatedNode | None = None
        self._session: Subscription | None = None
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Subscribes at a running node, or tries again later if there is none."""
        ready = [node for node in self._mesh.nodes.values() if node.is_ready]
        if not ready:
            self._reconnect()
            return
        self._node = node = self._rng.choice(ready)
        self._session = Subscription(subscriber=self._number, node=node.name)
        self._flow_history.sessions.append(self._session)
        node.loop.call_soon(self._listen, node)

    def stop_faults(self) -> None:
        """Stops moving between nodes."""
        self._are_faults_stopped = True

    def lost(self, node: SimulatedNode) -> None:
        """Ends the subscription if it is at this node, whose process has ended."""
        if self._node is node:
            self._close()

    @property
    def is_listening(self) -> bool:
        """Whether a node has confirmed the subscription."""
        return self._session is not None and self._session.opened_ns is not None

    # --- called by the node

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str]]) -> None:
        """Records that the node has confirmed the subscription."""
        del initial_metadata
        if self._session is not None:
            self._session.opened_ns = self._scheduler.now_ns

    async def write(self, message: Any) -> None:
        """Records a message. Afterwards the client may disconnect."""
        if self._session is None:
            return
        number = payloads.decode(message.value.type_url, message.value.value)
        self._session.received.append(Received(number, message.publisher.name, message.lagged))
        self._trace.note("heard", self._session.node, self._number, number)
        if not self._are_faults_stopped and self._rng.random() < self._plan.away:
            task = self._task
            self._close()
            if task is not None:
                task.cancel()

    def _listen(self, node: SimulatedNode) -> None:
        self._task = node.loop.create_task(self._serve(node))

    async def _serve(self, node: SimulatedNode) -> None:
        try:
            await node.calls.edge.actors.Subscribe(actors_pb2.SubscribeRequest(topic=TOPIC), self)
        except Aborted:
            self._close()

    # --- inside

    def _close(self) -> None:
        if self._session is not None:
            self._session.closed_ns = self._scheduler.now_ns
            self._node = self._session = self._task = None
            self._reconnect()

    def _reconnect(self) -> None:
        self._scheduler.after(self._rng.randint(1, AWAY_NS_MAX), self.start)
