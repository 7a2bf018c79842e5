"""The hosts that are connected to this node, their definitions, and the choice of a host for an activation.

Several hosts may declare the same actor, and the latest registration defines it. Each host whose declaration equals the
latest may run the actor. A new activation goes to the host with the fewest activations. A definition is retained after
its hosts have left, so that calls fail with `no_host` instead of `unknown_actor`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from crdtmesh.common.levels import Level
from crdtmesh.crdts import registry
from crdtmesh.crdts.errors import UnknownType
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of, declared_as
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition, Channel, StateKind
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.hosts.hung_handlers import HungHandlers
from crdtmesh.runtime.hosts.silent_hosts import SilentHosts
from crdtmesh.runtime.messages import ActorOffer, HostId
from crdtmesh.runtime.model.objects import Host
from crdtmesh.runtime.placement.per_node import PerNodeActors


class Hosts:
    """The hosts that are connected to this node, and the actor definitions that they have registered."""

    def __init__(self, definitions_max: int, window_max: int, per_node: PerNodeActors) -> None:
        self.per_node = per_node
        self._window_max = window_max
        self._by_id: dict[HostId, Host] = {}
        self._definitions: dict[ActorAddress, ActorDefinition] = {}
        self._definitions_max = definitions_max
        # The templates among the definitions.
        self.templates: set[ActorAddress] = set()
        # Whether an actor has ever declared a write level. If not, direct updates skip the lookup.
        self.has_write_levels = False
        self.hung = HungHandlers()
        self.silent = SilentHosts()
        # The hosts that serve only the calls of their last turns (`routing.last_turns`).
        self.leaving: dict[HostId, Host] = {}
        self._are_finishing = False
        # The hosts of each actor, in the order of their latest registration.
        self._hosts_of: dict[ActorAddress, list[Host]] = {}

    def get(self, host_id: HostId) -> Host | None:
        """Returns the host with this stream id, or None."""
        return self._by_id.get(host_id)

    def declare(self, definitions: Sequence[ActorDefinition]) -> None:
        """Stores actor definitions, replacing earlier definitions of the same actors.

        At the limit, definitions that have no host are dropped first.

        Raises:
            RegistrationRefused: `definitions_max` would be exceeded. None of the definitions were stored.
        """
        known = self._definitions
        new = {definition.address for definition in definitions if definition.address not in known}
        if len(known) + len(new) > self._definitions_max:
            for address in [address for address in known if address not in self._hosts_of and address not in new]:
                del known[address]
                self.templates.discard(address)
        if len(known) + len(new) > self._definitions_max:
            raise RegistrationRefused(
                f"{len(new)} more actors would exceed definitions_max={self._definitions_max}; raise it on this node"
            )
        for definition in definitions:
            known[definition.address] = definition
            if definition.is_template:
                self.templates.add(definition.address)
            if definition.write_level is not None:
                self.has_write_levels = True

    def connect(self, host_id: HostId, definitions: Sequence[ActorDefinition], *, keeps_state: bool) -> Host:
        """Adds a host, or adds definitions to a known host. Call `declare` with the definitions first."""
        host = self._by_id.get(host_id)
        if host is None:
            host = self._by_id[host_id] = Host(host_id, keeps_state=keeps_state, window_max=self._window_max)
            host.is_finishing = self._are_finishing
        for definition in definitions:
            address = definition.address
            host.definitions[address] = definition
            hosts = self._hosts_of.setdefault(address, [])
            if host in hosts:
                hosts.remove(host)
            hosts.append(host)
        return host

    def lose(self, host_id: HostId) -> Host | None:
        """Removes and returns a host. Its actors revert to the latest definitions of the remaining hosts."""
        host = self.retire(host_id)
        self._by_id.pop(host_id, None)
        self.leaving.pop(host_id, None)
        self.hung.host_lost(host_id)
        self.silent.clear(host_id)
        return host

    def retire(self, host_id: HostId) -> Host | None:
        """Stops placing actors on a host, and returns it. The host may still finish the turns that it has."""
        host = self._by_id.get(host_id)
        if host is None:
            return None
        self._withdraw(host, list(host.definitions))
        return host

    def finish_all(self) -> None:
        """Marks all hosts as shutting down, including those that connect later."""
        self._are_finishing = True
        for host in self._by_id.values():
            host.is_finishing = True

    def retire_replaced(self) -> list[Host]:
        """Stops placing an actor on a host that is shutting down, if another local host can take the actor over.

        When code is reloaded, the old and the new host overlap. Calls must reach the new host at once, while the old
        host finishes its jobs or its last turns. Returns the hosts that lost an actor.
        """
        changed = [host for host in self.leaving.values() if any(map(self.has_host, host.last_definitions))]
        for host in self._by_id.values():
            if host.is_finishing:
                replaced = [
                    address
                    for address in host.definitions
                    if not all(other.is_finishing for other in self._hosts_of[address])
                ]
                if replaced:
                    self._withdraw(host, replaced)
                    changed.append(host)
        return changed

    def _withdraw(self, host: Host, addresses: Sequence[ActorAddress]) -> None:
        for address in addresses:
            del host.definitions[address]
            hosts = self._hosts_of[address]
            hosts.remove(host)
            if hosts:
                self._definitions[address] = hosts[-1].definitions[address]
            else:
                del self._hosts_of[address]

    def definition(self, address: ActorAddress) -> ActorDefinition | None:
        """Returns an actor's definition, even if its hosts have left. An instance gets that of its template."""
        definition = self._definitions.get(declared_as(address))
        return replace(definition, address=address) if definition is not None and address.parent else definition

    def definition_of_state(self, key: EntryKey) -> ActorDefinition | None:
        """Returns the definition of the actor whose state has this key.

        A companion entry has none, although the key of an instance's companion also begins with the template's name.
        """
        return None if SEPARATOR in key.key else self.definition(address_of(key.system, key.key))

    def write_level(self, key: EntryKey) -> Level | None:
        """Returns the write level that an actor declares for this entry; None unless the entry is its state.

        A single-writer actor's level below a majority is ignored, so that it cannot weaken a write under a ballot.
        """
        definition = self.definition_of_state(key)
        if definition is None or definition.write_level is None:
            return None
        level = definition.write_level
        if definition.state is StateKind.OPAQUE and key.type_name == OPAQUE_TYPE:
            return level if level.requires_majority else None
        return level if definition.type_name == key.type_name else None

    def declared(self, address: ActorAddress) -> list[tuple[HostId, ActorDefinition]]:
        """Returns each host that declares an actor, with its definition, in the order of latest registration."""
        return [(host.id, host.definitions[address]) for host in self._hosts_of.get(address, ())]

    def projections(self) -> list[ActorDefinition]:
        """Returns each host's definition of each actor that follows others."""
        return [each for address in self._hosts_of for _, each in self.declared(address) if each.follows]

    def formats(self, address: ActorAddress) -> tuple[str, ...]:
        """Returns the distinct formats that the local hosts declare for the state of an actor or its template."""
        return tuple(sorted({definition.state_format for _, definition in self.declared(declared_as(address))}))

    @property
    def has_timed_actors(self) -> bool:
        """Whether any actor that `definition` knows has timers."""
        return any(definition.is_timed for definition in self._definitions.values())

    def has_host(self, address: ActorAddress) -> bool:
        """Returns True if a local host declares the actor, unless it is another node's instance of a per-node actor."""
        return declared_as(address) in self._hosts_of and not self.per_node.is_foreign(address)

    def choose(self, address: ActorAddress) -> Host | None:
        """Chooses the host for a new activation: the least loaded of the `preferred` hosts.

        Load is the number of activations. Ties go to the earlier registration. Complexity: O(hosts of this actor).
        """
        return min(self.preferred(address), key=lambda host: len(host.activations), default=None)

    def least_busy(self, address: ActorAddress) -> Host | None:
        """Chooses the host for a call of a concurrent actor: the host with the fewest calls for its limit."""
        return min(self.preferred(address), key=lambda host: _utilisation(host, address), default=None)

    def preferred(self, address: ActorAddress) -> list[Host]:
        """Returns the hosts that may run an actor, without those at which it has hung handlers if there are others."""
        hosts = self.with_latest_definition(address)
        if not self.hung.counts:
            return hosts
        return [host for host in hosts if not self.hung.includes(host.id, address)] or hosts

    def are_hung(self, address: ActorAddress) -> bool:
        """Whether an actor that has a host has hung handlers even at its `preferred` hosts."""
        return bool(self.hung.counts) and any(self.hung.includes(host.id, address) for host in self.preferred(address))

    def with_latest_definition(self, address: ActorAddress) -> list[Host]:
        """Returns the hosts that may run an actor: those that declare it exactly as its latest registration does.

        The host that registered last comes last.
        """
        if self.per_node.is_foreign(address):
            return []
        address = declared_as(address)
        hosts = self._hosts_of.get(address, [])
        return [host for host in hosts if host.definitions[address] == hosts[-1].definitions[address]]

    def names(self, system: str) -> Iterator[str]:
        """Names of all known actors of a system."""
        return (address.name for address in self._definitions if address.system == system)

    def hosted_systems(self) -> set[str]:
        """Returns the systems that have a connected host."""
        return {address.system for address in self._hosts_of}

    def systems(self) -> Iterator[str]:
        """Yields the system name of each known actor, with duplicates."""
        return (address.system for address in self._definitions)

    def channels(self) -> Iterator[tuple[ActorAddress, tuple[Channel, ...]]]:
        """Yields each named actor that has a host and subscribes to topics, with these topics."""
        for address, definition in self._definitions.items():
            if definition.channels and not definition.is_template and address in self._hosts_of:
                yield address, definition.channels

    def offers(self) -> list[ActorOffer]:
        """Describes each actor that has a local host, sorted by address, so that it can be announced to the peers."""
        return [
            ActorOffer(
                address=address,
                state_type=definition.state_type or "",
                actions=tuple(sorted(definition.actions)),
                kind=definition.kind,
                state=definition.state,
                is_available=definition.is_available,
                is_per_node=definition.is_per_node,
                channels=definition.channels,
                retries=definition.retries,
                job_hosts=sum(not host.is_finishing for host in self.with_latest_definition(address)),
                limits=definition.limits,
                events=definition.events,
                event_only=definition.event_only,
                concurrent_actions=definition.concurrent_actions,
                rated_actions=frozenset(dict(definition.rates)),
                formats=self.formats(address),
                ttl_ms=longest_ttl_ms([each.ttl_ms for _, each in self.declared(address)]),
                is_hung=self.are_hung(address),
                is_timed=definition.is_timed,
                write_level=str(definition.write_level or ""),
            )
            for address, definition in sorted(self._definitions.items(), key=lambda item: item[0])
            if address in self._hosts_of
        ]


def _utilisation(host: Host, address: ActorAddress) -> float:
    activation = host.activations.get(address)
    count = 0 if activation is None else len(activation.mailbox) + len(activation.overlapping)
    return (count + 1) / host.definitions[declared_as(address)].calls_max


def longest_ttl_ms(declared: Sequence[int]) -> int:
    """Returns the ttl that applies while the hosts of a template differ, as in a deployment. 0 is the longest."""
    return max(declared) if all(declared) else 0


def check_types(definitions: Sequence[ActorDefinition]) -> None:
    """Checks that each CRDT type that the definitions name exists.

    Raises:
        RegistrationRefused: for the first definition with an unknown type.
    """
    for definition in definitions:
        if definition.type_name is not None:
            try:
                registry.get(definition.type_name)
            except UnknownType as error:
                raise RegistrationRefused(f"actor {definition.address}: {error}") from error
