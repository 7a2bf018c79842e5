"""Actor addresses, and the keys under which actors' states are stored."""

from typing import Any, NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR


class ActorAddress(NamedTuple):
    """Identifies an actor by system and name. `parent` is the template that it was spawned from, if any."""

    system: str
    name: str
    parent: str = ""

    def __str__(self) -> str:
        return f"{self.system}/{self.name}"


def declared_as(address: ActorAddress) -> ActorAddress:
    """Returns the address under which hosts declare an actor: its template if it is an instance, else itself."""
    return ActorAddress(address.system, address.parent) if address.parent else address


def state_key(address: ActorAddress) -> str:
    """Returns the key of an actor's state within its system. An instance's key includes its template."""
    return f"{address.parent}{INSTANCE_SEPARATOR}{address.name}" if address.parent else address.name


def address_of(system: str, key: str) -> ActorAddress:
    """Returns the actor whose state is stored under a key; the inverse of `state_key`."""
    parent, separator, name = key.partition(INSTANCE_SEPARATOR)
    return ActorAddress(system, name, parent) if separator else ActorAddress(system, key)


def address_in(stored: Any) -> ActorAddress | None:
    """Decodes an address that was stored as its three fields. Returns None for anything else."""
    match stored:
        case (str(system), str(name), str(parent)):
            return ActorAddress(system, name, parent)
    return None
