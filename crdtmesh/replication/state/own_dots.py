"""Own dots: the next dot of a shard's own replica id, and the stamps of its clock, for mutators."""

from typing import Final

from crdtmesh.crdts.core.clock import HybridClock, Stamp
from crdtmesh.crdts.core.dots import DOT_BITS, Dot, ReplicaTable


class OwnDots:
    """The source of dots and stamps for mutators. Dots are taken for good only when the event is applied."""

    __slots__ = ("clock", "keeps_deleted", "next", "replica", "table", "wall_ms")

    def __init__(self, table: ReplicaTable, clock: HybridClock) -> None:
        self.table: Final = table
        self.clock = clock
        self.wall_ms = 0
        self.keeps_deleted = False
        self.replica = table.intern(clock.replica_id)
        self.next: Dot = self.replica << DOT_BITS | 1

    def renew(self, clock: HybridClock) -> None:
        """Continues under the replica id of another clock, which was never used before."""
        self.clock = clock
        self.replica = self.table.intern(clock.replica_id)
        self.next = self.replica << DOT_BITS | 1

    def next_dot(self) -> Dot:
        """The next dot of the own replica id."""
        dot = self.next
        self.next = dot + 1
        return dot

    def stamp(self, after: Stamp | None) -> Stamp:
        """A stamp of the node's clock, greater than all before and than `after`."""
        return self.clock.stamp(now_ms=self.wall_ms, after=after)
