"""The phase of a node's life, and the table of the steps that lead from one phase to the next."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class Phase(Enum):
    """One of these at a time."""

    STARTING = auto()  # the other nodes don't know of it
    OPEN = auto()
    DRAINING = auto()  # takes no new calls, and is about to stop
    LEFT = auto()  # has announced that it is gone for good, and is about to stop
    READ_ONLY = auto()  # its disk has refused a write, which it tells the others once they know of it
    READ_ONLY_DRAINING = auto()

    @property
    def is_draining(self) -> bool:
        """Whether the node is shutting down."""
        return self in {Phase.DRAINING, Phase.LEFT, Phase.READ_ONLY_DRAINING}

    @property
    def is_read_only(self) -> bool:
        """Whether its disk has refused a write."""
        return self in {Phase.READ_ONLY, Phase.READ_ONLY_DRAINING}


# A step, as the next phase for each phase. In a phase that is not named the step changes nothing.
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
