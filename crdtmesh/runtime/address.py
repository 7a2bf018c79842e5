"""Addresses of actors, and the keys under which their states are kept."""

from typing import NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR


class ActorAddress(NamedTuple):
    """Which actor: its system and its name, and the UNNAMED template it was spawned from, if any."""

    system: str
    name: str
    parent: str = ""

    def __str__(self) -> str:
        return f"{self.system}/{self.name}"


def declared_as(address: ActorAddress) -> ActorAddress:
    """The address under which hosts declare an actor: of an instance that of its template, else its own."""
    return ActorAddress(address.system, address.parent) if address.parent else address


def state_key(address: ActorAddress) -> str:
    """The key under which an actor's state is kept in its system; an instance's tells its parent too."""
    return f"{address.parent}{INSTANCE_SEPARATOR}{address.name}" if address.parent else address.name


def address_of(system: str, key: str) -> ActorAddress:
    """The actor whose state is kept under a key; the inverse of `state_key`."""
    parent, separator, name = key.partition(INSTANCE_SEPARATOR)
    return ActorAddress(system, name, parent) if separator else ActorAddress(system, key)
