"""Which actors a new node does not activate by itself, because it has not received its cluster's state yet.

A CRDT actor runs on the local replica. On an empty replica its init action would write defaults, which are newer than
the users' values and replace them on all nodes. So would any turn of an opaque actor that asks no majority, so clients'
calls of such an actor wait too. Other single-writer actors load their state from a majority anyway.
"""

import enum

from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.registry.kernel import Kernel


class StateWait(enum.Enum):
    """The CRDT actors whose activation at registration, timers and tasks from peers wait. Clients' calls never do."""

    NONE = enum.auto()
    WITH_INIT = enum.auto()
    ALL = enum.auto()


def must_wait(definition: ActorDefinition, wait: StateWait, kernel: Kernel) -> bool:
    """Returns whether this node must not activate an actor by itself."""
    if may_replace_state(definition, kernel):
        return True
    if wait is StateWait.NONE or definition.state is StateKind.NONE or definition.asks_majority:
        return False
    # Without a transfer, an opaque actor waits only at an invited node that has not reached its cluster.
    if definition.state is StateKind.OPAQUE and not kernel.replica.lease.awaits_voters:
        return False
    return wait is StateWait.ALL or definition.init_action is not None


def may_replace_state(definition: ActorDefinition, kernel: Kernel) -> bool:
    """Returns whether any turn of an actor could replace a state that has not arrived at this node."""
    return bool(kernel.missing_state) and definition.overwrites_locally
