"""Abilities: the features that nodes of this version have and nodes of earlier versions lack.

In a mesh of mixed versions, work that older nodes would drop or misread has to wait. A live node advertises its
abilities in its gossip tag (`crdtmesh.node.mesh_tag`). For an absent node they are read from its announcement
(`announcements`).
"""

import enum
from typing import Final


class Ability(enum.Enum):
    """A feature that a node supports. The value is the name under which the node advertises it to its peers."""

    BALLOTS = "ballots"
    """The node supports Paxos ballots for opaque states and registers (`crdtmesh.replication.agreement`)."""
    CALLS = "calls"
    """The node can read durable calls that are stored with actors' states (`crdtmesh.runtime.state.durable_calls`)."""
    WORK = "work"
    """The node supports cron schedules, jobs, durable messages and actors' event histories."""
    OWNERSHIP = "ownership"
    """The node respects the stored owners of task queues and jobs, and the deduplication records in actors' states.

    See `durable.ownership` and `turns.task_pins`.
    """


ABILITIES: Final = frozenset(Ability)
"""All abilities, since this version supports every one of them."""
