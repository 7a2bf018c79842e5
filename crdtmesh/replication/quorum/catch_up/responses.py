"""Encodes and sends the response to a peer's catch-up request (TELL). `recovery` decides when to respond.

A response has this node's Paxos promises (INHERIT) and the events that it has applied (MARK), and ends with the
number of these messages (TOLD). In each function, `number` identifies the peer's request.
"""

import math
from functools import partial
from typing import Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire

# A repeated request may have crossed its response for this long. A later one means that a message was lost.
_IN_FLIGHT_NS: Final = 5_000_000_000

# A peer asks for its own catch-up, and for a voter handoff.
_RESPONSES_PER_PEER_MAX: Final = 2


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


class _Response:
    """A response whose promises take several messages. `sent_ns` is None until the last has been sent."""

    def __init__(self, promises: list[tuple[bytes, bytes]], told: quorum_wire.Told) -> None:
        self.promises = promises
        self.told: Final = told
        self.next_part = 1
        self.sent_ns: int | None = None


class PromiseResponses:
    """Sends the responses that include this node's promises, with one message in each paced step.

    Their contents are fixed at the start, so to the peer they look like a slow link.
    """

    def __init__(self, kernel: Kernel, promises: Promises) -> None:
        self._kernel: Final = kernel
        self._promises: Final = promises
        self._by_peer: dict[str, list[_Response]] = {}

    def send(self, peer: str, number: int, status: quorum_wire.VoterStatus) -> None:
        """Responds to a request, unless it repeats one whose large response is still in flight."""
        responses = [each for each in self._by_peer.get(peer, []) if self._is_in_flight(each)]
        if any(each.told.number == number and each.told.status is status for each in responses):
            return
        promises = self._promises.all()
        parts = math.ceil(len(promises) / quorum_wire.PROMISES_PER_MESSAGE_MAX)
        self._send_part(peer, number, promises, 0)
        told = quorum_wire.Told(number, parts + send_marks(self._kernel, peer, number), status)
        if parts == 1:
            send_told(self._kernel, peer, *told)
            return
        self._by_peer[peer] = [*responses, _Response(promises, told)][-_RESPONSES_PER_PEER_MAX:]
        self._pause(peer)

    def peer_down(self, peer: str) -> None:
        """Drops a peer's responses."""
        self._by_peer.pop(peer, None)

    def _is_in_flight(self, response: _Response) -> bool:
        return response.sent_ns is None or self._kernel.now_ns < response.sent_ns + _IN_FLIGHT_NS

    def _pause(self, peer: str) -> None:
        pacer = self._kernel.pacer
        pacer.spend(pacer.step_entries, now_ns=self._kernel.now_ns)
        pacer.postpone(("promises", peer), partial(self._continue, peer))

    def _continue(self, peer: str) -> None:
        unsent = [each for each in self._by_peer.get(peer, []) if each.sent_ns is None]
        if not unsent:
            return
        response = unsent[-1]  # the peer may have given up an earlier request
        self._send_part(peer, response.told.number, response.promises, response.next_part)
        response.next_part += 1
        if response.next_part * quorum_wire.PROMISES_PER_MESSAGE_MAX >= len(response.promises):
            send_told(self._kernel, peer, *response.told)
            response.promises = []
            response.sent_ns = self._kernel.now_ns
        self._pause(peer)

    def _send_part(self, peer: str, number: int, promises: list[tuple[bytes, bytes]], part: int) -> None:
        size = quorum_wire.PROMISES_PER_MESSAGE_MAX
        transfer = quorum_wire.PromiseTransfer(number, part, tuple(promises[part * size : (part + 1) * size]))
        self._kernel.send_body(peer, wire.Kind.INHERIT, body_of(ReplicaTable(), quorum_wire.INHERIT.write, transfer))
