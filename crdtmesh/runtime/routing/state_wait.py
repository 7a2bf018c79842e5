"""Which actors a new node does not activate by itself, because it has not received its cluster's state yet.

A CRDT actor runs on the local replica. On an empty replica its init action would write defaults, which are newer than
the users' values and replace them on all nodes. Single-writer actors load their state from a majority anyway.
"""

import enum

from crdtmesh.runtime.definition import ActorDefinition, StateKind


class StateWait(enum.Enum):
    """The CRDT actors whose activation at registration, timers and tasks from peers wait. Clients' calls never do."""

    NONE = enum.auto()
    WITH_INIT = enum.auto()
    ALL = enum.auto()


def must_wait(definition: ActorDefinition, wait: StateWait) -> bool:
    """Returns whether an actor is among those that wait."""
    if wait is StateWait.NONE or definition.state is not StateKind.MERGED:
        return False
    return wait is StateWait.ALL or definition.init_action is not None
