"""Reads the history events that nodes hold, periodically and at the end of a run.

Each ledger records its calls in its history and writes their numbers into its state, so the two must always match.
"""

from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.state.history.reading import events_after
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.wire import payloads
from simulations.actors.clients import Nodes
from simulations.actors.history import ActorHistory, Conflict, SettledEvent
from simulations.world.node import SimulatedNode

POLL_NS: Final = SECOND_NS

_ALL: Final = 1 << 30


class EventSampler:
    """Records the history events that nodes consider final, to check that no other event replaces them."""

    def __init__(
        self, mesh: Nodes, actors: list[ActorAddress], *, scheduler: Scheduler, actor_history: ActorHistory
    ) -> None:
        self._mesh = mesh
        self._actors = actors
        self._scheduler = scheduler
        self._actor_history = actor_history
        self._seen: dict[tuple[SimulatedNode, ActorAddress, int], int] = {}
        scheduler.after(POLL_NS, self._sample)

    def _sample(self) -> None:
        for node in self._mesh.nodes.values():
            for actor in self._actors if node.is_ready else ():
                self._note(node, actor)
        self._scheduler.after(POLL_NS, self._sample)

    def _note(self, node: SimulatedNode, actor: ActorAddress) -> None:
        life = events_after(node.replica, _key(actor), _ALL).life
        seen = self._seen.get((node, actor, life), 0)
        page = events_after(node.replica, _key(actor), seen, most=_ALL)
        needed = len(node.replica.voters(actor.system)) // 2 + 1
        for place, event in page.events:
            if place > page.settled:
                break
            number = int(payloads.decode(event.type_url, event.payload))
            found = SettledEvent(number, needed, self._scheduler.now_ns)
            known = self._actor_history.places.setdefault((actor.name, life, place), found)
            if known.call_number != number:
                self._actor_history.conflicts.append(Conflict(actor.name, place, known, found))
                # Lost disks may excuse this conflict. The new event must then not be replaced either.
                self._actor_history.places[actor.name, life, place] = found
            self._seen[node, actor, life] = place


def history_numbers(node: SimulatedNode, actor: ActorAddress) -> tuple[int, ...]:
    """Returns the call numbers in a node's copy of an actor's history."""
    page = events_after(node.replica, _key(actor), 0, most=_ALL)
    return tuple(int(payloads.decode(event.type_url, event.payload)) for _, event in page.events)


def _key(actor: ActorAddress) -> EntryKey:
    return EntryKey(actor.system, state_key(actor), OPAQUE_TYPE)
