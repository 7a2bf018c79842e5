"""Early sends: the voters store a write while this node's own disk stores it (Ongaro 2014, section 10.2.1).

A write on a majority then takes the time of one sync instead of two. Its push and its ACCEPT leave before the local
commit. Everything else still waits for that commit: PREPARE, responses to peers, replies, reads and watches. This node
also counts itself as a voter only after it.

If the node crashes in between, it returns without a write that a peer has. That is safe only under a ballot that a
majority has promised to this run. The next run must take a new ballot, so it is in the position of any other node that
takes over: it adopts the write or preempts it, and the operation ids inside the value decide about a retry.

All other events wait for the disk, and hold back the early sends that follow them (`CommitBarrier.fence`):

- CRDT updates, and states without a ballot. The restarted node would apply a retry again, and both would count.
- `_mesh`. The restarted owner of a job reuses its stored ballot, so the job could get two outcomes.
- Writes that move data out of their value, such as history events. A peer may get only the next write, which lacks it.

Non-voters get the push after the commit. A removed register's tombstone is deleted once all voters have reported their
writes, so an older write that only a non-voter has would bring the register back.
"""

from collections.abc import Collection

from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.log.commit_barrier import DirectedPush
from crdtmesh.replication.task_kinds import FlushStep


def permits(kernel: Kernel, system: str, ballot: Ballot) -> bool:
    """Whether a write under this promised ballot may leave early. Along a push tree, only stored events travel."""
    is_of_this_run = ballot.replica_id == kernel.systems.clock.replica_id
    return is_of_this_run and system != MESH_SYSTEM and not kernel.options.push_interval_ns


def send(kernel: Kernel, peer: str, message: bytes | DirectedPush) -> None:
    """Sends a message without waiting for the commits of early writes and of peers' pushes."""
    if not kernel.barrier.hold_early(peer, message):
        kernel.release(peer, message)
    elif kernel.barrier.is_open_awaited:
        kernel.due.add(FlushStep.EVENT_WRITER)


def push(kernel: Kernel, message: bytes, voters: Collection[str]) -> bool:
    """Sends a push to the linked voters early, and to the other peers after its commit.

    Returns False, and sends nothing, if no voter is linked.
    """
    peers = kernel.outbox.peers
    linked_voters = [peer for peer in peers if peer in voters]
    if not linked_voters:
        return False
    send(kernel, "", DirectedPush(message, linked_voters))
    if others := [peer for peer in peers if peer not in voters]:
        kernel.barrier.hold("", DirectedPush(message, others))
    return True
