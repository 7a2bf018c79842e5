"""Samples on which nodes each actor is active, a few times per virtual second.

Two nodes may both activate an actor while they disagree about which nodes offer it. Shortly after they agree, one of
them must have ended its activation or be draining its turns in flight.
"""

from collections.abc import Mapping
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import StateKind
from crdtmesh.runtime.model.phases import Phase
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from simulations.actors.clients import Nodes
from simulations.actors.history import ActorHistory, Overlap
from simulations.clients.history import History
from simulations.world.node import SimulatedNode

POLL_NS: Final = 200 * MILLISECOND_NS

# How long two activations may overlap after their nodes agree on the actor's hosts. A lagging event loop needs a few
# iterations to react.
GRACE_NS: Final = 2 * SECOND_NS

View = tuple[str, ...]


class ActivationSampler:
    """Watches the activations of one run."""

    def __init__(self, mesh: Nodes, *, scheduler: Scheduler, actor_history: ActorHistory, history: History) -> None:
        self._mesh = mesh
        self._scheduler = scheduler
        self._actor_history = actor_history
        self._history = history
        # For each actor and set of nodes where it is active: their common view of its hosts, and since when they agree.
        self._equal_since: dict[tuple[str, tuple[str, ...]], tuple[View, int]] = {}
        scheduler.after(POLL_NS, self._sample)

    def _sample(self) -> None:
        found: dict[ActorAddress, dict[str, View]] = {}
        for name, node in self._mesh.nodes.items():
            for address, view in active(node):
                found.setdefault(address, {})[name] = view
        still: dict[tuple[str, tuple[str, ...]], tuple[View, int]] = {}
        for address, views in found.items():
            if len(views) > 1:
                self._actor_history.overlapped_ns += POLL_NS
                self._judge(address.name, views, still)
        self._equal_since = still
        self._scheduler.after(POLL_NS, self._sample)

    def _judge(
        self, name: str, views: Mapping[str, View], still: dict[tuple[str, tuple[str, ...]], tuple[View, int]]
    ) -> None:
        first, *others = views.values()
        if any(other != first for other in others):
            return
        nodes, now_ns = tuple(views), self._scheduler.now_ns
        known = self._equal_since.get((name, nodes))
        since_ns = known[1] if known is not None and known[0] == first else now_ns
        still[name, nodes] = (first, since_ns)
        stalled_ns = sum(self._history.stalled_ns(node, since_ns, now_ns) for node in nodes)
        if now_ns - since_ns > GRACE_NS + stalled_ns:
            self._actor_history.overlaps.append(Overlap(name=name, nodes=nodes, at_ns=now_ns))


def active(node: SimulatedNode) -> list[tuple[ActorAddress, View]]:
    """Returns the single-activation actors that are active at a node, each with the node's view of who offers it."""
    runtime = runtime_of(node)
    if runtime is None:
        return []
    # Reads private state, because a checker that relied on what the core reports would prove nothing.
    hosts, directory = runtime._hosts, runtime._remote_offers
    found = []
    for address, activation in runtime._lifecycle.activations.items():
        definition = activation.definition
        if definition.state is not StateKind.OPAQUE or definition.is_available or activation.phase is Phase.DRAINING:
            continue
        own = (node.name,) if hosts.has_host(address) else ()
        found.append((address, tuple(sorted((*directory.nodes(address), *own)))))
    return found


def runtime_of(node: SimulatedNode) -> Runtime | None:
    """Returns a node's runtime, or None if the node is still starting."""
    return node.engine.runtime if node.is_ready else None
