"""Operator that stops actors while they are called, as `Actors.Stop` does.

The checkers of calls detect an acknowledged call that is lost. `simulations.checks.stops` checks the rest.
"""

import random
from collections.abc import Sequence
from typing import Protocol

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.testing.cluster.world.scheduler import Scheduler
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from simulations.actors.actors import CLOCK, addresses
from simulations.clients.history import History, Outcome, StopRecord
from simulations.clients.state_clients import state_actors
from simulations.clients.workload import SYSTEM, actors_of
from simulations.flows.actors import CLERK, PAGE, RUNNER, fan
from simulations.runs.plan import RunPlan
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace


class Nodes(Protocol):
    """The mesh, as the operator sees it."""

    nodes: dict[str, SimulatedNode]


def actors_to_stop(plan: RunPlan) -> list[ActorAddress]:
    """Returns a run's actors, except those with timers, which would stop firing until their next call."""
    names = actors_of(plan.workload) | state_actors(plan.state)
    actors = [ActorAddress(SYSTEM, name) for name in names]
    if plan.actors is not None:
        actors += [actor for actor in addresses(plan.actors) if actor.parent != CLOCK]
    if plan.flows is not None:
        actors += [CLERK, RUNNER, PAGE, *map(fan, range(plan.flows.instances))]
    return actors


class Stopper:
    """Stops random actors at random nodes without waiting for the replies.

    Args:
        actors: the actors to choose from.
        pause_ns_mean: mean pause between two stops.
    """

    def __init__(
        self,
        actors: Sequence[ActorAddress],
        mesh: Nodes,
        *,
        pause_ns_mean: int,
        rng: random.Random,
        scheduler: Scheduler,
        history: History,
        trace: Trace,
    ) -> None:
        self._actors = actors
        self._mesh = mesh
        self._pause_ns_mean = pause_ns_mean
        self._rng = rng
        self._scheduler = scheduler
        self._history = history
        self._trace = trace
        self._is_over = False

    def start(self) -> None:
        """Starts stopping actors."""
        self._scheduler.after(int(self._rng.expovariate(1 / self._pause_ns_mean)), self._stop_one)

    def stop(self) -> None:
        """Stops no more actors."""
        self._is_over = True

    def _stop_one(self) -> None:
        ready = [node for node in self._mesh.nodes.values() if node.is_ready]
        if self._is_over:
            return
        if ready:
            node, actor = self._rng.choice(ready), self._rng.choice(self._actors)
            record = StopRecord(node=node.name, actor=actor.name, invoked_ns=self._scheduler.now_ns)
            self._history.stops.append(record)
            self._trace.note("stop_actor", node.name, actor.name)
            node.loop.call_soon(lambda: node.loop.create_task(self._send(node, actor, record)))
        self.start()

    async def _send(self, node: SimulatedNode, actor: ActorAddress, record: StopRecord) -> None:
        named = actor_pb2.ActorId(system=actor.system, name=actor.name, parent=actor.parent)
        try:
            await node.calls.edge.actors.Stop(actors_pb2.StopActorsRequest(actors=[named]), EdgeContext())
        except Aborted as error:
            record.outcome = Outcome.FAILED if error.is_certain else Outcome.UNKNOWN
        else:
            record.outcome = Outcome.OK
        record.completed_ns = self._scheduler.now_ns
