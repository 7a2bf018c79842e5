"""Runs a turn's *workflow*: the one-way calls, the broadcast and the route that it requested, in this order.

A workflow starts when the turn's reply could be sent, that is, once everything that the turn could have read is
committed. Side effects and messages are one-way calls, and a failure emits `OneWayCallFailed`. `route_runner` runs
pipes and forwards.

Other calls that the node makes itself, such as those of timers and schedules, also go through this module.
"""

from collections.abc import Callable

from crdtmesh.common.call_metadata import trace_context
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.effects.route_runner import RouteRunner
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, CallExtra, CallFailure, ChannelMessage
from crdtmesh.runtime.model.objects import Caller, Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.state.durable_calls import DurableCall
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.topics.fan_out import FanOut
from crdtmesh.runtime.topics.paced_calls import PacedCalls
from crdtmesh.runtime.topics.subscribers import Subscribers, Topic
from crdtmesh.runtime.turns.outbox.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.workflow import Broadcast

Done = Callable[[CallFailure | str], None]
"""Callback for the end of a call that the node made. It gets the failure, or the type URL of the reply."""


class WorkflowRunner:
    """Makes the calls and broadcasts that finished turns have requested, and the calls of the node itself."""

    def __init__(
        self,
        kernel: Kernel,
        *,
        replies: Replies,
        router: Router,
        requests: PeerRequests,
        channels: Channels,
        subscribers: Subscribers,
        outbox: OutboxCalls,
    ) -> None:
        self._outbox = outbox
        self._kernel = kernel
        self._subscribers = subscribers
        self._replies = replies
        self._requests = requests
        self._router = router
        self.fan_out = FanOut(kernel, channels, router.pacer, self._call_subscriber)
        self.paced = PacedCalls(router.pacer, requests, replies, channels)
        self._caller = Caller(None, None)
        self._last = 0
        self._done: dict[int, Done] = {}
        self._confirming: set[EntryKey] = set()
        self._reads: dict[int, Callable[[bytes], None]] = {}
        self._routes = RouteRunner(kernel, self._caller, replies, router, outbox.pending_routes, requests)
        self.place_requested = self._routes.place_requested
        self._one_way: dict[int, tuple[ActorAddress, str, CallExtra]] = {}

    def run(self, *, now_ns: int) -> None:
        """Makes the calls and broadcasts that finished turns requested, until none is left.

        Also handles the replies to the node's own calls and requests, whose callbacks may make further calls.
        """
        if self._routes.early_retries:
            self._routes.resume_early_retries()
        # `has_replies`, inlined because this runs four times in every pass
        while self._replies.awaiting_workflow or self._caller.out is not None or self._requests.callbacks:
            turns, self._replies.awaiting_workflow = self._replies.awaiting_workflow, []
            for turn in turns:
                self._run(turn, now_ns)
            if self._routes.early_retries:
                self._routes.resume_early_retries()
            self._settle()
            self._requests.settle()

    def call(
        self,
        actor: ActorAddress,
        action: str,
        type_url: str,
        payload: bytes,
        extra: CallExtra,
        *,
        now_ns: int,
        done: Done | None = None,
        timeout_ms: int = 0,
    ) -> int:
        """Makes a call from the node itself. Returns the call's number."""
        self._last = number = self._last + 1
        if done is not None:
            self._done[number] = done
        else:
            self._one_way[number] = (actor, action, extra)
        call = (number, actor, action, type_url, payload, timeout_ms, extra)
        self._router.take(self._caller, (call,), now_ns=now_ns)
        return number

    def read_reply(self, number: int, read: Callable[[bytes], None]) -> None:
        """Registers `read` to get the reply payload of a call that was just made. It runs before the call's `done`."""
        self._reads[number] = read

    def change(self, update: Update, outbox_calls: tuple[DurableCall, ...], *, now_ns: int, done: Done) -> None:
        """Updates an entry on the node's own behalf.

        If the entry is a linearizable register, `outbox_calls` are stored atomically with the update.
        """
        self._last = number = self._last + 1
        self._done[number] = done
        self._router.take_update(self._caller, number, update, outbox_calls=outbox_calls, now_ns=now_ns)

    def confirm(self, key: EntryKey, now_ns: int) -> None:
        """Asks a majority to confirm an entry's value under this node's ballot, unless such a request is in flight.

        This is an empty update, which takes a new ballot if necessary.
        """
        if key not in self._confirming:
            self._confirming.add(key)
            update = Update(key, (), wants_value=False)
            self.change(update, (), now_ns=now_ns, done=lambda _: self._confirming.discard(key))

    @property
    def has_replies(self) -> bool:
        """Whether the node's own calls or requests have replies that `run` has not handled yet."""
        return self._caller.out is not None or bool(self._requests.callbacks)

    def recall(self, number: int) -> bool:
        """Withdraws a call unless it has already reached a host or a peer.

        Returns True if the call was withdrawn, in which case its `done` callback never runs.
        """
        turn = self._caller.calls.get(number)
        if turn is None or turn.phase is not TurnPhase.QUEUED:
            return False
        turn.is_one_way = False
        self._router.cancellation.cancel(self._caller, (number,))
        self._done.pop(number, None)
        self._reads.pop(number, None)
        return True

    def turn_of(self, number: int) -> Turn | None:
        """Returns the turn of one of the node's own calls; None if it has ended."""
        return self._caller.calls.get(number)

    def is_in_flight(self, number: int) -> bool:
        """Whether one of the node's own calls has no reply yet."""
        return number in self._caller.calls

    def awaits_route(self, number: int) -> bool:
        """Whether one of the node's own calls has been applied, and only waits for its pipe or forward."""
        turn = self.turn_of(number)
        return turn is not None and self._routes.awaits(turn)

    def _run(self, turn: Turn, now_ns: int) -> None:
        workflow, turn.workflow = turn.workflow, None
        assert workflow is not None
        for number, effect in enumerate(workflow.effects):
            actor, called = self._outbox.called(turn, number, effect)
            self.call(
                actor,
                effect.action,
                effect.type_url,
                effect.payload,
                called,
                now_ns=now_ns,
                timeout_ms=ONE_WAY_TIMEOUT_MS,
            )
        refusal = None if workflow.broadcast is None else self._publish(workflow.broadcast, turn, now_ns)
        if refusal is not None:
            self._replies.fail(turn, ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED, refusal)
        elif workflow.repeats_route:
            self._routes.repeat(turn, now_ns)
        elif workflow.route is not None:
            self._routes.start(turn, workflow.route, now_ns)
        else:
            self._replies.reply(turn, turn.type_url, turn.payload)

    def _publish(self, broadcast: Broadcast, turn: Turn, now_ns: int) -> str | None:
        """Sends a turn's message to the subscribers of its topic. Complexity: O(subscribers).

        A durable message has already been stored for its consumer groups, so here it goes only to the clients that
        listen without a durable subscription.

        Returns:
            Why a client's message is refused, or None. An actor's turn has committed, and cannot be refused.
        """
        source = turn.actor
        publisher = source if source.name else None
        if not broadcast.is_durable:
            overflow = self.fan_out.send(source.system, broadcast, CallExtra(trace_context(turn.metadata), publisher))
            if overflow is not None and publisher is None:
                return overflow
        message = ChannelMessage(broadcast.type_url, broadcast.payload, publisher)
        self.send_to_subscribers(Topic(source.system, broadcast.channel), message, now_ns=now_ns)
        return None

    def _call_subscriber(self, message: Broadcast, extra: CallExtra, action: str, actor: ActorAddress) -> Turn | None:
        now_ns, timeout_ms = self._kernel.now_ns, ONE_WAY_TIMEOUT_MS
        number = self.call(
            actor, action, message.type_url, message.payload, extra, now_ns=now_ns, timeout_ms=timeout_ms
        )
        turn = self.turn_of(number)
        if turn is not None and extra.is_paced:
            self.paced.started(actor, turn)
        return turn

    def send_to_subscribers(self, topic: Topic, message: ChannelMessage, *, now_ns: int) -> None:
        """Sends a message to the subscribed clients on all nodes. Complexity: O(subscribers)."""
        self._subscribers.deliver(topic, message)
        address, extra = ActorAddress(topic.system, topic.name), CallExtra({}, message.publisher)
        for node in self._subscribers.nodes(topic):
            self._requests.ask(node, Request(RequestKind.MESSAGE, message.payload, address, message.type_url, extra))

    def message_received(self, request: Received) -> Response:
        """Delivers a message that was published on another node to this node's clients."""
        publisher = None if request.extra is None else request.extra.caller
        topic = Topic(request.actor.system, request.actor.name)
        self._subscribers.deliver(topic, ChannelMessage(request.type_url, request.payload, publisher))
        return Response()

    def unroute(self, turn: Turn, now_ns: int) -> None:
        """Cancels the call that a turn has passed on to another actor, because the original caller no longer waits."""
        self._routes.cancel(turn)

    def _settle(self) -> None:
        """Handles the replies to the node's own calls."""
        out, self._caller.out = self._caller.out, None
        if out is None:
            return
        for number, type_url, payload in zip(out.ids, out.type_urls, out.payloads, strict=True):
            self._routes.succeeded(number, type_url, payload)
            self._notify(number, type_url, payload)
        for failure in out.failures:
            self._routes.failed(failure)
            if one_way := self._one_way.get(failure.id):
                actor, action, extra = one_way
                self._kernel.emit(OneWayCallFailed(actor, action, failure, extra.metadata))
            self._notify(failure.id, failure)

    def _notify(self, number: int, answer: CallFailure | str, payload: bytes = b"") -> None:
        if one_way := self._one_way.pop(number, None):
            actor, _, extra = one_way
            if extra.is_paced:
                self.paced.ended(actor, number)
        if (read := self._reads.pop(number, None)) is not None:
            read(payload)
        done = self._done.pop(number, None)
        if done is not None:
            done(answer)
