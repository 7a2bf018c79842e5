"""The context of a turn: the state, caller and metadata that a handler sees, and the effects that it may request."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final, Generic, Protocol, TypeVar
lazy from threading import Event

from crdtmesh.common.call_metadata import (
    ATTEMPT_METADATA,
    CANCEL_ACTION,
    FAILURE_METADATA,
    JOB_ANSWERS_METADATA,
    JOB_ENDED_METADATA,
    JOB_ERROR_METADATA,
    JOB_METADATA,
    MESSAGE_METADATA,
)
from crdtmesh.common.durations import Duration, expires_ms
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.sdk.actors.calls.typed_calls import typed_effect, typed_turn_submit
from crdtmesh.sdk.actors.context.own_name import Others, OwnName
from crdtmesh.sdk.actors.context.passed_metadata import without_identity
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.values.type_variables import AnswerT, StateT
lazy from crdtmesh.sdk.actors.applies import Journal
lazy from crdtmesh.sdk.actors.calls.action_targets import own_action_name
lazy from crdtmesh.sdk.actors.calls.call_options import job_error, with_expiry, with_terms
lazy from crdtmesh.sdk.actors.context.effects import RequestedEffects, check_job_limits, job_metadata
lazy from crdtmesh.sdk.actors.context.job_ids import JobIds
lazy from crdtmesh.sdk.actors.context.progress import Progress
lazy from crdtmesh.sdk.actors.context.responses import Response, read_headers
lazy from crdtmesh.sdk.actors.typed_actions import Callee
lazy from crdtmesh.sdk.errors import CallError
lazy from crdtmesh.sdk.values.other_fields import OtherFields

T = TypeVar("T")

__all__ = ["ActorRef", "AnswerT", "Context", "StateT"]

_NO_METADATA: Final[Mapping[str, str]] = frozendict()


_NOBODY: Final = ActorRef("", "")

_UNNAMED: Final = "self"
"""The target of an effect to the running actor, if a test has created the context without `ref`."""

TEST_NODE_NAME: Final = "kit"
"""The value of `ctx.node_name` in a test that sets no other."""


def utc_now() -> datetime:
    """Returns this machine's time."""
    return datetime.now(UTC)


class _Declaration(Protocol):
    def check_deletion(self, ref: ActorRef, action: str) -> None: ...


class _Surroundings(Protocol):
    node_name: str

    def now(self) -> datetime: ...


