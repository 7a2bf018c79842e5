"""What is refused for per-node actors (`placement.per_node`), apart from the options that `definition` checks."""

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, RegistrationRefused
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.registry.instances import Instances


def request_refusal(actor: ActorAddress, *, is_job: bool) -> str | None:
    """Returns why no node could serve a call of a per-node actor, or None."""
    if is_job:
        return f"per-node actor {declared_as(actor)} runs no jobs, because they move between nodes; use a durable call"
    if not actor.parent:
        return f"per-node actor {actor} has an instance on each node; name one with node= or --node"
    return None


def node_refusal(kernel: Kernel, instances: Instances, instance: ActorAddress) -> tuple[ErrorCode, str] | None:
    """Returns why a node's instance gets no new calls, or None. An instance whose node is only absent gets them."""
    if instances.is_offered(instance):
        return None
    node, template = f"node {instance.name!r:.64}", declared_as(instance)
    if not instances.is_recorded(instance):
        return ErrorCode.UNKNOWN_ACTOR, f"{node} has never hosted per-node actor {template}; see crdtmesh members"
    if not _is_member(kernel, instance.name):
        return ErrorCode.UNKNOWN_ACTOR, f"{node} is no longer a member, so its actor {template} gets no new calls"
    return None


def deletion_refusal(kernel: Kernel, instances: Instances, actor: ActorAddress) -> str | None:
    """Returns why an actor cannot be deleted, or None. A member may be running its instance, also while offline."""
    if not kernel.per_node.includes(actor):
        return None
    if not actor.parent:
        return f"per-node actor {actor} has an instance on each node; name the node, and {actor.name!r} as its parent"
    if instances.is_offered(actor) or _is_member(kernel, actor.name):
        return (
            f"the instance of per-node actor {declared_as(actor)} lasts as long as node {actor.name!r} is a member; "
            "use crdtmesh members remove or crdtmesh leave first"
        )
    return None


def _is_member(kernel: Kernel, node: str) -> bool:
    is_live = node == kernel.placement.node or kernel.remote_offers.is_live(node)
    return is_live or node in kernel.replica.succession.members()


def check_unchanged(kernel: Kernel, instances: Instances, definition: ActorDefinition) -> None:
    """Refuses a definition that changes whether an actor is per-node, because its state and work would be stranded.

    Raises:
        RegistrationRefused: the name was declared the other way.
    """
    address = definition.address
    was_per_node = kernel.per_node.includes(address)
    if was_per_node != definition.is_per_node and (was_per_node or _is_in_use(kernel, instances, address)):
        before = "is a per-node actor" if was_per_node else "has a state or timers that are not per node"
        raise RegistrationRefused(f"actor {address} {before}; changing per_node needs a new name, without was=")


def _is_in_use(kernel: Kernel, instances: Instances, actor: ActorAddress) -> bool:
    replica, join, system, name = kernel.replica, kernel.standing.join, actor.system, actor.name
    if join.is_fetching or join.missing:  # the states of the instances may have arrived before the template's name
        return False
    keys = [EntryKey(system, name, each) for each in replica.types_of(system, name)]
    has_instance = next(replica.entries(system, name + INSTANCE_SEPARATOR), None) is not None
    return has_instance or any(replica.read(key) is not None for key in keys) or instances.has_registered_timers(actor)
