"""Catch-up targets: the events and promises that this node must obtain to have caught up with a peer.

The targets are fixed at the time when the peer responds.
"""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.quorum.messages import VoterStatus
from crdtmesh.replication.state.shard import Shard


class CatchUpTargets:
    """One peer's response to a TELL: its applied sets, the INHERIT parts received, and its voter status."""

    __slots__ = ("by_system", "is_complete", "parts", "status")

    def __init__(self) -> None:
        self.by_system: dict[str, list[tuple[Shard, CausalContext]]] = {}
        self.parts: set[int] = set()
        self.is_complete = False
        self.status = VoterStatus.COUNTED

    def end(self, count: int) -> None:
        """Marks the response complete if all `count` MARK and INHERIT messages that the peer sent have arrived."""
        self.is_complete = count <= len(self.by_system) + len(self.parts)

    @property
    def are_reached(self) -> bool:
        """Whether the response is complete and this node has applied all events in it."""
        targets = (mark for found in self.by_system.values() for mark in found)
        return self.is_complete and all(applied.issubset(shard.applied) for shard, applied in targets)
