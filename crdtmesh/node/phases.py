"""The lifecycle phases of a node, and the transitions between them."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class Phase(Enum):
    """A node's lifecycle phase."""

    STARTING = auto()  # not yet announced to the other nodes
    OPEN = auto()
    DRAINING = auto()  # rejects new calls, and is about to stop
    LEFT = auto()  # is leaving the mesh permanently, and is about to stop
    READ_ONLY = auto()  # the disk has refused a write; announced by gossip once membership has started
    READ_ONLY_DRAINING = auto()

    @property
    def is_draining(self) -> bool:
        """Whether the node is shutting down."""
        return self in {Phase.DRAINING, Phase.LEFT, Phase.READ_ONLY_DRAINING}

    @property
    def is_read_only(self) -> bool:
        """Whether its disk has refused a write."""
        return self in {Phase.READ_ONLY, Phase.READ_ONLY_DRAINING}


# A transition maps the current phase to the next phase. Phases that it does not list stay unchanged.
Step = Mapping[Phase, Phase]

ANNOUNCED: Final[Step] = {Phase.STARTING: Phase.OPEN}
DRAINED: Final[Step] = {
    Phase.STARTING: Phase.DRAINING,
    Phase.OPEN: Phase.DRAINING,
    Phase.READ_ONLY: Phase.READ_ONLY_DRAINING,
}
DEPARTED: Final[Step] = {Phase.DRAINING: Phase.LEFT}
DISK_FAILED: Final[Step] = {
    Phase.STARTING: Phase.READ_ONLY,
    Phase.OPEN: Phase.READ_ONLY,
    Phase.DRAINING: Phase.READ_ONLY_DRAINING,
    Phase.LEFT: Phase.READ_ONLY_DRAINING,
}
