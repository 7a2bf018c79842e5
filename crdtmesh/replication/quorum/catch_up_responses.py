"""Encodes and sends the response to a peer's catch-up request (TELL). `recovery` decides when to respond.

A response has this node's Paxos promises (INHERIT), then the events that it has applied (MARK), and ends with the
number of these messages (TOLD). In each function, `number` identifies the peer's request.
"""

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire


def send_told(
    kernel: Kernel,
    peer: str,
    number: int,
    count: int,
    status: quorum_wire.VoterStatus = quorum_wire.VoterStatus.COUNTED,
) -> None:
    """Ends a response of `count` messages, and reports whether this node counts toward quorum (`status`)."""
    body = body_of(ReplicaTable(), quorum_wire.write_told, quorum_wire.Told(number, count, status))
    kernel.send_body(peer, wire.Kind.TOLD, body)


def send_promises(kernel: Kernel, promises: Promises, peer: str, number: int) -> int:
    """Sends all Paxos promises of this node to a peer that is catching up, and returns the number of messages."""
    promised, most = promises.all(), quorum_wire.PROMISES_PER_MESSAGE_MAX
    parts = [tuple(promised[first : first + most]) for first in range(0, len(promised), most)]
    for part, some in enumerate(parts):
        body = body_of(ReplicaTable(), quorum_wire.INHERIT.write, quorum_wire.PromiseTransfer(number, part, some))
        kernel.send_body(peer, wire.Kind.INHERIT, body)
    return len(parts)


def send_marks(kernel: Kernel, peer: str, number: int) -> int:
    """Lists the events applied here for a peer, in one message per non-empty system. Returns the message count."""
    systems = kernel.systems
    marks = 0
    for name in systems.names:
        system = systems.get(name)
        assert system is not None
        applied = tuple((shard.number, shard.applied) for shard in system if shard.applied)
        if applied:
            marks += 1
            body = body_of(system.table, quorum_wire.MARK.write, quorum_wire.Mark(number, applied))
            kernel.send_body(peer, wire.Kind.MARK, body, name)
    return marks
