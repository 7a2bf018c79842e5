"""Marks: the events and promises that a peer had when it was asked, and whether this node has all of them."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.quorum.messages import VoterStatus
from crdtmesh.replication.state.shard import Shard


class CatchUpTargets:
    """The marks of one peer, and its standing as a voter."""

    __slots__ = ("by_system", "is_complete", "parts", "standing")

    def __init__(self) -> None:
        self.by_system: dict[str, list[tuple[Shard, CausalContext]]] = {}
        self.parts: set[int] = set()
        self.is_complete = False
        self.standing = VoterStatus.COUNTED

    def end(self, count: int) -> None:
        """The peer has sent so many messages of marks and of promises."""
        self.is_complete = count <= len(self.by_system) + len(self.parts)

    @property
    def are_reached(self) -> bool:
        """Whether this node has all events and promises of the marks."""
        marks = (mark for found in self.by_system.values() for mark in found)
        return self.is_complete and all(applied.issubset(shard.applied) for shard, applied in marks)
