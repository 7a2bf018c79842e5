"""Aliases: the further names of actors and actions that a release has renamed with `was=`.

The first name stays the *stored name*. State, ownership, offers and queued work use only stored names, so a rename
moves no data, and hosts of both releases serve the same actor. Other names are translated where they enter the runtime.

All aliases are in one replicated map. They are never removed, because a rollback or queued work may still use them.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, address_of, state_key

ALIASES: Final[EntryKey] = mesh_kinds.ALIASES.key()


class Alias(NamedTuple):
    """A name in its scope. For an action, `actor` is its actor's stored name; for an actor, it is empty."""

    system: str
    actor: str
    name: str


class Aliases:
    """Translates names to stored names.

    Attributes:
        stored: the stored name for each alias. A change replaces the dictionary, so a cache can compare its identity.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self.stored: dict[Alias, str] = {}
        self._by_stored: dict[Alias, list[str]] = {}
        self.load()

    def load(self) -> None:
        """Reads the aliases from the replica. Call it when `ALIASES` has changed."""
        view = self._replica.read(ALIASES)
        value = None if view is None else view.value()
        self.stored, self._by_stored = {}, {}
        if not isinstance(value, Mapping):
            return
        for key in sorted(value):
            parts, stored = key.split(INSTANCE_SEPARATOR), value[key]
            if len(parts) == len(Alias._fields) and isinstance(stored, str):
                system, actor, name = parts
                self.stored[Alias(system, actor, name)] = stored
                self._by_stored.setdefault(Alias(system, actor, stored), []).append(name)

    def add(self, aliases: Mapping[Alias, str], *, wall_ms: int) -> None:
        """Stores aliases atomically.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        puts = [Operation("put", (INSTANCE_SEPARATOR.join(alias), stored)) for alias, stored in aliases.items()]
        self._replica.update(ALIASES, puts, ticket=None, wall_ms=wall_ms)
        self.load()

    def actor(self, address: ActorAddress) -> ActorAddress:
        """Returns an address with the stored name of the actor or, for an instance, of its template."""
        if not self.stored:
            return address
        stored = self.stored.get(Alias(address.system, "", address.parent or address.name))
        return address if stored is None else redeclared(address, stored)

    def action(self, actor: ActorAddress, action: str) -> str:
        """Returns the stored name of an action. `actor` must have its stored name."""
        if not self.stored:
            return action
        return self.stored.get(Alias(actor.system, actor.parent or actor.name, action), action)

    def key(self, system: str, key: str) -> str:
        """Returns the key under which a state is stored, given its key under any name of its actor."""
        if not self.stored:
            return key
        named = address_of(system, key)
        stored = self.actor(named)
        return key if stored == named else state_key(stored)

    def encoded(self) -> dict[str, str]:
        """Returns the aliases with the keys of the stored map."""
        return {INSTANCE_SEPARATOR.join(alias): stored for alias, stored in self.stored.items()}

    def all_names(self, name: Alias) -> list[str]:
        """Returns all names of an actor or action, starting with the stored name."""
        stored = self.stored.get(name, name.name)
        return [stored, *self._by_stored.get(name._replace(name=stored), ())]


def redeclared(address: ActorAddress, name: str) -> ActorAddress:
    """Returns an address with another name for the actor or, if it is an instance, for its template."""
    return address._replace(parent=name) if address.parent else address._replace(name=name)
