"""Detects unknown voters: peers that may be voters of a mesh whose voter list has not arrived here.

A new node that was partitioned from a mesh before it received the list must not bootstrap a second mesh. But a new node
whose only peer has crashed permanently should bootstrap. To distinguish these cases, each peer is asked which events of
the voter list it has (TELL). Every voter registers itself, so a member of a mesh has registrations besides its own:

    n4 had a link to n1, whose list had n1, n2 and n3. n4 lacks the registrations of n2 and n3, so n1 is in a mesh.
    n5 started together with n4, and its list had only its own registration. It cannot belong to a mesh.
"""

from collections.abc import Set as AbstractSet

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.targets import CatchUpTargets
from crdtmesh.replication.quorum.voter_registrations import LIST_KEY, VoterRegistrations
from crdtmesh.replication.state.entries.keyspace import shard_number
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import FlushStep


class UnknownVoters:
    """Detects peers that may already vote in a mesh, by asking which updates of the voter list they have.

    Args:
        registrations: this node's view of the voter list.
        number: a random request number.
    """

    def __init__(self, kernel: Kernel, registrations: VoterRegistrations, *, number: int) -> None:
        self._kernel = kernel
        self._registrations = registrations
        self._number = quorum_wire.plain_request_number(number)
        self._shard = shard_number(LIST_KEY.key, kernel.systems.shards)
        self._asked: dict[str, CatchUpTargets] = {}
        self._responses: dict[str, CatchUpTargets] = {}

    def ask(self, peer: str) -> None:
        """Asks a linked peer which events of the voter list it has.

        The peer's previous response stays in use until the new response is complete.
        """
        self._asked.setdefault(peer, CatchUpTargets())
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._number)
        self._kernel.send_body(peer, wire.Kind.TELL, body)

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Records which events a peer has applied in one system. Only the shard that holds the voter list is kept."""
        if mark.number == self._number and peer in self._asked:
            is_list = system.name == MESH_SYSTEM
            self._asked[peer].by_system[system.name] = [
                (system.shard(shard), applied) for shard, applied in mark.applied if is_list and shard == self._shard
            ]

    def on_catch_up_end(self, peer: str, told: quorum_wire.Told) -> None:
        """Stores a peer's response if it is complete. If a message was lost, `Recovery` asks the peer again."""
        if told.number == self._number and peer in self._asked:
            self._asked[peer].end(told.marks)
            if self._asked[peer].is_complete:
                self._responses[peer] = self._asked.pop(peer)
                self._kernel.due.add(FlushStep.RECOVERY)

    @property
    def responded(self) -> AbstractSet[str]:
        """The peers that have sent a complete response."""
        return self._responses.keys()

    def voters(self) -> frozenset[str]:
        """Returns the peers whose voter lists have other voters that are unknown here.

        Complexity: O(replica ids in the peers' responses).
        """
        return frozenset(peer for peer, targets in self._responses.items() if self._is_voter(peer, targets))

    def was_new(self, peer: str) -> bool:
        """Returns whether a peer's response shows that it belonged to no other mesh.

        That is so if only voters that are listed here had written to its voter list. Returns False without a response.

        Complexity: O(replica ids that the peer knew).
        """
        targets = self._responses.get(peer)
        if targets is None:
            return False
        known = self._registrations.replica_ids()
        return all(
            applied.table.id_of(each) in known for _, applied in _list_of(targets) for each in applied.replicas()
        )

    def _is_voter(self, peer: str, targets: CatchUpTargets) -> bool:
        lacking = {
            applied.table.id_of(replica)
            for shard, applied in _list_of(targets)
            for replica in applied.difference(shard.applied).replicas()
        }
        return bool(lacking) and len(lacking | self._registrations.replica_ids(peer)) > 1

    def forget(self) -> None:
        """Discards all responses. Called when this node starts to count toward quorum, or dissolves its mesh."""
        self._asked.clear()
        self._responses.clear()


def _list_of(targets: CatchUpTargets) -> list[tuple[Shard, CausalContext]]:
    return targets.by_system.get(MESH_SYSTEM, [])
