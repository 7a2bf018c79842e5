"""Lets a single-writer actor finish its running task before another node takes a ballot for it.

An actor moves when the node that rendezvous hashing prefers gets a host, or returns from a stall or a partition. A new
ballot would preempt the turn that still runs on the previous node, and its handler would run again. So the new node
first polls the other nodes, until none has a task of the actor in flight. Its callers wait meanwhile, as they would in
the mailbox. The rule covers every new ballot, because a stalled node still has its old activations:

    n3    stalls in task 1                          resumes, polls n1 ... polls n1    takes a ballot, runs task 3
    n1                      takes a ballot, runs task 1, runs task 2 ........ ends it

Safety does not depend on this. A peer that has failed, or does not know the request, counts as idle. A node without
a majority takes no ballot, because its request would wait in the link, and preempt a task when the partition heals.
"""

from collections import deque
from collections.abc import Hashable
from functools import partial
from typing import Final

from crdtmesh.replication.quorum.lease.lease import FRESH_NS, LeaseState
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.model.phases import Phase, TimedTask
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.placement.remote_offers import RemoteOffers
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response
from crdtmesh.runtime.routing.peers import MS_NS
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.turns.ballots.in_doubt_writes import InDoubtWrites
from crdtmesh.runtime.turns.ballots.state_access import LOAD_TIMEOUT_NS, StateAccess
from gossip.timers import NEVER_NS

MOVING_NS: Final = 60_000_000_000
"""For how long after a node gains a host or a majority its actors may still run elsewhere. Later it asks nobody."""

LINK_WAIT_NS: Final = 1_000_000_000
"""How long after it gains a majority a node waits for a missing link, because links come up one by one."""

# The same wait for a peer that gossip lists as alive. After a partition that is too short for gossip's verdict, TCP's
# backoff delays each link by up to 3.2 s.
_RETRANSMIT_WAIT_NS: Final = 4_000_000_000

POLL_NS: Final = 100_000_000

# A peer that is silent for a whole lease has failed.
_TIMEOUT_MS: Final = FRESH_NS // MS_NS

# The wait for silent or unlinked peers is part of `LOAD_TIMEOUT_NS`, so that calls fail no later without a majority.
# This much of that time is left for the ballot.
_BALLOT_NS_MIN: Final = 1_000_000_000

_BUSY: Final = "busy"

# Marks the poll of an activation for which a route or a nested call waits. That call may be part of the route of the
# peer's task, and each node would then wait for the other.
_BLOCKS_CALLS: Final = "blocks"


class _Wait:
    """An activation that waits for `peers`.

    Attributes:
        since_ns: when it began to wait, or when a peer was last busy.
        until_ns: when it fails without a majority at the latest, if it continues a load that was withdrawn.
        busy: the peers that have reported a running task.
        is_unanswered: it has stopped waiting for a peer that did not respond.
        idle_ns: when each peer responded that it is idle.
        is_last_round: the peers with old responses have been polled again.
    """

    __slots__ = ("activation", "busy", "idle_ns", "is_last_round", "is_unanswered", "peers", "since_ns", "until_ns")

    def __init__(self, activation: Activation, peers: set[str], since_ns: int, until_ns: int) -> None:
        self.activation = activation
        self.peers = peers
        self.since_ns = since_ns
        self.until_ns = until_ns
        self.busy: set[str] = set()
        self.is_unanswered = False
        self.idle_ns: dict[str, int] = {}
        self.is_last_round = False