class Context(Generic[StateT]):
    """The part of a turn's context that needs no client. Handlers get the subclass in `sdk.host.context`.

    Attributes:
        asks: used by the host: the effects, broadcast, pipe or forward that the turn requested.
        response: used by the host: the headers and trailers of the response.
        calls: used by the host: makes calls to other actors; None if the action cannot await them.
        steps: used by the host: receives the reports of `progress`; None unless the call is a job.
        job_ids: used by the host: derives the ids for `submit`; None if they are random.
        journal: used by the host: the events that the turn emits; None for an actor without a history.
        other_fields: used by the host: what the argument was read without; None unless it is queued work.
        spec: used by the host: the actor's declaration; None outside of a host.
        surroundings: used by the host: provides `now`, `node_name` and the clients; None outside of a host.
    """

    __slots__ = (
        "_headers",
        "_node_name",
        "_now",
        "action",
        "asks",
        "caller",
        "calls",
        "job_ids",
        "journal",
        "metadata",
        "other_fields",
        "ref",
        "response",
        "shutdown",
        "spec",
        "state",
        "steps",
        "surroundings",
        "tags",
    )

    def __init__(  # noqa: PLR0913 - options by name
        self,
        state: StateT,
        *,
        ref: ActorRef = _NOBODY,
        action: str = "",
        metadata: Mapping[str, str] = _NO_METADATA,
        caller: ActorRef | None = None,
        tags: Mapping[str, str] = _NO_METADATA,
        headers: Mapping[str, str] | str = _NO_METADATA,
        now: datetime | None = None,
        node_name: str = TEST_NODE_NAME,
    ) -> None:
        if now is not None and not (isinstance(now, datetime) and now.tzinfo):
            raise ValueError(f"now: expected a datetime with a time zone, got {now!r:.64}")
        self._now = now
        self._node_name = node_name
        self.state: StateT = state
        self.ref = ref
        self.action = action
        self.metadata = metadata
        self.caller = caller
        self.tags: dict[str, str] = dict(tags) if tags else {}
        self._headers = headers
        self.asks: RequestedEffects | None = None
        self.response: Response | None = None
        self.calls: Others | None = None
        self.job_ids: JobIds | None = None
        self.journal: Journal | None = None
        self.other_fields: OtherFields | None = None
        self.steps: Progress | None = None
        self.spec: _Declaration | None = None
        self.shutdown: Event | None = None
        self.surroundings: _Surroundings | None = None

    @property
    def now(self) -> datetime:
        """The current time in UTC. Use it in place of `datetime.now`, so that a test can control it.

        In `ActorTestKit.running` it is the kit's time. A test of one action sets it by `Context(state, now=...)`.
        """
        if self._now is not None:
            return self._now.astimezone(UTC)
        return utc_now() if self.surroundings is None else self.surroundings.now()

    @property
    def node_name(self) -> str:
        """The name of the node that runs this turn. No other member has it, so it can prefix ids that are made offline.

        In `Replicas` and `check_actor` it is the replica's name. In other tests it is `kit`, unless `ActorTestKit` or
        `Context` gets a `node_name`.
        """
        return self._node_name if self.surroundings is None else self.surroundings.node_name

    @property
    def headers(self) -> Mapping[str, str]:
        """The request headers, by lower-case name, if the call came through a contract (a user's gRPC service).

        Repeated headers are joined with commas, and values of names that end with `-bin` are base64. Credentials are
        not included.
        """
        if isinstance(self._headers, str):  # still JSON; parsed lazily because few actions read headers
            self._headers = read_headers(self._headers)
        return self._headers

    @headers.setter
    def headers(self, headers: Mapping[str, str] | str) -> None:
        self._headers = headers

    @property
    def operation_id(self) -> str:
        """The call's idempotency key, which is the same in every attempt; empty if the call has none.

        Clients choose it, and a durable call gets one automatically. Pass it on to external services that deduplicate
        requests, such as a payment provider.
        """
        return self.metadata.get(OPERATION_METADATA, "")

    @property
    def attempt(self) -> int:
        """The number of this attempt of a job, a durable call or a durable message, counted from 1; see `Retry`.

        The count of a call or a message restarts when its node restarts or another node takes it over.
        """
        text = self.metadata.get(ATTEMPT_METADATA, "")
        return int(text) if text.isdecimal() and len(text) < 10 else 1

    @property
    def failure(self) -> str:
        """In a reply action (`answers=`): why the job or the durable message has failed; empty if it succeeded."""
        return self.metadata.get(FAILURE_METADATA, "")

    @property
    def error(self) -> CallError | None:
        """In a job's reply action: the error that `job.result()` raises, such as `Refused`; None if it succeeded."""
        text = self.metadata.get(JOB_ERROR_METADATA)
        return None if text is None else job_error(text)

    @property
    def job_id(self) -> str:
        """The id of the running job or, in a reply action, of the job that has ended; otherwise empty."""
        return self.metadata.get(JOB_ENDED_METADATA, "") if self.steps is None else self.operation_id

    @property
    def message_id(self) -> str:
        """The `message_id` of the broadcast to which a subscriber's result belongs.

        Set only in the action that receives these results (`broadcast(answers=...)`).
        """
        return self.metadata.get(MESSAGE_METADATA, "")

    @property
    def is_shutting_down(self) -> bool:
        """Whether the host or its node has begun to shut down. It may be read from any thread.

        A job then has the drain timeout to finish. After that it is cancelled and starts again on another host, so a
        long job should save its progress when this becomes true.
        """
        return self.shutdown is not None and self.shutdown.is_set()

    @property
    def system(self) -> str:
        """Name of the actor system."""
        return self.ref.system

    @property
    def actor(self) -> OwnName:
        """The actor's name. Call it to reach another actor: `left = await ctx.actor(Stock, "milk").take(2)`."""
        return OwnName.of(self.ref.name, self.action, self.calls)

    def progress(self, fraction: float, text: str = "") -> None:
        """Reports a job's progress to waiting clients: `ctx.progress(0.4, "sound")`. Does nothing outside a job.

        It may be called from any thread and at any rate.

        Args:
            fraction: how much is done, from 0 to 1.
            text: the job's current step; 256 characters are shown.

        Raises:
            ValueError: the fraction is not between 0 and 1.
            asyncio.CancelledError: the job was cancelled. This is how a synchronous handler is stopped.
        """
        if not 0 <= fraction <= 1:
            raise ValueError(f"progress: expected a fraction from 0 to 1, got {fraction}")
        if self.steps is not None:
            self.steps(float(fraction), str(text))

    def emit(self, event: Any) -> None:
        """Appends an event to the actor's history, and changes the state through the matching `@applies` method.

        Args:
            event: a dataclass, TypedDict, Pydantic model or protobuf message.

        Raises:
            TypeError: the actor has no history, or no `@applies` method takes the event.
            ValueError: this turn has 1,024 events already.
        """
        if self.journal is None:
            raise TypeError('ctx.emit needs an actor with history="90d" or so; in a test, call it by ActorTestKit')
        self.state = self.journal.emit(self.state, event)

    def delete(self) -> None:
        """Deletes this instance if the turn is committed: its state, its record, its timers and its subscriptions.

        The turn's result and effects stay, and its changes of the state are discarded. Calls that the host has already
        got fail as `undone` without starting, unless they are durable or have an operation id. The next call runs
        `init`, and creates a new instance. So does a waiting message, a job's reply or a `client.schedule`, unless its
        action finds the initial state and deletes it again:

            if not ctx.state:
                return ctx.delete()

        A retry of this call gets its first result, and never deletes a successor. Within the deduplication window,
        retries of earlier calls are not applied again either.

        Raises:
            TypeError: the actor is not an instance with a single-writer state, it has a history, or this is `init`.
        """
        if self.spec is not None:
            self.spec.check_deletion(self.ref, self.action)
        self._asked().deletes_instance = True

    @typed_effect
    def effect(  # noqa: PLR0913 - options by name
        self,
        actor: str,
        action: str,
        payload: Any = None,
        *,
        parent: str = "",
        node: str = "",
        at: datetime | None = None,
        delay: Duration | None = None,
        keep: bool = False,
        expires: Duration | None = None,
        call_id: str = "",
        existing: bool = False,
        operation_id: str = "",
        system: str = "",
        metadata: Mapping[str, str] | None = None,
    ) -> None:
        """Requests a one-way call to an actor, which starts after this turn is committed.

            ctx.effect(Stock.put_back, 2, name="milk", keep=True)

        An action and its positional arguments may replace `actor`, `action` and `payload`, so that type checkers check
        the call. `name` then selects the actor or instance. The default is this actor, or the class's only actor.

        Args:
            actor: the actor's name, which may be this actor.
            action: the action to call.
            payload: a plain value, a dataclass or a protobuf message; None is no argument.
            parent: the template of the target actor; the actor is spawned from this template if it does not exist.
            node: the node whose instance of a per-node actor is called. A per-node actor may omit its own node.
            at: when to make the call, with a time zone; None for immediately. This makes the call durable.
            delay: in seconds, instead of a time.
            keep: makes the call durable without delaying it; the same as `delay=0`.
            expires: makes the call durable. No attempt starts later than this after the due time; the call then
                becomes a dead letter.
            call_id: makes the call durable, and names it for `cancel_call`. It replaces a waiting call with this id.
            existing: fail the call instead of spawning the instance. A durable call then becomes a dead letter.
            operation_id: an idempotency key. A stateful actor applies calls with the same id once.
            system: the actor system of the target; by default that of this actor.
            metadata: passed on to the handler, which also inherits your own keys of `ctx.metadata`. A copy of all of
                `ctx.metadata` is passed on without the running call's operation id and call id.

        Raises:
            PayloadError: the payload can't be serialized.
            ValueError: the time, `expires` or `call_id` is invalid, a name is empty, or the turn has 1,024 effects.
        """
        if (keep or expires is not None) and at is None and delay is None:
            delay = 0
        if metadata and self.metadata:
            metadata = without_identity(metadata, self.metadata)
        if existing or operation_id or node or expires is not None:
            metadata = with_expiry(with_terms(metadata, None, operation_id, node, existing=existing), expires)
        if system in ("", self.system):
            parent = self._template_of(actor, parent)
        if isinstance(actor, OwnName) and not actor:
            actor = _UNNAMED
        target = ActorRef(system or self.system, actor, parent)
        self._asked().effect(target, action, payload, at=at, delay=delay, call_id=call_id, metadata=metadata)

    def cancel_call(self, call_id: str, *, system: str = "") -> None:
        """Cancels the waiting call that has this `call_id` in this system or in `system`, if this turn is committed.

        Nothing happens if there is no such call, or if it has started. A call that has not reached this node yet, as
        during a partition, is not cancelled.

        Raises:
            ValueError: the id is empty or invalid.
        """
        if not call_id:
            raise ValueError("expected the id of a call, got an empty text")
        self.effect(self.actor, CANCEL_ACTION, call_id=call_id, system=system)

    @typed_turn_submit
    def submit(  # noqa: PLR0913 - options by name
        self,
        actor: str,
        action: str,
        payload: Any = None,
        *,
        parent: str = "",
        system: str = "",
        answers: str | Callee[Any] = "",
        job_id: str = "",
        priority: int = 0,
        result_ttl: Duration | None = None,
        timeout: Duration | None = None,
        at: datetime | None = None,
        delay: Duration | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> str:
        """Submits a job after this turn is committed; see `client.submit`.

            ctx.submit(Cashier.charge, payment, answers=Order.charged)

        `answers` is an action of this actor, which is called durably when the job has ended in any way. Its argument is
        the result, or None if the job has failed; see `error` and `job_id`. The other arguments are those of `effect`
        and of `client.submit`.

        Returns:
            The job's id, which the action can store in its state or return.

        Raises:
            PayloadError: the payload can't be serialized.
            ValueError: as for `effect`, or the id, a duration or the priority is invalid.
        """
        named = job_metadata(job_id, result_ttl, timeout, metadata, priority)
        check_job_limits(named)
        if answers:
            named[JOB_ANSWERS_METADATA] = answers if isinstance(answers, str) else own_action_name(answers, self.ref)
        keep = at is None and delay is None
        self.effect(actor, action, payload, parent=parent, system=system, at=at, delay=delay, keep=keep, metadata=named)
        if self.job_ids is not None and not job_id:
            return self._asked().name_job(self.job_ids, self.ref.system, payload, self.other_fields)
        return named[JOB_METADATA]

    def broadcast(
        self,
        topic: str,
        payload: Any = None,
        *,
        action: str = "",
        keep: bool = False,
        expires: Duration | None = None,
        answers: str = "",
        message_id: str = "",
    ) -> None:
        """Publishes a message to a topic after this turn is committed. A turn can publish one message.

            ctx.broadcast("orders", order, keep=True)

        A durable message is committed with the turn's changes. It waits for actors and named subscriptions that are
        offline, and is delivered to each at least once.

        Args:
            topic: a topic in this actor's system.
            payload: as in `effect`.
            action: the action that subscribers run instead of their declared action; empty for no override.
            keep: makes the message durable.
            expires: makes the message durable. No delivery starts later than this; it then becomes a dead letter.
            answers: an action of this actor that is called with each subscriber's result for a durable message. There,
                `ctx.caller` is the subscriber, and `ctx.failure` says why the message became a dead letter.
            message_id: the value of `ctx.message_id` in that action, such as the number of an order.

        Raises:
            PayloadError: the payload can't be serialized.
            ValueError: the topic is empty, this turn has a broadcast already, `answers` is given without `keep`, or
                `message_id` without `answers`.
        """
        limit_ms = 0 if expires is None else expires_ms(expires)
        keep = keep or limit_ms > 0
        self._asked().broadcast(topic, payload, action=action, keep=keep, answers=answers, message_id=message_id)
        self._asked().expires_ms = limit_ms

    def pipe(self, actor: str, action: str, result: T, *, parent: str = "") -> T:
        """Passes this action's result to another actor, whose result goes to the caller: `return ctx.pipe(...)`.

        Args:
            actor: an actor of this system.
            action: the action to call.
            result: the value that this action returns, and the other actor gets as its argument.
            parent: the template of the target actor; the actor is spawned from this template if it does not exist.

        Returns:
            The result.
        """
        self._asked().pipe(actor, action, self._template_of(actor, parent))
        return result

    def forward(self, actor: str, action: str, *, parent: str = "") -> Any:
        """Forwards this call with its original argument to another actor: `return ctx.forward(...)`.

        Args:
            actor: an actor of this system, whose result goes to the caller.
            action: the action to call.
            parent: the template of the target actor; the actor is spawned from this template if it does not exist.
        """
        self._asked().forward(actor, action, self._template_of(actor, parent))

    def set_header(self, name: str, value: str | bytes) -> None:
        """Sets a response header. It is sent only if the call came through a contract (a user's gRPC service).

        A stream's headers are sent with its first response, or earlier if the action waits for a request.

        Args:
            name: case-insensitive; the suffix `-bin` marks a binary value.
            value: one line of ASCII, with several values joined by commas; bytes if the name ends with `-bin`.

        Raises:
            ValueError: the name is reserved, the value is invalid, or the headers exceed 3 KiB.
        """
        response = self._responds()
        response.put(response.headers, name, value)

    def set_trailer(self, name: str, value: str | bytes) -> None:
        """Sets a response trailer, which is sent after the last response; see `set_header`."""
        response = self._responds()
        response.put(response.trailers, name, value)

    def _responds(self) -> Response:
        if self.response is None:
            self.response = Response()
        return self.response

    def _template_of(self, actor: str, parent: str) -> str:
        """Returns the template of a call's target. `ctx.actor` means this instance, whoever else has its name."""
        return self.ref.parent if not parent and isinstance(actor, OwnName) and actor == self.ref.name else parent

    def _asked(self) -> RequestedEffects:
        if self.asks is None:
            self.asks = RequestedEffects()
        return self.asks

    def __repr__(self) -> str:
        return f"<Context {self.ref} {self.action}>"
