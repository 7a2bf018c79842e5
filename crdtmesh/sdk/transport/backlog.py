"""Distinguishes a request that waits behind a client's earlier calls from one that the cluster does not answer."""

import math
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(slots=True)
class Backlog:
    """The progress of the unary calls that began before a mark. Times are on the event loop's clock.

    Later calls do not count, because a node without a majority may answer local reads forever.

    Attributes:
        mark_s: set by the request that waits.
        answered_s: when a call that began at or before the mark last succeeded.
    """

    mark_s: float = -math.inf
    answered_s: float = -math.inf

    def record_answer(self, began_s: float, clock: Callable[[], float]) -> None:
        """Records the success of a call. The clock is read only if the call began in time to count."""
        if began_s <= self.mark_s:
            self.answered_s = clock()
