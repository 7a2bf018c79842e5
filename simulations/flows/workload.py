"""The workload of workflows and topics in one run: clients, actors, subscribers and final states."""

import random
from collections.abc import Collection, Mapping
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.actors.system import System
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, SET, FlowHandlers
from simulations.flows.checks import check_flows
from simulations.flows.clients import ErrandClient, ListenerCheck
from simulations.flows.endpoint import ErrandEndpoint, Nodes
from simulations.flows.history import FlowHistory
from simulations.flows.listeners import ChannelClient
from simulations.runs.plan import FlowPlan
from simulations.world.clocks import MachineClock
from simulations.world.node import SimulatedNode
from simulations.world.scheduler import Scheduler, SeedStreams
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

CLERK_KEY: Final = EntryKey(CLERK.system, CLERK.name, SET)


class FlowWork(Workload):
    """The workflow and topic workload of a run.

    Attributes:
        book: the recorded history.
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
        self.book = book = FlowHistory()
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._endpoint = endpoint = ErrandEndpoint(mesh, scheduler=scheduler, trace=trace)
        self._clients = [
            ErrandClient(
                plan, mesh, rng=streams.stream("errands", number), scheduler=scheduler, endpoint=endpoint, book=book
            )
            for number in range(plan.clients)
        ]
        self._ears = [
            ChannelClient(
                number, plan, mesh, rng=streams.stream("ear", number), scheduler=scheduler, trace=trace, book=book
            )
            for number in range(plan.ears)
        ]
        self._roll = ListenerCheck(mesh, scheduler=scheduler, endpoint=endpoint, book=book, history=history)

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actors on a host."""
        del rng, clock
        FlowHandlers(node, book=self.book, scheduler=self._scheduler).declare(system)

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()
        for ear in self._ears:
            ear.start()

    def stop(self) -> None:
        """Stops the clients, and starts the final broadcasts that every subscriber must receive."""
        for client in self._clients:
            client.stop()
        for ear in self._ears:
            ear.calm()
        self._roll.begin()

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls and subscriptions at a node whose process has ended."""
        self._endpoint.lost(node)
        for ear in self._ears:
            ear.lost(node)

    def unfinished(self) -> list[str]:
        """Reports unanswered calls, and final broadcasts that a subscriber has not received yet."""
        if any(errand.outcome is Outcome.OPEN for errand in reversed(self.book.errands)):
            return ["the answer to an errand is awaited"]
        return self._roll.missing()

    def verdict(self, *, was_peaceful: bool) -> list[str]:
        """Returns the violated guarantees."""
        del was_peaceful
        finals = {name: _kept(node) for name, node in self._mesh.nodes.items() if node.is_ready}
        return check_flows(self.book, self._history, finals)

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        heard = sum(len(session.heard) for session in self.book.sessions)
        return {"flow.errands": len(self.book.errands), "flow.steps": len(self.book.steps), "flow.heard": heard}


def _kept(node: SimulatedNode) -> Collection[int]:
    view = node.replica.read(CLERK_KEY)
    value = None if view is None else view.value()
    return frozenset(int(str(number)) for number in value) if isinstance(value, tuple | list) else frozenset()
