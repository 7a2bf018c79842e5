"""Lets a single-writer actor finish its running task before another node takes a ballot for it.

An actor moves when a host connects to the node that rendezvous hashing prefers. A new ballot would preempt the turn
that still runs on the previous node, and its handler would run again. So if the actor has due tasks, the new node first
polls the other nodes that host it, until none has a task of it in flight. An actor that is activated at registration
comes too early to know of tasks and hosts, so it polls all voters.

Safety does not depend on this. A peer that does not respond promptly, or does not know the request, counts as idle.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.dispatcher import Dispatcher
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import Phase, TimedTask
from crdtmesh.runtime.registry.records import Activation
from crdtmesh.runtime.registry.remote_offers import RemoteOffers
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response
from crdtmesh.runtime.routing.peers import PeerCalls

MOVING_NS: Final = 60_000_000_000
"""For how long after a host has connected its actors may still be running elsewhere. Later activations ask nobody."""

CALLER_WAIT_NS: Final = 5_000_000_000
"""The longest wait if an ordinary call is queued. It is the default drain timeout, and half of a client's timeout."""

LINK_WAIT_NS: Final = 1_000_000_000
"""How long after its host has connected a node waits for a missing link, because it may have just started."""

POLL_NS: Final = 100_000_000
_TIMEOUT_MS: Final = 1_000
_BUSY: Final = "busy"


class _Wait(NamedTuple):
    activation: Activation
    since_ns: int
    peers: set[str]


class Handoffs:
    """Delays the first ballot of activations whose actor may still be running a task on another node.

    Args:
        take_ballot: continues loading an activation.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        dispatcher: Dispatcher,
        offers: RemoteOffers,
        routes: PeerCalls,
        requests: PeerRequests,
        liveness: Liveness,
        take_ballot: Callable[..., None],
    ) -> None:
        self._kernel = kernel
        self._dispatcher = dispatcher
        self._offers = offers
        self._routes = routes
        self._requests = requests
        self._liveness = liveness
        self._take_ballot = take_ballot
        self._moving_until_ns = 0
        self._linking_until_ns = 0
        self._waits: dict[ActorAddress, _Wait] = {}
        self._polls: deque[tuple[int, _Wait, str]] = deque()

    def host_connected(self) -> None:
        """Records that actors may be about to move to this node."""
        self._moving_until_ns = self._kernel.now_ns + MOVING_NS
        if not self._kernel.lease.is_current:
            self._linking_until_ns = self._kernel.now_ns + LINK_WAIT_NS

    def begin(self, activation: Activation, now_ns: int) -> None:
        """Requests an activation's first ballot, as soon as no other node runs a task of its actor."""
        peers = self._possible_owners(activation) if now_ns < self._moving_until_ns else []
        if not peers:
            self._take_ballot(activation, now_ns=now_ns)
            return
        wait = self._waits[activation.definition.address] = _Wait(activation, now_ns, set(peers))
        for peer in peers:
            self._poll(wait, peer)

    def _possible_owners(self, activation: Activation) -> list[str]:
        actor = activation.definition.address
        if activation.phase is not Phase.LOADING:
            return []
        if activation.definition.is_eager and not actor.parent:
            return sorted(self._kernel.lease.voters.union(self._offers.nodes(actor)) - {self._kernel.placement.node})
        return list(self._offers.nodes(actor)) if self._dispatcher.has_due_tasks(actor) else []

    def asked(self, request: Received) -> Response:
        """Answers a peer's `HANDOFF`. A node that cannot finish its tasks, or waits itself, must not hold others up."""
        actor = request.actor
        is_busy = self._dispatcher.runs_tasks(actor) and actor not in self._waits and self._kernel.lease.is_current
        return Response(type_url=_BUSY if is_busy else "")

    def tick(self, *, now_ns: int) -> None:
        """Polls the peers again that were busy or not linked."""
        while self._polls and self._polls[0][0] <= now_ns:
            _, wait, peer = self._polls.popleft()
            self._poll(wait, peer)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._polls[0][0] if self._polls else None

    def _poll(self, wait: _Wait, peer: str) -> None:
        activation, now_ns = wait.activation, self._kernel.now_ns
        is_overdue = now_ns >= wait.since_ns + CALLER_WAIT_NS and not all(turn.is_task for turn in activation.mailbox)
        if is_overdue or activation.phase is not Phase.LOADING or self._liveness.is_lost(peer):
            self._cleared(wait, peer)
        elif peer in self._routes.reachable:
            request = Request(RequestKind.HANDOFF, actor=activation.definition.address)
            self._requests.ask(peer, request, partial(self._answered, wait, peer), _TIMEOUT_MS)
        elif now_ns < self._linking_until_ns:
            self._poll_later(wait, peer)
        else:
            self._cleared(wait, peer)

    def _answered(self, wait: _Wait, peer: str, response: Response) -> None:
        if response.type_url == _BUSY:
            self._poll_later(wait, peer)
        else:
            self._cleared(wait, peer)

    def _poll_later(self, wait: _Wait, peer: str) -> None:
        due_ns = self._kernel.now_ns + POLL_NS
        self._polls.append((due_ns, wait, peer))
        self._kernel.timers.arm_by(TimedTask.HANDOFF, due_ns)

    def _cleared(self, wait: _Wait, peer: str) -> None:
        wait.peers.discard(peer)
        if wait.peers:
            return
        actor = wait.activation.definition.address
        if self._waits.get(actor) is wait:
            del self._waits[actor]
        if wait.activation.phase is Phase.LOADING:
            self._take_ballot(wait.activation, now_ns=self._kernel.now_ns)
