"""Abilities: the features that nodes of this version have and earlier ones lack.

While nodes of both run in one mesh, work that the earlier ones would drop or misread waits. A live node tells its
abilities by its gossip tag (`crdtmesh.node.mesh_tag`), and its entry of offers says them while it is away
(`announcements`).
"""

import enum
from typing import Final


class Ability(enum.Enum):
    """A feature that a node has; the value is its name in a node's entry of offers."""

    BALLOTS = "ballots"
    """The node compares ballots (`crdtmesh.replication.agreement`)."""
    CALLS = "calls"
    """The node understands calls that are kept in states (`crdtmesh.runtime.state.durable_calls`)."""
    WORK = "work"
    """The node does the other work that waits in the mesh: schedules, jobs, kept messages, and histories."""
    OWNERSHIP = "ownership"
    """The node honours the recorded owners of queues and jobs, and pinned task ids (`crdtmesh.runtime.durable`)."""


ABILITIES: Final = frozenset(Ability)
"""All of this version."""
