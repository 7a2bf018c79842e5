"""Strangers: peers that may count in a mesh whose voter list is not known here.

A new node that was cut off from a mesh too early must not found another one, but a new node whose only peer has crashed
for good should. They are told apart by the events that the peer had of the voter list when it was asked (TELL). Each
voter puts itself on the list, so a node of a mesh has places there that are not its own:

    n4 has had a link to n1, which had the places of n1, n2 and n3. Those of n2 and n3 are missing here: n1 is a voter.
    n5 came when n4 did, and had its own place only. There is no mesh that n5 could be of.
"""

from collections.abc import Set as AbstractSet

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up_targets import CatchUpTargets
from crdtmesh.replication.quorum.voter_registrations import LIST_KEY, VoterRegistrations
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.systems import System, shard_number
from crdtmesh.replication.task_kinds import FlushStep


class UnknownVoters:
    """The events of voter lists that peers had.

    Args:
        seats: the voter list as it is here.
        number: random; names the question.
    """

    def __init__(self, kernel: Kernel, seats: VoterRegistrations, *, number: int) -> None:
        self._kernel = kernel
        self._seats = seats
        self._number = quorum_wire.unlabelled(number)
        self._shard = shard_number(LIST_KEY.key, kernel.systems.shards)
        self._asked: dict[str, CatchUpTargets] = {}
        self._told: dict[str, CatchUpTargets] = {}

    def ask(self, peer: str) -> None:
        """Asks a peer that has a link; its earlier answer counts until it has answered."""
        self._asked.setdefault(peer, CatchUpTargets())
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._number)
        self._kernel.tell(peer, wire.Kind.TELL, body)

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Takes the marks of one system; only those of the voter list matter."""
        if mark.number == self._number and peer in self._asked:
            is_list = system.name == MESH_SYSTEM
            self._asked[peer].by_system[system.name] = [
                (system.shard(shard), applied) for shard, applied in mark.applied if is_list and shard == self._shard
            ]

    def on_told(self, peer: str, told: quorum_wire.Told) -> None:
        """All marks of a peer should be here; if one was lost the peer is asked again."""
        if told.number == self._number and peer in self._asked:
            self._asked[peer].end(told.marks)
            if self._asked[peer].is_complete:
                self._told[peer] = self._asked.pop(peer)
                self._kernel.due.add(FlushStep.RECOVERY)

    @property
    def told(self) -> AbstractSet[str]:
        """The peers that have answered in full."""
        return self._told.keys()

    def voters(self) -> frozenset[str]:
        """The peers that know other voters which are missing here. Complexity: O(replica ids that they know)."""
        return frozenset(peer for peer, marks in self._told.items() if self._is_voter(peer, marks))

    def was_new(self, peer: str) -> bool:
        """Whether all voters that a peer knew are on the list here. Complexity: O(replica ids that it knew)."""
        marks = self._told.get(peer)
        if marks is None:
            return False
        known = self._seats.replica_ids()
        return all(applied.table.id_of(each) in known for _, applied in _list_of(marks) for each in applied.replicas())

    def _is_voter(self, peer: str, marks: CatchUpTargets) -> bool:
        lacking = {
            applied.table.id_of(replica)
            for shard, applied in _list_of(marks)
            for replica in applied.difference(shard.applied).replicas()
        }
        return bool(lacking) and len(lacking | self._seats.replica_ids(peer)) > 1

    def forget(self) -> None:
        """Forgets all: this node counts."""
        self._asked.clear()
        self._told.clear()


def _list_of(marks: CatchUpTargets) -> list[tuple[Shard, CausalContext]]:
    return marks.by_system.get(MESH_SYSTEM, [])
