"""Lets a deletion wait for the paced messages that were published to its actor.

A deletion is not routed to the actor's node, so the `Pacer` cannot order it. If it passed a message, the message would
be lost with its effects, or would create the instance again. A message may wait at its publisher's node, which
*flushes* it, and again at the actor's node, which *releases* it.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.routing.pacer import Pacer
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.topics.fan_out import UNPACED_MAX
from crdtmesh.runtime.turns.replies.replies import Replies

FLUSH_TIMEOUT_MS: Final = 2_000
"""Enough for a message to load its actor and start. A limit is needed, because the handler itself may be deleting."""

# A silent peer delays each request for deletions by this much, until its link is closed.
_POLL_TIMEOUT_MS: Final = 500
_HAS_MESSAGES: Final = b"1"


class PacedCalls:
    """The calls in flight of this node's paced messages."""

    def __init__(self, pacer: Pacer, requests: PeerRequests, replies: Replies, channels: Channels) -> None:
        self._replies = replies
        self._channels = channels
        self._pacer = pacer
        self._requests = requests
        self._latest: dict[ActorAddress, Turn] = {}
        self._callbacks: dict[int, list[Callable[[], None]]] = {}

    def started(self, actor: ActorAddress, turn: Turn) -> None:
        """Records the call of an actor's latest message."""
        self._latest[actor] = turn

    def ended(self, actor: ActorAddress, call_id: int) -> None:
        """Records that the call of a message has succeeded or failed."""
        latest = self._latest.get(actor)
        if latest is not None and latest.id == call_id:
            del self._latest[actor]
        for done in self._callbacks.pop(call_id, ()):
            done()

    def find_publishers(self, actors: Iterable[ActorAddress], done: Callable[[list[str]], None]) -> None:
        """Gives `done` the peers that may have paced messages for these actors. Small topics need no request."""

        def collect(responses: Mapping[str, Response]) -> None:
            done([peer for peer, response in responses.items() if response.payload == _HAS_MESSAGES])

        if any(self._channels.largest_topic_size(actor) > UNPACED_MAX for actor in actors):
            self._requests.ask_all(Request(RequestKind.PACED_POLL), collect, _POLL_TIMEOUT_MS)
        else:
            done([])

    def polled(self, request: Received) -> Response:
        """Reports whether any paced message of this node has not been handled yet."""
        return Response(_HAS_MESSAGES if self._pacer.message_count or self._latest else b"")

    def flush_at(self, peer: str, actor: ActorAddress, done: Callable[[], None]) -> None:
        """Runs `flush` at a peer from `find_publishers`. `done` runs even if that fails."""
        self._requests.ask(peer, Request(RequestKind.FLUSH, actor=actor), lambda _: done(), FLUSH_TIMEOUT_MS)

    def flush_requested(self, turn: Turn, actor: ActorAddress, now_ns: int) -> None:
        """Serves a peer's `flush_at`."""

        def respond() -> None:
            if turn.phase is TurnPhase.QUEUED:  # otherwise it has timed out
                self._replies.reply(turn, "", b"")

        self.flush(actor, respond)

    def flush(self, actor: ActorAddress, done: Callable[[], None]) -> None:
        """Starts an actor's waiting messages. Runs `done` when the latest has ended, or at once if it has no target."""
        self._pacer.release(actor)
        turn = self._latest.get(actor)
        if turn is None or (turn.peer is None and turn.activation is None):
            done()
            return
        self._callbacks.setdefault(turn.id, []).append(done)
        if turn.peer is not None:
            self._requests.ask(turn.peer.name, Request(RequestKind.RELEASE, extra=CallExtra({}, actor)))

    def release_requested(self, request: Received) -> Response:
        """Starts the messages that wait here for an actor that a peer is flushing."""
        if request.extra is not None and request.extra.caller is not None:
            self._pacer.release(request.extra.caller)
        return Response()
