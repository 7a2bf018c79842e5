"""Detects hosts that declare the same actor in incompatible ways.

Actions, timers, topics and timeouts may differ between hosts, as they do during a deployment, and the latest
registration wins. The hosts must agree on whether the actor is a template or per-node, and on the kind and CRDT type of
its state. The first host, on any node, keeps the actor, and conflicting hosts are refused until it leaves. During a
partition both hosts may be accepted; that is detected when the partition heals. In both cases, both sides are notified.
"""

from collections.abc import Iterable, Mapping

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import STATE_TYPE_PREFIX, ActorDefinition, Kind, StateKind
from crdtmesh.runtime.errors import DefinitionConflict
from crdtmesh.runtime.events import DefinitionsConflict
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import ActorOffer, HostId, Offers
from crdtmesh.runtime.registry.instances import Instances

Conflict = tuple[ActorAddress, str]
"""An actor, and the other node whose definition of it conflicts with the local definition."""


class Conflicts:
    """Detects that a local host declares an actor differently from another host, on this or another node."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel = kernel
        self._hosts = instances.hosts
        self._remote_offers = instances.remote_offers
        self._known: set[Conflict] = set()

    def report(self, actor: ActorAddress, message: str) -> None:
        """Emits the event that notifies an actor's local hosts of a conflicting definition of that actor."""
        hosts = tuple(host for host, _ in self._hosts.declared(actor))
        self._kernel.emit(DefinitionsConflict(actor, hosts, message))

    def check(self, host: HostId | None, definitions: Iterable[ActorDefinition]) -> None:
        """Checks that definitions do not conflict with those of any connected host, local or remote.

        Args:
            host: the host that registers them, whose earlier definitions are ignored. None if there is no host yet.
            definitions: the definitions to register.

        Raises:
            DefinitionConflict: for the first conflicting definition. The message says where the other host is.
        """
        for definition in definitions:
            address = definition.address
            for other, known in self._hosts.declared(address):
                if other != host and meaning(known) != meaning(definition):
                    message = _conflict_message(definition, _described(known), "a host of this node")
                    raise DefinitionConflict(message, actor=address)
            offer = self._remote_offers.offer(address)
            if offer is not None and _meaning_of_offer(offer) != meaning(definition):
                nodes = self._remote_offers.nodes(address)
                message = _conflict_message(definition, _described_offer(offer), f"node {nodes[0]}")
                raise DefinitionConflict(message, actor=address, nodes=nodes)

    def find_new(self, offers: Mapping[str, Offers]) -> list[tuple[ActorAddress, str, str]]:
        """Compares the actors that other nodes host with the local definitions. Complexity: O(offers).

        Returns (actor, node, message) for each conflict that the previous call did not find.
        """
        now: set[Conflict] = set()
        new = []
        for node in sorted(offers):
            for offer in offers[node]:
                own = self._hosts.definition(offer.address)
                if own is None or not self._hosts.has_host(offer.address) or meaning(own) == _meaning_of_offer(offer):
                    continue
                conflict = (offer.address, node)
                now.add(conflict)
                if conflict not in self._known:
                    new.append((*conflict, _conflict_message(own, _described_offer(offer), f"node {node}")))
        self._known = now
        return new


def meaning(definition: ActorDefinition) -> tuple[str, StateKind, str]:
    """Returns the parts of a definition that must be equal on all hosts of an actor."""
    return _kind(definition), definition.state, definition.type_name or ""


def _meaning_of_offer(offer: ActorOffer) -> tuple[str, StateKind, str]:
    type_name = offer.state_type.removeprefix(STATE_TYPE_PREFIX) if offer.state is StateKind.MERGED else ""
    return _kind(offer), offer.state, type_name


def _kind(actor: ActorDefinition | ActorOffer) -> str:
    if actor.is_per_node:
        return "a per-node actor"
    return "a template" if actor.kind is Kind.UNNAMED else "a named actor"


def _conflict_message(definition: ActorDefinition, known: str, where: str) -> str:
    return (
        f"actor {definition.address}: {known} expected, as {where} has it, got {_described(definition)}; stop the "
        f"hosts with the other definition first, or rename the actor"
    )


def _described(definition: ActorDefinition) -> str:
    return _description(meaning(definition))


def _described_offer(offer: ActorOffer) -> str:
    return _description(_meaning_of_offer(offer))


def _description(meant: tuple[str, StateKind, str]) -> str:
    kind, state, type_name = meant
    of_state = {StateKind.NONE: "without state", StateKind.OPAQUE: "with an opaque state"}
    return f"{kind} {of_state.get(state, f'with the state {type_name}')}"
