"""Keeps a new node from registering as a voter while an only voter that it has met is away.

That *founder* is a majority by itself, and goes on acknowledging writes until it learns of a longer list:

    n2 and n3 join n1, which is switched off before its voter list arrives. They register and count as a new mesh. n1
    returns, and yields to it.

The rule ends when the mesh has recorded that it has several voters, or when an operator removes the founder.
"""

from crdtmesh.node.voting.join_record import JoinRecord
from crdtmesh.replication.quorum.bootstrap_status import BootstrapStatus
from crdtmesh.replication.replica import Replica


class Founders:
    """Maintains the founders in a node's `JoinRecord`."""

    def __init__(self, record: JoinRecord, replica: Replica) -> None:
        self._record = record
        self._replica = replica

    def greeted(self, peer: str, theirs: BootstrapStatus) -> None:
        """Records whether a peer's hello shows it as the only voter of its mesh."""
        if theirs.may_be_founded_by(peer):
            self._record.founders[peer] = theirs.first_voter
        else:
            self.remove(peer)

    def remove(self, name: str) -> None:
        """Stops waiting for a founder."""
        self._record.founders.pop(name, None)

    def missing(self) -> list[str]:
        """Returns the sorted names of the unlinked founders that may still be the only voters of their meshes.

        A linked founder is a source, so the node waits for its voter list anyway.
        """
        linked = self._replica.lease.linked_peers()
        may_be_alone = self._replica.bootstrap.may_be_alone
        founders = self._record.founders.items()
        return sorted(name for name, mesh_id in founders if name not in linked and may_be_alone(name, mesh_id))