class Handoffs:
    """Delays the ballots of activations whose actor may still be running a task on another node."""

    def __init__(  # noqa: PLR0913 - components by name
        self,
        kernel: Kernel,
        *,
        dispatcher: Dispatcher,
        offers: RemoteOffers,
        router: Router,
        requests: PeerRequests,
        liveness: Liveness,
        in_doubt: InDoubtWrites,
        state_access: StateAccess,
        lifecycle: Lifecycle,
    ) -> None:
        self._kernel = kernel
        self._lease = kernel.lease
        self._dispatcher = dispatcher
        self._offers = offers
        self._router = router
        self._requests = requests
        self._liveness = liveness
        self._in_doubt = in_doubt
        self._state_access = state_access
        self._lifecycle = lifecycle
        self._moving_until_ns = 0
        self._linking_until_ns = 0
        self._waits: dict[ActorAddress, _Wait] = {}
        self._polls: deque[tuple[int, _Wait, str]] = deque()
        self._was_current = False
        kernel.lease.listeners.append(self._lease_changed)

    def host_connected(self) -> None:
        """Records that actors may be about to move to this node."""
        self._moving_until_ns = self._kernel.now_ns + MOVING_NS

    def begin(self, activation: Activation, now_ns: int) -> None:
        """Requests a ballot for an activation, as soon as no other node runs a task of its actor."""
        if not self._await_peers(activation, now_ns, NEVER_NS):
            self._state_access.ask(activation, now_ns=now_ns)

    def _await_peers(self, activation: Activation, now_ns: int, until_ns: int) -> bool:
        """Begins to poll the nodes that may run an activation's actor. Returns False if there are none."""
        peers = [peer for peer in self._possible_owners(activation) if not self._has_failed(peer)]
        if peers:
            wait = self._waits[activation.definition.address] = _Wait(activation, set(peers), now_ns, until_ns)
            for peer in peers:
                self._poll(wait, peer)
        return bool(peers)

    def _lease_changed(self) -> None:
        """Withdraws the open requests for ballots when the lease ends, because their actors may move now."""
        was_current, self._was_current = self._was_current, self._kernel.replica.lease.state is LeaseState.CURRENT
        if self._was_current or not was_current:
            return
        loads = self._state_access.loads
        withdrawn: set[Hashable] = set()
        for ticket, activation in list(loads.items()):
            until_ns = activation.claim.asked_ns + LOAD_TIMEOUT_NS
            if _needs_ballot(activation) and self._await_peers(activation, self._kernel.now_ns, until_ns):
                withdrawn.add(ticket)
                del loads[ticket]
                self._state_access.end_request(activation, self._kernel.now_ns)
        self._kernel.replica.withdraw_prepares(withdrawn)

    def _possible_owners(self, activation: Activation) -> list[str]:
        """Returns the nodes from which an activation's actor may be moving here."""
        lease, claim, actor = self._lease, activation.claim, activation.definition.address
        if not self._router.owns(actor):
            return []
        if claim.has_ballot and not claim.needs_reload and lease.is_current and lease.since_ns <= claim.asked_ns:
            return []  # it only renews its ballot, and the actor cannot have left while this node had its lease
        is_moving = self._kernel.now_ns < max(self._moving_until_ns, lease.since_ns + MOVING_NS)
        if not lease.may_take_over or (is_moving and _is_eager(activation)):
            # This node has just returned or got its host, so it may not know the actor's tasks and other hosts yet.
            return sorted(lease.voters.union(self._offers.nodes(actor)) - {self._kernel.placement.node})
        return list(self._offers.nodes(actor)) if is_moving and self._dispatcher.has_due_tasks(actor) else []

    def asked(self, request: Received) -> Response:
        """Answers a peer's `HANDOFF`. A node that cannot finish its tasks, or waits itself, must not hold others up."""
        actor = request.actor
        if actor in self._waits or not self._lease.may_finish_work:  # the asker's own return may withhold the lease
            return Response()
        if self._in_doubt.has_write_of(actor):  # only the actor's new node can decide it, so both would wait forever
            return Response()
        # Until this node notices that the peer is back, it may start the actor's next task at any time.
        stands_in = self._liveness.is_lost(request.peer.name) and self._router.owns(actor)
        is_busy = self._dispatcher.runs_tasks(actor)
        if is_busy and request.type_url == _BLOCKS_CALLS:
            is_busy = not self._dispatcher.only_awaits_routes(actor)
        return Response(type_url=_BUSY if stands_in or is_busy else "")

    def tick(self, *, now_ns: int) -> None:
        """Polls the peers again that were busy or not linked."""
        while self._polls and self._polls[0][0] <= now_ns:
            _, wait, peer = self._polls.popleft()
            if _needs_ballot(wait.activation) and not self._has_failed(peer):
                self._poll(wait, peer)
            else:
                self._cleared(wait, peer)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._polls[0][0] if self._polls else None

    def _has_failed(self, peer: str) -> bool:
        return self._liveness.is_lost(peer) or peer in self._offers.read_only

    def _poll(self, wait: _Wait, peer: str) -> None:
        actor, mailbox = wait.activation.definition.address, wait.activation.mailbox
        blocks_calls = any(turn.origin in (Origin.ROUTE, Origin.NESTED) for turn in mailbox)
        request = Request(RequestKind.HANDOFF, actor=actor, type_url=_BLOCKS_CALLS if blocks_calls else "")
        timeout_ms = min(_TIMEOUT_MS, max(POLL_NS, self._time_left_ns(wait)) // MS_NS)
        self._requests.ask(peer, request, partial(self._answered, wait, peer), timeout_ms)

    def _answered(self, wait: _Wait, peer: str, response: Response) -> None:
        now_ns = self._kernel.now_ns
        if response.type_url == _BUSY:
            wait.busy.add(peer)
            wait.since_ns = now_ns
            wait.until_ns = NEVER_NS
            # The activation may be replaced during a long task, and its successor must wait too.
            self._moving_until_ns = now_ns + MOVING_NS
            self._poll_later(wait, peer)
        elif response.failure is None:
            wait.idle_ns[peer] = now_ns
            self._cleared(wait, peer)
        elif self._awaits_link(wait, peer, response.failure.code):
            self._poll_later(wait, peer)
        else:
            wait.is_unanswered = True
            self._cleared(wait, peer)

    def _awaits_link(self, wait: _Wait, peer: str, code: ErrorCode) -> bool:
        """Whether to repeat a failed poll, because this node has no majority or has just got one."""
        now_ns, lease = self._kernel.now_ns, self._lease
        if lease.lacks_majority:
            self._linking_until_ns = now_ns + LINK_WAIT_NS
            return self._time_left_ns(wait) > 0
        if self._time_left_ns(wait) <= _BALLOT_NS_MIN:
            return False
        if now_ns < self._linking_until_ns:
            return True
        if peer in wait.busy and code is ErrorCode.PEER_LOST:
            return True  # a suspicion from the partition may have expired, and closed a healthy link
        may_be_delayed = self._offers.is_live(peer) and code is not ErrorCode.DRAINING
        patience_ns = _RETRANSMIT_WAIT_NS if may_be_delayed else LINK_WAIT_NS
        if lease.is_current and now_ns >= lease.since_ns + patience_ns:
            return False
        # Other activations go ahead, or a voter that is switched off would delay the first calls after each start.
        return _is_eager(wait.activation) or self._dispatcher.has_due_tasks(wait.activation.definition.address)

    def _time_left_ns(self, wait: _Wait) -> int:
        # The time restarts with each change of the lease, because this node may have stalled again during the wait.
        until_ns = max(wait.since_ns, self._lease.since_ns) + LOAD_TIMEOUT_NS
        if self._lease.lacks_majority:
            until_ns = min(until_ns, wait.until_ns)
        return until_ns - self._kernel.now_ns

    def _poll_later(self, wait: _Wait, peer: str) -> None:
        due_ns = self._kernel.now_ns + POLL_NS
        self._polls.append((due_ns, wait, peer))
        self._kernel.timers.arm_by(TimedTask.HANDOFF, due_ns)

    def _repeat_old_polls(self, wait: _Wait) -> bool:
        """Polls the peers once more that may have started a task since they responded. False if there is none."""
        if wait.is_last_round:
            return False
        wait.is_last_round = True
        peers = [peer for peer, at_ns in wait.idle_ns.items() if at_ns + POLL_NS < self._kernel.now_ns]
        wait.peers.update(peers)
        for peer in peers:
            self._poll(wait, peer)
        return bool(peers)

    def _cleared(self, wait: _Wait, peer: str) -> None:
        wait.peers.discard(peer)
        if wait.peers or self._repeat_old_polls(wait):
            return
        actor = wait.activation.definition.address
        if self._waits.get(actor) is wait:
            del self._waits[actor]
        if not _needs_ballot(wait.activation):
            return
        if wait.is_unanswered and self._lease.lacks_majority:
            message = self._kernel.replica.lease.load_failure()
            self._lifecycle.loaded(wait.activation, (ErrorCode.TIMEOUT, message), now_ns=self._kernel.now_ns)
        else:
            timeout_ns = max(self._time_left_ns(wait), _BALLOT_NS_MIN)
            self._state_access.ask(wait.activation, now_ns=self._kernel.now_ns, timeout_ns=timeout_ns)


def _is_eager(activation: Activation) -> bool:
    """Whether an actor is activated at its registration, before its node knows of its tasks and other hosts."""
    return activation.definition.is_eager and not activation.definition.address.parent


def _needs_ballot(activation: Activation) -> bool:
    """Whether an activation still has to load its state, for its next turn or for results that wait."""
    return activation.phase is Phase.LOADING or (activation.phase is not Phase.COLD and bool(activation.late_answers))
