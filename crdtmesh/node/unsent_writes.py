"""Finds the writes that no other node is known to have, which would be lost with this node's disk.

A node answers for the replication events of its own runs, and of the runs of former members. Each other event is on the
disk of the member that wrote it. Anti-entropy reports which events a peer has. Those reports are only in memory, and a
peer may have lost its disk since, so they never suffice for `leave`.
"""

from collections.abc import Callable, Collection

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.ended_runs.claims import read_claims
from crdtmesh.replication.hidden import rules as hidden_rules
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.shards.shard import Shard


class UnsentWrites:
    """The writes that only this node is known to have.

    Args:
        known: returns the members, present or not, and the nodes that are joining.
        awaits_mesh: returns whether this node belongs to a mesh that it has not reached yet, so it may know no member.

    Attributes:
        leaving: the members that are leaving at the same time as this node. Their copies do not count.
    """

    def __init__(self, replica: Replica, known: Callable[[], Collection[str]], awaits_mesh: Callable[[], bool]) -> None:
        self._replica = replica
        self._known = known
        self._awaits_mesh = awaits_mesh
        self.leaving: set[str] = set()

    def others(self) -> list[str]:
        """Returns the other members that stay, and the nodes that are joining."""
        succession = self._replica.succession
        claims = read_claims(succession.systems).values()
        # A node that has left without a majority is still a voter, but its disk may be gone.
        left = {each.node for each in claims if not each.digest} - {each.node for each in claims if each.digest}
        return sorted({*self._known()} - {succession.node, *left, *self.leaving})

    def count(self) -> int:
        """Returns the number of unsent writes. It is 0 for a cluster's last member, which has nobody to send to."""
        others = self.others()
        if not others and (self.leaving or not self._awaits_mesh()):
            return 0
        succession = self._replica.succession
        runs = set(succession.own_runs())
        for claim in read_claims(succession.systems).values():
            if claim.node not in others:
                runs.update((claim.run, *claim.settled, *claim.recent))
        return sum(self._count_in(run, others) for run in sorted(runs))

    def _count_in(self, run: bytes, others: Collection[str]) -> int:
        unsent = 0
        for shard in self._replica.succession.systems:
            index = shard.table.find(run)
            if index is None:
                continue
            dots = CausalContext.of_bounds(shard.table, shard.applied.bounds_of(index))
            for peer in others:
                if not dots:
                    break
                dots = self._replica.trimmer.unreported(peer, shard, dots)
            unsent += len(dots) - _count_bookkeeping(shard, dots)
        return unsent


def _count_bookkeeping(shard: Shard, dots: CausalContext) -> int:
    """Returns how many of these dots are known to belong to entries that are no user's data."""
    if shard.system != MESH_SYSTEM:
        return 0
    count = 0
    for interval in dots.intervals():
        for first, last, number in shard.owners_within(*interval):
            if not shard.entries.is_taken(number):
                continue
            key = EntryKey(MESH_SYSTEM, *shard.entries.name_of(number))
            if hidden_rules.is_bookkeeping(key):
                count += last - first + 1
    return count
