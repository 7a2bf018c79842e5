"""A projection that records the events of other actors. It must receive each event once, in order.

The carts and one ledger have a history, and their states list their calls' numbers. The projection's list for each
source must become equal to the list in that source's state.
"""

import random
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, follows
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.wire import payloads
from simulations.actors.actors import CART, NUMBERS
from simulations.actors.clients import Nodes
from simulations.clients.history import History
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan
from simulations.world.hosts import HandlerFailed
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

READER: Final = ActorAddress(SYSTEM, "reader")
LEDGER: Final = "ledger-0"

# Probability that the projection rejects an event. It is low because redelivery takes five seconds, and all events must
# be consumed after the faults end.
FAILING: Final = 0.01


class ProjectionWork(Workload):
    """The projection workload of a run."""

    def __init__(self, plan: ActorPlan, mesh: Nodes, history: History) -> None:
        self._mesh = mesh
        self._history = history
        carts = [ActorAddress(SYSTEM, f"{CART}-{index}", CART) for index in range(plan.ledgers)]
        self._sources = [ActorAddress(SYSTEM, LEDGER), *carts]

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the projection actor to a host."""
        del node, clock

        class Reader:
            # Hosts of two releases run side by side, and one of them has renamed the method.
            @action(name=rng.choice(("hear", "listen")))
            @follows(CART, LEDGER, from_start=True)
            def hear(self, ctx: Context[Any], event: int) -> None:
                assert ctx.caller is not None
                ctx.state.setdefault(ctx.caller.name, []).append(event)
                if rng.random() < FAILING:
                    raise HandlerFailed("drawn")

        system.actor(READER.name, state=dict)(Reader)

    def pending_problems(self) -> list[str]:
        """Returns the first source whose events the projection has not matched yet."""
        return [text for node in self._mesh.nodes.values() if node.is_ready for text in self._wrong(node)][:1]

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        del was_fault_free
        found = [text for node in self._mesh.nodes.values() if node.is_ready for text in self._wrong(node)]
        return [f"each_event_is_told_once: {text}" for text in found[:5]]

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        nodes = [node for node in self._mesh.nodes.values() if node.is_ready]
        return {"actor.told": sum(map(len, _state(nodes[0], READER).values())) if nodes else 0}

    def _wrong(self, node: SimulatedNode) -> list[str]:
        if self._history.has_second_mesh:
            return []  # the projection may have consumed the events of a state that was then replaced
        projected = _state(node, READER)
        return [
            f"{source.name} applied {applied} on {node.name}, but the projection has {projected.get(source.name, [])}"
            for source in self._sources
            if (applied := _state(node, source).get(NUMBERS, [])) != projected.get(source.name, [])
        ]


def _state(node: SimulatedNode, actor: ActorAddress) -> Mapping[str, list[int]]:
    view = node.replica.read(EntryKey(actor.system, state_key(actor), OPAQUE_TYPE))
    state = opaque.NO_STATE if view is None else opaque.from_plain(opaque.current(view.store))
    found: Mapping[str, list[int]] = payloads.decode(state.type_url, state.data) if state.type_url else {}
    return found
