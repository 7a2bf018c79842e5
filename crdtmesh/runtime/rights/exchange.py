"""The request `RIGHTS`, with which a node asks for rights of a bounded counter from a peer.

    request    [system, key, the requester's replica id, needed, wanted, share], or nothing
    response   the peer's replica id

The rights themselves arrive as an ordinary replicated `transfer`. A lost or repeated message can therefore leave rights
at the wrong node, but cannot create any.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.scalars import pack_flat, unpack_scalars
from crdtmesh.crdts.errors import CodecError, CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Peer, Turn
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Request, RequestKind, Response
from crdtmesh.runtime.state.counter_shares import COUNTER_TYPE, Demand, ShareRecord, own_rights
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.results import refusal
from crdtmesh.runtime.turns.writes.rights_waits import refresh_view

# Short enough that a decrement can still try another peer within `WAIT_NS_MAX`.
_TIMEOUT_MS: Final = 1_500

# How long a peer is left alone after a request has failed.
_PAUSE_NS: Final = 1_000_000_000


class RightsRequest(NamedTuple):
    """A request to transfer rights of `counter` to the replica id `receiver`."""

    counter: EntryKey
    receiver: bytes
    demand: Demand

    def encode(self) -> bytes:
        """Returns the payload of the request."""
        return pack_flat([self.counter.system, self.counter.key, self.receiver, *self.demand])


def parse_request(payload: bytes) -> RightsRequest:
    """Parses the payload of a `RIGHTS` request.

    Raises:
        CodecError: it is malformed.
    """
    match unpack_scalars(payload):
        case [str(system), str(key), bytes(receiver), int(needed), int(wanted), int(share)] if share >= 0:
            return RightsRequest(EntryKey(system, key, COUNTER_TYPE), receiver, Demand(needed, wanted, share))
    raise CodecError("expected a counter, a replica id and three amounts")


class RightsExchange:
    """Sends and serves requests for rights.

    Attributes:
        linked: the peers to which a link is up.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, turns: Turns, requests: PeerRequests, linked: Mapping[str, Peer]
    ) -> None:
        self._kernel = kernel
        self._replies = replies
        self._requests = requests
        self._waits = turns.results.rights
        self._activations = turns.state_access.activations
        self.linked = linked
        self._ids: dict[str, bytes] = {}
        self._identifying: set[str] = set()
        self._paused_until_ns: dict[str, int] = {}

    @property
    def is_identifying(self) -> bool:
        """Whether a first response is awaited from a peer that has not failed to respond before."""
        return any(peer not in self._paused_until_ns for peer in self._identifying)

    def responsive_peers(self) -> dict[str, bytes]:
        """Returns the replica ids of the linked peers that answered their last request, and asks the other peers."""
        for peer in self.linked:
            is_paused = self._kernel.now_ns < self._paused_until_ns.get(peer, 0)
            if not (peer in self._ids or peer in self._identifying or is_paused):
                self._identifying.add(peer)
                self.send(peer, b"", partial(self._identifying.discard, peer))
        return {peer: self._ids[peer] for peer in self.linked if peer in self._ids}

    def forget(self, peer: str) -> None:
        """Forgets a peer whose link is new, because it may have restarted with another replica id."""
        self._ids.pop(peer, None)
        self._paused_until_ns.pop(peer, None)

    def send(self, peer: str, payload: bytes, done: Callable[[], None]) -> None:
        """Sends a request, and calls `done` when it was answered or has failed."""
        kernel = self._kernel

        def read(response: Response) -> None:
            self.forget(peer)
            if response.failure is None and len(response.payload) == REPLICA_ID_BYTES:
                self._ids[peer] = response.payload
            else:
                self._paused_until_ns[peer] = kernel.now_ns + _PAUSE_NS
            done()
            kernel.timers.arm_by(TimedTask.RIGHTS, kernel.now_ns)

        self._requests.ask(peer, Request(RequestKind.RIGHTS, payload), read, _TIMEOUT_MS)

    def serve(self, turn: Turn, _: ActorAddress, now_ns: int) -> None:
        """Executes a peer's `RIGHTS` request. The response waits until the transfer is on disk."""
        payload = turn.argument
        try:
            if payload:
                self._grant(parse_request(payload))
        except (CrdtError, ReplicationError) as error:
            self._replies.fail_with(turn, refusal(error))
            return
        self._replies.hold(turn, "", self._kernel.replica.replica_id)

    def _grant(self, request: RightsRequest) -> None:
        kernel, replica = self._kernel, self._kernel.replica
        counter, receiver, demand = request
        # If two nodes both wait for the last items, the lower id gets them. Otherwise they would swap rights forever.
        if counter in self._waits.waiting and not (demand.needed and receiver < replica.replica_id):
            return
        placed = ShareRecord(replica, counter, kernel.wall_ms).placed(kernel.placement.node, replica.replica_id)
        amount = demand.granted(own_rights(replica, counter), placed=placed)
        if not amount:
            return
        # The transfer bypasses the actor's mailbox, because the running turn may itself be waiting for the requester.
        view = None
        if (activation := self._activations.get(counter)) is not None:
            refresh_view(activation)
            view = activation.view
        transfer = Operation("transfer", (receiver.hex(), amount))
        replica.apply(Update(counter, [transfer], view=view), wall_ms=kernel.wall_ms)
