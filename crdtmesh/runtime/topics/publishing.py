"""Handles publish and subscribe requests, so that a durable message reaches every subscription acknowledged earlier.

A node stores a durable message for the subscriptions that it knows. Two waits ensure that it knows them all, if the
nodes are reachable:

- A new subscription is acknowledged when every node that is heard has it on disk. The same holds for spawning an
  instance that subscribes. If one has not confirmed it by the deadline, the request fails as `unknown`.
- A node may have missed subscriptions if it has just started or has lost contact with a majority. It then holds durable
  messages back until it has caught up with a majority. If no majority answers, it stores them for the subscriptions it
  knows. A joining node waits until its copy is complete, because it may know none.

Requests that cancel or replace a durable call depend on other nodes' writes too, and share the second wait.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, TypeAlias

from crdtmesh.common.call_metadata import CALL_ID_METADATA, STORE_METADATA, TRACEPARENT, TRACESTATE, trace_in_headers
from crdtmesh.crdts.core.values import decode, encode
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import DEFAULT_ACTION, Channel
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.hazards import Hazard
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import (
    STATE_CHANGED,
    STATE_UNCHANGED,
    CallerId,
    CallExtra,
    CallFailure,
    Operations,
    TurnEffects,
)
from crdtmesh.runtime.model.objects import Activation, Host, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.placement.remote_offers import RemoteOffers
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Request, RequestKind, unconfirmed
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.standing.rules import Basis, Rule
from crdtmesh.runtime.topics.channels import Channels, InstanceTopic
from crdtmesh.runtime.topics.message_batches import MessageBatches
from crdtmesh.runtime.topics.message_blocks import packed_trace
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.responses import Responses
from crdtmesh.runtime.turns.writes.results import refusal
from crdtmesh.runtime.workflow import Broadcast, Workflow

SPAWN_ACTION: Final = "\x1fspawn"
"""The action under which a spawn request appears among the calls in flight."""

_RECHECK_NS: Final = 10_000_000
_JOINING_RECHECK_NS: Final = 100_000_000

Answer: TypeAlias = tuple[int, str, bytes, Operations]


class Publishing:
    """Handles publishing and subscribing at one node, and delays durable messages until it knows the subscriptions."""

    def __init__(  # noqa: PLR0913 - the parts, by name
        self,
        kernel: Kernel,
        *,
        channels: Channels,
        remote_offers: RemoteOffers,
        router: Router,
        routes: PeerCalls,
        replies: Replies,
        turns: Turns,
        responses: Responses,
        lifecycle: Lifecycle,
        requests: PeerRequests,
    ) -> None:
        self._kernel = kernel
        self._channels = channels
        self._remote_offers = remote_offers
        self._router = router
        self._routes = routes
        self._replies = replies
        self._turns = turns
        self._responses = responses
        self._lifecycle = lifecycle
        self._requests = requests
        self._batches = MessageBatches(kernel, channels, replies)
        # Waiting requests of clients and peers, each with a function that retries it and returns True when it is done.
        self._waiting: list[tuple[Turn, Callable[[], bool]]] = []
        # Results of turns that publish a durable message, held back until this node knows the subscriptions. All later
        # results of the same activation are held too, because an actor's turns must take effect in order.
        self._held: dict[Activation, list[Answer | CallFailure]] = {}
        kernel.lease.listeners.append(self._lease_changed)

    @property
    def is_ready(self) -> bool:
        """Whether this node may publish durable messages now."""
        return self._kernel.standing.permits(Basis.DIRECTORY)

    def _lease_changed(self) -> None:
        if self._waiting or self._held:
            self._kernel.timers.arm_by(TimedTask.PUBLISH, self._kernel.now_ns)

    # --- clients

    def send(
        self,
        caller: CallerId,
        call_id: int,
        system: str,
        broadcast: Broadcast,
        operation_id: str = "",
        level: str = "",
        traceparent: str = "",
        tracestate: str = "",
    ) -> None:
        """Publishes a client's message. Replies once it is sent or, if it is durable, stored at `level`."""
        metadata = {STORE_METADATA: level} if level else {}
        if traceparent and packed_trace(traceparent):
            metadata.update(trace_in_headers([(TRACEPARENT, traceparent), (TRACESTATE, tracestate)]))
        extra = CallExtra(metadata, None) if metadata else None
        if (turn := self._admit(caller, call_id, system, extra)) is not None:
            turn.operation_id = operation_id
            self._run(turn, partial(self._store, turn, broadcast), is_ordered=broadcast.is_durable)

    def _store(self, turn: Turn, broadcast: Broadcast) -> bool:
        if broadcast.is_durable and not self.is_ready:
            return False
        results, workflow = self._turns.results, Workflow((), broadcast, None)
        if (problem := results.outbox.refusal(turn, workflow)) is not None:
            code = ErrorCode.INVALID_REQUEST if problem[0] is ErrorCode.INVALID_OPERATION else problem[0]
            self._replies.fail(turn, code, Outcome.NOT_APPLIED, problem[1])
        else:
            turn.workflow = results.outbox.take_stateless(turn, workflow)
            if turn.outbox_calls:
                self._batches.add(turn, broadcast)
            else:
                self._replies.reply(turn, "", b"")
        return True

    def settle(self) -> None:
        """Writes the durable messages that clients have published in this loop iteration."""
        self._batches.flush()

    def await_ready(self, caller: CallerId, call_id: int, timeout_ms: int = 0) -> None:
        """Replies to a client's request as soon as this node may publish durable messages (`is_ready`)."""
        if (turn := self._admit(caller, call_id, "", timeout_ms=timeout_ms)) is not None:
            self.when_ready(turn, partial(self._replies.reply, turn, "", b""), Basis.DIRECTORY)

    def when_ready(self, turn: Turn, serve: Callable[[], None], basis: Basis = Basis.CALLS) -> None:
        """Calls `serve` as soon as the standing permits, in the order of the requests, unless the turn has ended."""
        permits = self._kernel.standing.permits

        def step() -> bool:
            if is_ready := permits(basis):
                serve()
            return is_ready

        self._run(turn, step, is_ordered=permits(basis))

    def subscribe(self, caller: CallerId, call_id: int, actor: ActorAddress, topic: str, timeout_ms: int = 0) -> None:
        """Stores a durable subscription, and replies once the nodes that are heard have it.

        The reply is `STATE_CHANGED` if the subscription is new.
        """
        if (turn := self._admit(caller, call_id, actor.system, timeout_ms=timeout_ms)) is not None:
            self._run(turn, partial(self._subscribe, turn, actor, topic))

    def _subscribe(self, turn: Turn, actor: ActorAddress, topic: str) -> bool:
        if self._kernel.standing.is_starting and not self.is_ready:
            return False
        is_new = Channel(topic, DEFAULT_ACTION) not in self._channels.durable.of_actor(actor)
        try:
            # Add the subscription even if it seems to exist. Another node may have removed it without this node knowing
            # yet, and a new add wins over that removal.
            self._channels.durable.change(actor, topic, add=[DEFAULT_ACTION])
        except ReplicationError as error:
            self._replies.fail_with(turn, refusal(error))
            return True
        self._await_peers(turn, STATE_CHANGED if is_new else STATE_UNCHANGED, actor, topic, b"")
        return True

    def await_subscribed(
        self, caller: CallerId, call_id: int, subscriptions: Sequence[InstanceTopic], timeout_ms: int = 0
    ) -> None:
        """Replies to a client once the heard nodes have stored the subscriptions of the instances that it spawned.

        A draining node waits too, because it has already accepted the spawn.
        """
        call = (call_id, ActorAddress("", ""), SPAWN_ACTION, "", b"", timeout_ms, None)
        turn = self._router.admit(self._replies.caller(caller), call, now_ns=self._kernel.now_ns, while_draining=True)
        if turn is not None:
            payload = encode([[*actor, topic] for actor, topic in subscriptions])
            self._await_peers(turn, "", ActorAddress("", self._kernel.placement.node), "", payload)

    def _await_peers(self, turn: Turn, reply: str, actor: ActorAddress, topic: str, payload: bytes) -> None:
        """Asks all linked nodes to confirm a subscription. It succeeds only if each that is heard has done so."""
        turn.phase, turn.has_written = TurnPhase.HELD, True
        request = Request(RequestKind.SUBSCRIBED, payload, actor, topic)

        def is_stored() -> bool:  # no peer can confirm a subscription that was removed meanwhile
            return self._has(actor, topic, _subscriptions_in(payload))

        def ended(_: object, late: list[str]) -> None:
            if late:
                message = f"the subscription is stored, but {unconfirmed(late)} to confirm it; call again"
                self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)
            else:
                self._replies.hold(turn, reply, b"")

        self._requests.ask_heard(request, ended, until_ns=turn.deadline_ns, is_needed=is_stored)

    def _has(self, actor: ActorAddress, topic: str, missing: list[InstanceTopic]) -> bool:
        """Whether this node has an actor's subscription, and those in `missing`, from which it removes the found."""
        while missing and missing[-1][1] in self._channels.instance_topics(missing[-1][0]):
            missing.pop()
        return not missing and (not topic or Channel(topic, DEFAULT_ACTION) in self._channels.durable.of_actor(actor))

    def confirm(self, turn: Turn, actor: ActorAddress, now_ns: int) -> None:
        """Handles a peer's request to confirm new subscriptions: replies once the subscriptions are on this disk."""
        topic, missing = turn.argument_type, _subscriptions_in(turn.argument)

        def step() -> bool:
            if not self._has(actor, topic, missing):
                return False
            self._replies.hold(turn, "", b"")
            return True

        self._run(turn, step)

    def _admit(
        self, caller: CallerId, call_id: int, system: str, extra: CallExtra | None = None, *, timeout_ms: int = 0
    ) -> Turn | None:
        call = (call_id, ActorAddress(system, ""), "", "", b"", timeout_ms, extra)
        return self._router.admit(self._replies.caller(caller), call, now_ns=self._kernel.now_ns)

    def _run(self, turn: Turn, step: Callable[[], bool], *, is_ordered: bool = False) -> None:
        """Runs a request's `step` now, and retries it periodically until it returns True or the request ends.

        With `is_ordered`, the requests that are already waiting are retried first, which keeps messages in order.
        """
        if is_ordered and self._waiting:
            self.tick(now_ns=self._kernel.now_ns)
        if not step():
            self._waiting.append((turn, step))
            self._kernel.standing.limit_hold(turn.deadline_ns)
            self._kernel.timers.arm_by(TimedTask.PUBLISH, self._kernel.now_ns + _RECHECK_NS)

    # --- actors

    def host_answered(self, host: Host, answers: Iterable[Answer], failures: Iterable[CallFailure]) -> None:
        """Applies the results of a host's turns.

        A result that publishes a durable message is delayed until this node knows the subscribers (`is_ready`). The
        later results of the same actor are delayed with it.
        """
        if self._held or not self._kernel.standing.permits(Basis.CALLS):
            answers = [each for each in answers if not self._holds(host, each, has_to_wait=self.has_to_wait(each[3]))]
            failures = [each for each in failures if not self._holds(host, each, has_to_wait=False)]
        self.apply(host, answers, failures)

    def has_to_wait(self, did: Operations) -> bool:
        """Returns whether a turn publishes a durable message or names a call, and this node is not ready for that."""
        workflow = did.workflow if isinstance(did, TurnEffects) else None
        if workflow is None:
            return False
        has_message = workflow.broadcast is not None and workflow.broadcast.is_durable
        if any(CALL_ID_METADATA in effect.metadata for effect in workflow.effects):
            return not self._kernel.standing.permits(Basis.CALLS)
        return has_message and not self.is_ready

    def _holds(self, host: Host, answer: Answer | CallFailure, *, has_to_wait: bool) -> bool:
        turn = self._kernel.live.get(answer[0])
        activation = None if turn is None else turn.activation
        if turn is None or activation is None or activation.host is not host:
            return False
        if activation not in self._held and not has_to_wait:
            return False
        self._held.setdefault(activation, []).append(answer)
        self._kernel.standing.limit_hold(turn.deadline_ns)
        self._kernel.timers.arm_by(TimedTask.PUBLISH, self._kernel.now_ns + _RECHECK_NS)
        return True

    def apply(self, host: Host, answers: Iterable[Answer], failures: Iterable[CallFailure]) -> None:
        """Applies a host's responses without waiting for subscribers, and starts the turns that they held up."""
        now_ns, turns = self._kernel.now_ns, self._turns
        self._responses.answered(host, answers, now_ns=now_ns)
        if failures:
            self._responses.failed(host, failures, now_ns=now_ns)
        if host.blocked:
            turns.unblock(host, now_ns=now_ns)
        if turns.drained:
            self._lifecycle.settle_drained(now_ns=now_ns)

    # --- time

    def tick(self, *, now_ns: int) -> None:
        """Retries the waiting publish and subscribe requests. Once `is_ready`, applies the delayed turn results."""
        waiting, self._waiting = self._waiting, []
        self._waiting += [(turn, step) for turn, step in waiting if turn.phase is TurnPhase.QUEUED and not step()]
        for activation, (first, *_) in list(self._held.items()):
            if isinstance(first, CallFailure) or not self.has_to_wait(first[3]):
                self._answer_again(activation.host, self._held.pop(activation))
            elif self._kernel.standing.rule(Basis.CALLS) is Rule.WAIT:
                self._discard_if_unwanted(activation)

    def _answer_again(self, host: Host, answers: Iterable[Answer | CallFailure]) -> None:
        for answer in answers:
            if isinstance(answer, CallFailure):
                self.host_answered(host, (), [answer])
            else:
                self.host_answered(host, [answer], ())

    def _discard_if_unwanted(self, activation: Activation) -> None:
        """Discards a held result whose caller has given up. It would block its actor until this node has caught up."""
        first = self._held[activation][0]
        number = first[0]
        turn = self._kernel.live.get(number)
        if turn is not None and turn.is_wanted:
            options = self._kernel.options
            left_ms = (turn.deadline_ns - self._kernel.now_ns) // 1_000_000
            if turn.is_one_way and options.timeout_one_way_ms - left_ms >= options.timeout_default_ms:
                self._kernel.warn(Hazard.TURN_HELD, turn.actor, turn.action)
            return
        _, *later = self._held.pop(activation)
        failure = CallFailure(number, ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED, self._kernel.standing.cause)
        self.apply(activation.host, (), [failure])
        self._answer_again(activation.host, later)

    def next_ns(self) -> int | None:
        """Returns when `tick` should retry the waiting requests and delayed turn results; None if there are none."""
        pause_ns = _JOINING_RECHECK_NS if self._kernel.standing.join.missing else _RECHECK_NS
        return self._kernel.now_ns + pause_ns if self._waiting or self._held else None


def _subscriptions_in(payload: bytes) -> list[InstanceTopic]:
    """Decodes the payload of a `SUBSCRIBED` request. Returns an empty list if the payload is empty or malformed."""
    try:
        listed = decode(payload)
    except CodecError:
        return []
    found: list[InstanceTopic] = []
    for each in listed if isinstance(listed, tuple) else ():
        match each:
            case (str(system), str(name), str(parent), str(topic)):
                found.append((ActorAddress(system, name, parent), topic))
    return found
