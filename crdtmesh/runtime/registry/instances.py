"""Instances of templates, and the resolution of an address to its actor.

Released SDKs name an instance in several ways: with its template as parent, without it after a spawn, or with a
parent on an actor that has none. `resolve` makes one address of them; a call of a pool goes to one of its members in
turn. Spawned instances are remembered in the system `_mesh`, so that every node knows them, after a restart of all
nodes too: under each instance's name the template that was named first.
"""

from collections.abc import Sequence
from typing import Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, SPAWNED_PREFIX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import MESH_SYSTEM, ActorDefinition, Kind, StateKind, check_name
from crdtmesh.runtime.errors import SpawnRefused
from crdtmesh.runtime.registry.hosts import Hosts
from crdtmesh.runtime.registry.remote_offers import RemoteOffers

_TYPE: Final = "FWWRegister"

POOL_SIZE: Final = 16
"""Members of a pool, each with a queue of its own: so many of its calls run at once, on all nodes that offer it."""


class Instances:
    """The known actors: those that hosts here and other nodes offer, and the instances of their templates.

    Attributes:
        remote_offers: the offers of other nodes.
    """

    def __init__(self, replica: Replica, hosts: Hosts, remote_offers: RemoteOffers) -> None:
        self._replica = replica
        self._pooled_count = 0
        self.hosts = hosts
        self.remote_offers = remote_offers

    def resolve(self, address: ActorAddress) -> ActorAddress:
        """The address that the actor runs under; the same one when nothing is known of it.

        A named actor goes before an instance of the same name, and a template may be called by its own name.
        """
        system, name, parent = address
        bare = ActorAddress(system, name)
        kind = self.kind(bare)
        if kind is Kind.POOLED:
            self._pooled_count += 1
            return ActorAddress(system, f"{name}-{self._pooled_count % POOL_SIZE + 1}", name)
        if kind is not None and (kind is not Kind.UNNAMED or parent in {"", name}):
            return bare
        if parent and self.is_template(ActorAddress(system, parent)):
            return address
        template = self._template(system, name)
        return ActorAddress(system, name, template) if template else address

    def template_of(self, address: ActorAddress) -> str:
        """The template whose actions an actor has; empty for one that is no instance."""
        if self.kind(ActorAddress(address.system, address.name)) is Kind.POOLED:
            return ""
        return self.resolve(address).parent

    def spawned(self, actor: ActorAddress, templates: Sequence[str]) -> ActorAddress:
        """The address of an actor that is to be spawned from the first of these templates that is known."""
        for template in templates:
            if self.is_template(ActorAddress(actor.system, template)):
                return actor._replace(parent=template)
        return actor

    def spawn(self, instances: Sequence[ActorAddress], *, wall_ms: int) -> None:
        """Remembers instances of templates.

        An address without parent is left alone, and so is an instance that is known already.

        Raises:
            SpawnRefused: the template of one of them is not known; none was remembered.
            ReplicationError: the node is read-only; none was remembered.
        """
        spawned = [self._from_template(address) for address in instances if address.parent]
        for address in spawned:
            check_name("actor", address.name)
            if not self.is_template(ActorAddress(address.system, address.parent)):
                raise SpawnRefused(
                    f"actor {address}: parent {address.parent[:256]!r} expected to be an actor of this system, "
                    f"none is known; register it first"
                )
        for address in spawned:
            self.remember(address, wall_ms=wall_ms)

    def _from_template(self, instance: ActorAddress) -> ActorAddress:
        """An instance to spawn, by its template: Spring Boot's SDK names the instance before it in its place."""
        parent = ActorAddress(instance.system, instance.parent)
        if self.is_template(parent):
            return instance
        return instance._replace(parent=self.template_of(parent) or instance.parent)

    def kind(self, address: ActorAddress) -> Kind | None:
        """The kind of an actor, as a host here or another node declares it; None for an undeclared actor."""
        definition: ActorDefinition | None = self.hosts.definition(address)
        if definition is not None:
            return definition.kind
        offer = self.remote_offers.offer(address)
        return None if offer is None else offer.kind

    def has_state(self, address: ActorAddress) -> bool:
        """Whether an actor is known, here or by another node, as one with a state."""
        named = declared_as(address)
        offer = self.hosts.definition(named) or self.remote_offers.offer(named)
        return offer is not None and offer.state is not StateKind.NONE

    def is_template(self, address: ActorAddress) -> bool:
        """Whether a live node offers it, or this one knows it.

        Spawn takes any kind as a parent, and SDKs of its first protocol declare their templates as NAMED.
        """
        return self.kind(address) is not None

    def namesake(self, instance: ActorAddress) -> str:
        """The actor that an instance's name alone calls in its place, in words; empty for the instance itself."""
        if self.kind(instance._replace(parent="")) is not None:
            return "an actor of its own"
        template = self._template(instance.system, instance.name)
        return "" if template in {None, instance.parent} else f"an instance of {template!r}"

    def remember(self, instance: ActorAddress, *, wall_ms: int) -> None:
        """Remembers the template of an instance; the first template of a name stays.

        Raises:
            ReplicationError: nothing was changed.
        """
        if self._template(instance.system, instance.name) is None:
            key = _key(instance.system, instance.name)
            self._replica.update(key, [Operation("set", (instance.parent,))], ticket=None, wall_ms=wall_ms)

    def forget(self, instance: ActorAddress, *, wall_ms: int) -> bool:
        """Forgets that an instance was spawned; whether it was.

        Raises:
            ReplicationError: nothing was changed.
        """
        if not instance.parent or self._template(instance.system, instance.name) != instance.parent:
            return False
        key = _key(instance.system, instance.name)
        self._replica.update(key, [Operation("clear", ())], ticket=None, wall_ms=wall_ms)
        return True

    def remembered(self, key: EntryKey) -> ActorAddress | None:
        """The instance that an entry remembers; None for other entries."""
        if not key.key.startswith(SPAWNED_PREFIX):
            return None
        system, _, name = key.key.removeprefix(SPAWNED_PREFIX).partition(INSTANCE_SEPARATOR)
        template = self._template(system, name)
        return None if template is None else ActorAddress(system, name, template)

    def forgotten(self, key: EntryKey) -> tuple[str, str] | None:
        """System and name of the instance that an entry remembered and remembers no more; None for other entries."""
        if not key.key.startswith(SPAWNED_PREFIX):
            return None
        system, _, name = key.key.removeprefix(SPAWNED_PREFIX).partition(INSTANCE_SEPARATOR)
        return (system, name) if self._template(system, name) is None else None

    def _template(self, system: str, name: str) -> str | None:
        view = self._replica.read(_key(system, name))
        value = None if view is None else view.value()
        return value if isinstance(value, str) else None


def _key(system: str, name: str) -> EntryKey:
    return EntryKey(MESH_SYSTEM, f"{SPAWNED_PREFIX}{system}{INSTANCE_SEPARATOR}{name}", _TYPE)
