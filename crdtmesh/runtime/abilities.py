"""Abilities: the features that nodes of this version have and earlier ones lack.

In a mesh of mixed versions, work that older nodes would drop or misread has to wait. A live node advertises its
abilities in its gossip tag (`crdtmesh.node.mesh_tag`). For an absent node they are read from its announcement
(`announcements`).
"""

import enum
from typing import Final


class Ability(enum.Enum):
    """A feature that a node supports. The value is its name in the node's announcement."""

    BALLOTS = "ballots"
    """The node supports Paxos ballots for opaque states and registers (`crdtmesh.replication.agreement`)."""
    CALLS = "calls"
    """The node understands durable calls that are stored with states (`crdtmesh.runtime.state.durable_calls`)."""
    WORK = "work"
    """The node supports schedules, jobs, durable messages and histories."""
    OWNERSHIP = "ownership"
    """The node respects the recorded owners of task queues and jobs, and a state's records of its applied tasks.

    See `durable.ownership` and `turns.task_pins`.
    """


ABILITIES: Final = frozenset(Ability)
"""All abilities, since this version supports every one of them."""
