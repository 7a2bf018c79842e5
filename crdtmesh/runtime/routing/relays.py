"""Sends a call through a voter if its owner is alive, but has no link to this node.

The call names its owner, and the voter sends it only there, as an ordinary call. So it cannot circle, the actor does
not move, and no ballot is contested.

Two paths to one actor could reorder its calls. When the path changes, further calls are therefore held until the
relayed ones have ended.
"""

from typing import Final

from crdtmesh.common.call_metadata import RESPONSE_STREAM_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.placement.placement import Place, Site
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.unplaced import RETRY_NS
from crdtmesh.runtime.turns.deduplication.late_attempts import is_late
from crdtmesh.runtime.turns.replies.replies import Replies


class _Detour:
    """The calls of one actor that were sent through the voter `via`, and the later ones that wait for their end."""

    def __init__(self, via: str) -> None:
        self.via = via
        self.sent: list[Turn] = []
        self.held: list[Turn] = []


class Relays:
    """Both ends of a relay: the caller's node, and the voter.

    Attributes:
        next_ns: when `released` must be called; None while no call is relayed.
    """

    def __init__(self, kernel: Kernel, replies: Replies, routes: PeerCalls) -> None:
        self._kernel = kernel
        self._replies = replies
        self._routes = routes
        self._detours: Final[dict[ActorAddress, _Detour]] = {}
        self.next_ns: int | None = None

    def peer_for(self, turn: Turn, place: Place) -> str:
        """Returns the peer to which a call goes first, or "" if there is none. Marks the call if that is a relay."""
        extra, via = turn.extra, ""
        if place.site is Site.NOWHERE and place.peer and _may_be_relayed(self._kernel, turn):
            via = self._kernel.placement.winner(turn.actor, self._routes.linked_to(place.peer))
        if via:
            turn.extra = (extra or CallExtra({}, None))._replace(relay_to=place.peer)
            return via
        if extra is not None and extra.relay_to:
            turn.extra = extra._replace(relay_to="")
        return place.peer if place.site is Site.PEER else ""

    def send(self, turn: Turn, peer: str) -> None:
        """Queues a call for the result of `peer_for`, or holds it if it could overtake a relayed call."""
        detour = self._detours.get(turn.actor) if self._detours else None
        if detour is not None and (detour.held or detour.via != peer):
            detour.held.append(turn)
            return
        self._routes.route(turn, self._routes.peer(peer))
        extra = turn.extra
        # A step of a response stream may wait indefinitely, so nothing is held for it.
        if extra is not None and extra.relay_to and RESPONSE_STREAM_METADATA not in extra.metadata:
            if detour is None:
                detour = self._detours[turn.actor] = _Detour(peer)
            detour.sent.append(turn)
            if self.next_ns is None:
                self._check_later()

    def forward(self, turn: Turn, owner: str) -> None:
        """Passes a peer's call on to the owner that it names. Declines it without a link, or if the owner has."""
        if owner in self._routes.reachable and not turn.tried:
            self._routes.route(turn, self._routes.peer(owner))
        else:
            message = f"node {self._kernel.placement.node} could not pass the call on to node {owner:.64}"
            self._replies.fail(turn, ErrorCode.NO_HOST, Outcome.NOT_APPLIED, message)

    def released(self) -> list[Turn]:
        """Removes and returns the held calls that no relayed call precedes any more, oldest first."""
        if self.next_ns is None or self._kernel.now_ns < self.next_ns:
            return []
        turns: list[Turn] = []
        for actor, detour in list(self._detours.items()):
            detour.sent = [turn for turn in detour.sent if self._is_at(turn, detour.via)]
            detour.held = [turn for turn in detour.held if turn.phase is TurnPhase.QUEUED and self._is_open(turn)]
            if not detour.sent:
                turns += self._detours.pop(actor).held
        self.next_ns = None
        if self._detours:
            self._check_later()
        return sorted(turns, key=lambda turn: turn.number)

    def _check_later(self) -> None:
        self.next_ns = at_ns = self._kernel.now_ns + RETRY_NS
        self._kernel.timers.arm_by(TimedTask.RETRY, at_ns)

    def _is_open(self, turn: Turn) -> bool:
        return turn.number in self._kernel.live and turn.is_wanted

    def _is_at(self, turn: Turn, via: str) -> bool:
        return self._is_open(turn) and turn.peer is not None and turn.peer.name == via


def _may_be_relayed(kernel: Kernel, turn: Turn) -> bool:
    """Whether this node may choose a relay for a call."""
    if turn.node or turn.tried or (turn.caller is not None and turn.caller.peer is not None):
        return False
    # A guard reads this node's store. For late work, the owner must first catch up with the node that sent the call.
    extra = turn.extra
    return extra is None or not (extra.guard is not None or is_late(kernel, extra.work))
