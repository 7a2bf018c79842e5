"""Instances of templates, and the resolution of addresses.

Released SDKs address an instance in several ways: with its template as the parent, or without a parent after a spawn.
They may also give a parent for an actor that has none. `resolve` maps all of these to one canonical address, and
distributes the calls of a pool over its members round-robin.

Spawned instances are stored in the system `_mesh`, so all nodes know them, even after the whole mesh restarts. Each
entry is a first-writer-wins register that maps an instance's name to its template.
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
from crdtmesh.runtime.messages import ActorOffer
from crdtmesh.runtime.registry.hosts import Hosts
from crdtmesh.runtime.registry.remote_offers import RemoteOffers

_TYPE: Final = "FWWRegister"

POOL_SIZE: Final = 16
"""The number of members that share the calls to a POOLED actor. It limits the pool's concurrent calls in the mesh."""


class Instances:
    """The known actors: those that hosts on any node declare, and the instances that were spawned from them."""

    def __init__(self, replica: Replica, hosts: Hosts, remote_offers: RemoteOffers) -> None:
        self._replica = replica
        self._pooled_count = 0
        self.hosts = hosts
        self.remote_offers = remote_offers

    def resolve(self, address: ActorAddress) -> ActorAddress:
        """Returns an actor's canonical address, or `address` itself if the actor is unknown.

        A named actor takes precedence over an instance of the same name. A template can be called by its own name.
        For a pool, each call returns the next member in turn.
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
        """Returns the name of an instance's template; empty if the actor is not an instance."""
        if self.kind(ActorAddress(address.system, address.name)) is Kind.POOLED:
            return ""
        return self.resolve(address).parent

    def spawned(self, actor: ActorAddress, templates: Sequence[str]) -> ActorAddress:
        """Returns the address of an actor that may be an instance of one of `templates`.

        The first known template becomes its parent. If none is known, the address is returned unchanged.
        """
        for template in templates:
            if self.is_template(ActorAddress(actor.system, template)):
                return actor._replace(parent=template)
        return actor

    def spawn(self, instances: Sequence[ActorAddress], *, wall_ms: int) -> None:
        """Stores which template (`parent`) each instance was spawned from. Skips non-instances and known instances.

        Raises:
            RegistrationRefused: an instance's name is invalid. No instance was stored.
            SpawnRefused: a template is unknown. No instance was stored.
            ReplicationError: the node is read-only. No instance was stored.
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
        """Returns an instance's address with a template as its parent.

        Spawn's Spring Boot SDK may name another instance as the parent. That instance's template is then used.
        """
        parent = ActorAddress(instance.system, instance.parent)
        if self.is_template(parent):
            return instance
        return instance._replace(parent=self.template_of(parent) or instance.parent)

    def described(self, address: ActorAddress) -> ActorDefinition | ActorOffer | None:
        """Returns an actor's current description: a local host's definition, or else what another node has announced.

        The definition of a local host that has left comes last, because the actor may have been redeployed on another
        node since then. Returns None for an unknown actor.
        """
        offer = None if self.hosts.has_host(address) else self.remote_offers.offer(address)
        return self.hosts.definition(address) if offer is None else offer

    def kind(self, address: ActorAddress) -> Kind | None:
        """Returns the kind that a local host or another node declares for an actor; None if it is undeclared."""
        offer = self.described(address)
        return None if offer is None else offer.kind

    def has_state(self, address: ActorAddress) -> bool:
        """Whether an actor has a state, according to a local host's definition or else to another node's."""
        offer = self.described(declared_as(address))
        return offer is not None and offer.state is not StateKind.NONE

    def is_template(self, address: ActorAddress) -> bool:
        """Returns True if instances can be spawned from the actor, which holds for every known actor.

        Spawn accepts any kind of actor as a parent, and SDKs of its first protocol declare their templates as NAMED.
        """
        return self.kind(address) is not None

    def namesake(self, instance: ActorAddress) -> str:
        """Returns a phrase for an error message if another actor has the same name as this instance; otherwise "".

        A call that omits the instance's template reaches that other actor.
        """
        if self.kind(instance._replace(parent="")) is not None:
            return "an actor of its own"
        template = self._template(instance.system, instance.name)
        return "" if template in {None, instance.parent} else f"an instance of {template!r}"

    def remember(self, instance: ActorAddress, *, wall_ms: int) -> None:
        """Records in the replicated state which template an instance belongs to, unless its name is already recorded.

        Raises:
            ReplicationError: nothing was changed.
        """
        if self._template(instance.system, instance.name) is None:
            key = _key(instance.system, instance.name)
            self._replica.update(key, [Operation("set", (instance.parent,))], ticket=None, wall_ms=wall_ms)

    def forget(self, instance: ActorAddress, *, wall_ms: int) -> bool:
        """Removes the replicated record of which template an instance belongs to. Returns True if there was one.

        Raises:
            ReplicationError: nothing was changed.
        """
        if not instance.parent or self._template(instance.system, instance.name) != instance.parent:
            return False
        key = _key(instance.system, instance.name)
        self._replica.update(key, [Operation("clear", ())], ticket=None, wall_ms=wall_ms)
        return True

    def remembered(self, key: EntryKey) -> ActorAddress | None:
        """Returns an instance's address if `key` is the entry that records its template; otherwise None."""
        if not key.key.startswith(SPAWNED_PREFIX):
            return None
        system, _, name = key.key.removeprefix(SPAWNED_PREFIX).partition(INSTANCE_SEPARATOR)
        template = self._template(system, name)
        return None if template is None else ActorAddress(system, name, template)

    def forgotten(self, key: EntryKey) -> tuple[str, str] | None:
        """Returns (system, name) if `key` recorded the template of an instance that is now deleted; otherwise None."""
        if not key.key.startswith(SPAWNED_PREFIX):
            return None
        system, _, name = key.key.removeprefix(SPAWNED_PREFIX).partition(INSTANCE_SEPARATOR)
        return (system, name) if self._template(system, name) is None else None

    def _template(self, system: str, name: str) -> str | None:
        try:
            view = self._replica.read(_key(system, name))
        except UnicodeEncodeError:  # no entry can have such a name
            return None
        value = None if view is None else view.value()
        return value if isinstance(value, str) else None


def _key(system: str, name: str) -> EntryKey:
    return EntryKey(MESH_SYSTEM, f"{SPAWNED_PREFIX}{system}{INSTANCE_SEPARATOR}{name}", _TYPE)
