"""Group commit for a busy single-writer actor.

A turn with an operation id that cannot be pipelined waits for those in flight, so each would commit the whole state.
While such an actor has a queue and answers promptly, the node postpones its commit, and the writes coalesce.
"""

from typing import Final

from crdtmesh.runtime.model.objects import Activation

ANSWER_NS_MAX: Final = 5_000_000
"""How long a commit waits for the turn in flight. A slower handler gains little from sharing."""


class SharedCommits:
    """Knows whether the latest such actor is about to write again.

    Attributes:
        busy: its activation, or None.
    """

    def __init__(self) -> None:
        self.busy: Activation | None = None
        self._turn_number = 0
        self._until_ns = 0

    def queued(self, activation: Activation, now_ns: int) -> None:
        """Records that a turn waits for the turn in flight, because it has an operation id."""
        number = activation.in_flight[-1].number
        if activation.claim.has_ballot and number != self._turn_number:
            self.busy = activation
            self._turn_number = number
            self._until_ns = now_ns + ANSWER_NS_MAX

    def rewrite_due_ns(self, now_ns: int) -> int:
        """Returns until when the next write is expected; 0 if none is."""
        busy = self.busy
        if busy is not None and busy.in_flight and busy.mailbox and now_ns < self._until_ns:
            return self._until_ns
        self.busy = None
        return 0
