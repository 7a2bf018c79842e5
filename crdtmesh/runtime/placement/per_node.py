"""Per-node actors: templates whose instances have the nodes' names. A node offers only its own instance.

The instance never moves, so its timers, schedules and durable calls need no majority. `Hosts` and `RemoteOffers` apply
that rule for everything that asks who hosts an actor. `registry.per_node_rules` has the refusals.

The names of these templates are stored in the system `_mesh`, and never removed. A node must recognise them while all
their hosts are absent, which is when it accepts calls that wait for them.
"""

from contextlib import suppress
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, declared_as

PER_NODE_KEY: Final[EntryKey] = mesh_kinds.PER_NODE_ACTORS.key()
"""The entry that has the pair (system, stored name) of each per-node actor."""


class PerNodeActors:
    """The per-node actors that this node knows of.

    Attributes:
        templates: those that are stored, that a local host has declared, or that a peer has offered.
    """

    def __init__(self, node: str) -> None:
        self.node: Final = node
        self.templates: Final[set[ActorAddress]] = set()

    def includes(self, address: ActorAddress) -> bool:
        """Whether an address is that of a per-node actor, or of one of its instances."""
        return bool(self.templates) and declared_as(address) in self.templates

    def is_instance(self, address: ActorAddress) -> bool:
        """Whether an address is that of one node's instance of a per-node actor."""
        return bool(self.templates) and bool(address.parent) and declared_as(address) in self.templates

    def id_scope(self, address: ActorAddress) -> ActorAddress | None:
        """Returns the address if it is that of an instance, whose call ids do not clash with those of its siblings."""
        return address if self.is_instance(address) else None

    def is_foreign(self, address: ActorAddress) -> bool:
        """Whether an address is that of another node's instance."""
        return self.is_instance(address) and address.name != self.node

    def own(self, template: ActorAddress) -> ActorAddress:
        """Returns this node's instance of a per-node actor."""
        return ActorAddress(template.system, self.node, template.name)

    def load(self, replica: Replica) -> None:
        """Reads the stored names, at a start and after a change of `PER_NODE_KEY`."""
        self.templates.update(_stored(replica))

    def declare(self, template: ActorAddress, replica: Replica, *, wall_ms: int) -> None:
        """Adds a per-node actor, and stores its name."""
        self.templates.add(template)
        if template not in _stored(replica):
            with suppress(ReplicationError):  # the node is read-only, and its host registers again after the restart
                added = Operation("add", ([template.system, template.name],))
                replica.update(PER_NODE_KEY, [added], ticket=None, wall_ms=wall_ms)


def _stored(replica: Replica) -> list[ActorAddress]:
    view = replica.read(PER_NODE_KEY)
    pairs: Any = () if view is None else view.value()
    return [ActorAddress(str(system), str(name)) for system, name in pairs]
