"""Issues the dots and timestamps that CRDT mutators need for local updates in one shard."""

from typing import Final

from crdtmesh.crdts.core.base import Predecessors
from crdtmesh.crdts.core.clock import HybridClock, Stamp
from crdtmesh.crdts.core.dots import DOT_BITS, Dot, ReplicaTable
from crdtmesh.crdts.core.mutation import NewFormat


class OwnDots:
    """The source of dots and stamps for mutators. The shard resets `next` if an update fails, so no dot is wasted."""

    __slots__ = ("clock", "keeps_deleted", "new_format", "next", "predecessors", "replica", "table", "wall_ms")

    def __init__(self, table: ReplicaTable, clock: HybridClock) -> None:
        self.table: Final = table
        self.clock = clock
        self.wall_ms = 0
        self.keeps_deleted = False
        self.new_format: Final = NewFormat()
        self.predecessors: Predecessors | None = None
        self.replica = table.intern(clock.replica_id)
        self.next: Dot = self.replica << DOT_BITS | 1

    def renew(self, clock: HybridClock) -> None:
        """Switches to a new clock, whose replica id must never have been used."""
        self.clock = clock
        self.replica = self.table.intern(clock.replica_id)
        self.next = self.replica << DOT_BITS | 1

    def next_dot(self) -> Dot:
        """Issues the next dot of this node's replica id."""
        dot = self.next
        self.next = dot + 1
        return dot

    def stamp(self, after: Stamp | None) -> Stamp:
        """Returns a hybrid clock stamp that is greater than `after` and than all earlier stamps."""
        return self.clock.stamp(now_ms=self.wall_ms, after=after)

    def may_use_new_format(self) -> bool:
        """Returns whether the delta may have a format that the previous release would misread."""
        return self.new_format.ask()
