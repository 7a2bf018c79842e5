"""Catch-up targets: the replication events and Paxos promises that this node must obtain to have caught up with a peer.

The targets are fixed at the time when the peer responds.
"""

from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.quorum.messages import PROMISES_PER_MESSAGE_MAX, PromiseTransfer, VoterStatus
from crdtmesh.replication.state.shards.shard import Shard

EARLY_REQUESTS_MAX: Final = 32
"""How many requests a node sends ahead of its next periodic round, because links or the voter list have changed.

Each change is a reason to ask all peers again, and a mesh that starts has as many changes as nodes. Small meshes stay
below the limit, so they wait for no round.
"""

# The longest pause before an unanswered request is repeated, in periodic rounds.
_PAUSE_ROUNDS_MAX: Final = 8


class CatchUpTargets:
    """What this node must obtain to have caught up with one peer, according to that peer's response.

    `by_system` has the events that the peer has applied in each shard. Its Paxos promises come in several messages, and
    `parts` has the numbers of those that have arrived. `status` says whether the peer counts toward quorum.
    `silent_rounds` counts the periodic rounds since the peer was first asked, or last responded.
    """

    __slots__ = ("_arriving_rounds", "_missing", "by_system", "is_complete", "parts", "silent_rounds", "status")

    def __init__(self) -> None:
        self.by_system: dict[str, list[tuple[Shard, CausalContext]]] = {}
        self.parts: set[int] = set()
        self.is_complete = False
        self.status = VoterStatus.COUNTED
        self.silent_rounds = 0
        # The shard that was behind at the last check: its system, and its position in `by_system`.
        self._missing = ("", 0)
        # How many more periodic rounds the rest of a large response is awaited.
        self._arriving_rounds = 0

    def add_part(self, transfer: PromiseTransfer) -> None:
        """Records that a part of the peer's promises has arrived."""
        self.parts.add(transfer.part)
        if len(transfer.promises) == PROMISES_PER_MESSAGE_MAX:
            self._arriving_rounds = _PAUSE_ROUNDS_MAX

    def take_arriving(self) -> bool:
        """Counts a periodic round, and returns whether a large response is still arriving.

        Asking again meanwhile would make the peer send megabytes again.
        """
        self._arriving_rounds = max(0, self._arriving_rounds - 1)
        return self._arriving_rounds > 0

    def end(self, count: int) -> None:
        """Marks the peer's response complete if all `count` messages that list its events and promises have arrived."""
        self.is_complete = count <= len(self.by_system) + len(self.parts)
        self._arriving_rounds = 0
        self.silent_rounds = 0

    def take_repeat(self) -> bool:
        """Counts a periodic round, and returns whether the request should be repeated in it.

        The pauses double. A peer that does not respond is usually overloaded, and each repetition costs it a response.
        """
        if self.is_complete or self.take_arriving():
            return False
        self.silent_rounds += 1
        return self.silent_rounds.bit_count() == 1 or self.silent_rounds % _PAUSE_ROUNDS_MAX == 0

    @property
    def are_awaited(self) -> bool:
        """Whether the response is complete, and lists events that anti-entropy has yet to deliver."""
        return self.is_complete and not self.are_reached

    @property
    def are_reached(self) -> bool:
        """Whether the response is complete and this node has applied all events in it.

        This runs after every input during a catch-up. To fail fast, it first checks the shard that was behind last
        time.
        """
        if not self.is_complete:
            return False
        name, position = self._missing
        if any(not _is_reached(target) for target in self.by_system.get(name, [])[position : position + 1]):
            return False
        for name, targets in self.by_system.items():
            for position, target in enumerate(targets):
                if not _is_reached(target):
                    self._missing = name, position
                    return False
        return True

    def are_reached_in(self, system: str, shard: int | None = None) -> bool:
        """Like `are_reached`, for one system or one of its shards."""
        return self.is_complete and all(
            applied.issubset(own.applied)
            for own, applied in self.by_system.get(system, [])
            if shard in (None, own.number)
        )


def _is_reached(target: tuple[Shard, CausalContext]) -> bool:
    shard, applied = target
    return applied.issubset(shard.applied)
