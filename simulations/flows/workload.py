"""The workload of workflows and topics in one run: clients, actors, subscribers and final states."""

import random
from collections.abc import Collection, Mapping
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import Scheduler, SeedStreams
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, SET, FlowHandlers
from simulations.flows.checks import check_flows
from simulations.flows.clients import FlowClient, ListenerCheck
from simulations.flows.endpoint import FlowEndpoint, Nodes
from simulations.flows.history import FlowHistory
from simulations.flows.listeners import ChannelClient
from simulations.runs.plan import FlowPlan
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

CLERK_KEY: Final = EntryKey(CLERK.system, CLERK.name, SET)


class FlowWork(Workload):
    """The workflow and topic workload of a run.

    Attributes:
        flow_history: the recorded history.
    """

    def __init__(
        self,
        plan: FlowPlan,
        mesh: Nodes,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        self.flow_history = flow_history = FlowHistory()
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._endpoint = endpoint = FlowEndpoint(mesh, scheduler=scheduler, trace=trace)
        self._clients = [
            FlowClient(
                plan,
                mesh,
                rng=streams.stream("errands", number),
                scheduler=scheduler,
                endpoint=endpoint,
                flow_history=flow_history,
            )
            for number in range(plan.clients)
        ]
        self._subscribers = [
            ChannelClient(
                number,
                plan,
                mesh,
                rng=streams.stream("ear", number),
                scheduler=scheduler,
                trace=trace,
                flow_history=flow_history,
            )
            for number in range(plan.subscribers)
        ]
        self._listener_check = ListenerCheck(
            mesh, scheduler=scheduler, endpoint=endpoint, flow_history=flow_history, history=history
        )

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actors on a host."""
        del rng, clock
        FlowHandlers(node, flow_history=self.flow_history, scheduler=self._scheduler).declare(system)

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()
        for subscriber in self._subscribers:
            subscriber.start()

    def stop(self) -> None:
        """Stops the clients, and starts the final broadcasts that every subscriber must receive."""
        for client in self._clients:
            client.stop()
        for subscriber in self._subscribers:
            subscriber.stop_faults()
        self._listener_check.begin()

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls and subscriptions at a node whose process has ended."""
        self._endpoint.lost(node)
        for subscriber in self._subscribers:
            subscriber.lost(node)

    def unfinished(self) -> list[str]:
        """Reports unanswered calls, and final broadcasts that a subscriber has not received yet."""
        if any(flow.outcome is Outcome.OPEN for flow in reversed(self.flow_history.flows)):
            return ["a flow has no reply yet"]
        return self._listener_check.missing()

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        del was_fault_free
        finals = {name: _stored_numbers(node) for name, node in self._mesh.nodes.items() if node.is_ready}
        return check_flows(self.flow_history, self._history, finals)

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        received = sum(len(session.received) for session in self.flow_history.sessions)
        return {
            "flow.errands": len(self.flow_history.flows),
            "flow.steps": len(self.flow_history.steps),
            "flow.heard": received,
        }


def _stored_numbers(node: SimulatedNode) -> Collection[int]:
    view = node.replica.read(CLERK_KEY)
    value = None if view is None else view.value()
    return frozenset(int(str(number)) for number in value) if isinstance(value, tuple | list) else frozenset()
