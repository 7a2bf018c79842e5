"""The context of a turn: the state, caller and metadata that a handler sees, and the effects that it may ask for."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, Generic

from crdtmesh.common.call_metadata import FAILURE_METADATA, JOB_METADATA, MESSAGE_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.sdk.actors.own_name import Others, OwnName
from crdtmesh.sdk.transport.refs import ActorRef

if TYPE_CHECKING:
    # With a default, `ctx: Context` is complete; `ctx: Context[ORSet[str]]` gives the state's type. The standard
    # library has this from Python 3.13 on.
    from threading import Event

    from typing_extensions import TypeVar

    from crdtmesh.sdk.actors.applies import Journal
    from crdtmesh.sdk.actors.effects import RequestedEffects
    from crdtmesh.sdk.actors.progress import Progress
    from crdtmesh.sdk.actors.responses import Response

    StateT = TypeVar("StateT", default=Any)
    AnswerT = TypeVar("AnswerT", default=Any)
else:
    from typing import TypeVar

    StateT = TypeVar("StateT")
    AnswerT = TypeVar("AnswerT")

T = TypeVar("T")

__all__ = ["ActorRef", "AnswerT", "Context", "StateT"]

_NO_METADATA: Final[Mapping[str, str]] = MappingProxyType({})


_NOBODY: Final = ActorRef("", "")


class Context(Generic[StateT]):
    """The turn that a handler runs in.

    Attributes:
        state: the actor's state as it was at the start of the turn; None for a stateless actor. A replicated one is a
            live object, an opaque one an object of the declared class, which may be changed or replaced by assignment.
            It is valid until the handler returns. Its changes are one event when the handler returns, and are dropped
            when the handler raises.
        tags: texts that are kept beside an opaque state, and change with it; empty for other actors.
        ref: the actor that runs; one class may be several.
        action: name of the action.
        metadata: the names and values that the caller sent along.
        caller: the calling actor; None if it was none.
        asks: the effects, broadcast, pipe or forward that the turn asked for, for the host; None for none.
        response: the headers and trailers to send beside the answer, for the host; None for none.
        calls: by which `actor` calls others; None where the action can't wait for them.
        steps: takes the steps that `progress` reports; None unless the call is a job of a stateless actor.
        shutdown: set when the host or its node begins to shut down; None outside of a host.
        journal: of the events that the turn emits; None for an actor without a history.
    """

    __slots__ = (
        "_headers",
        "action",
        "asks",
        "caller",
        "calls",
        "journal",
        "metadata",
        "ref",
        "response",
        "shutdown",
        "state",
        "steps",
        "tags",
    )

    def __init__(
        self,
        state: StateT,
        *,
        ref: ActorRef = _NOBODY,
        action: str = "",
        metadata: Mapping[str, str] = _NO_METADATA,
        caller: ActorRef | None = None,
        tags: Mapping[str, str] = _NO_METADATA,
        headers: Mapping[str, str] | str = _NO_METADATA,
    ) -> None:
        self.state = state
        self.ref = ref
        self.action = action
        self.metadata = metadata
        self.caller = caller
        self.tags: dict[str, str] = dict(tags) if tags else {}
        self._headers = headers
        self.asks: RequestedEffects | None = None
        self.response: Response | None = None
        self.calls: Others | None = None
        self.journal: Journal | None = None
        self.steps: Progress | None = None
        self.shutdown: Event | None = None

    @property
    def headers(self) -> Mapping[str, str]:
        """Of the request, where a contract was called, by name in lower case.

        Several of one name are one text with commas, and those that end with `-bin` are base64. Credentials are not
        among them.
        """
        if isinstance(self._headers, str):  # as the node wrote them: few actions ask
            from crdtmesh.sdk.actors.responses import read_headers

            self._headers = read_headers(self._headers)
        return self._headers

    @headers.setter
    def headers(self, headers: Mapping[str, str] | str) -> None:
        self._headers = headers

    @property
    def operation_id(self) -> str:
        """The id of this call's operation, the same in each repeat; empty for a call that is not repeated.

        Clients choose it, and a call for later has one by itself. Pass it on to a service that does a thing once under
        an id, such as a bank.
        """
        return self.metadata.get(OPERATION_METADATA, "")

    @property
    def failure(self) -> str:
        """Why a listener was given up, in an action that is told of answers (`broadcast`); empty where it answered."""
        return self.metadata.get(FAILURE_METADATA, "")

    @property
    def message_id(self) -> str:
        """In such an action, which message was answered: its `message_id`, as it was broadcast."""
        return self.metadata.get(MESSAGE_METADATA, "")

    @property
    def is_shutting_down(self) -> bool:
        """Whether the host or its node has begun to shut down. Any thread may ask.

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
        """Name of the actor; called, another one: `left = await ctx.actor(Stock, "milk").take(2)`."""
        return OwnName.of(self.ref.name, self.action, self.calls)

    def progress(self, fraction: float, text: str = "") -> None:
        """Tells waiting clients how far a job is: `ctx.progress(0.4, "sound")`. Does nothing in other calls.

        Any thread may call it, as often as it likes.

        Args:
            fraction: how much is done, from 0 to 1.
            text: the job's current step; 256 characters are shown.

        Raises:
            ValueError: the fraction is none.
            asyncio.CancelledError: the job was cancelled; a plain handler, which has a thread of its own, ends by it.
        """
        if not 0 <= fraction <= 1:
            raise ValueError(f"progress: expected a fraction from 0 to 1, got {fraction}")
        if self.steps is not None:
            self.steps(float(fraction), str(text))

    def emit(self, event: Any) -> None:
        """Says that something happened: the event is kept, and the method that `@applies` it changes the state.

        Args:
            event: a dataclass or a protobuf message.

        Raises:
            TypeError: the actor has no history, or no method takes the event.
            ValueError: this turn has 1,024 events already.
        """
        if self.journal is None:
            raise TypeError('ctx.emit needs an actor with history="90d" or so; in a test, call it by ActorTestKit')
        self.state = self.journal.emit(self.state, event)

    def effect(
        self,
        actor: str,
        action: str,
        payload: Any = None,
        *,
        parent: str = "",
        at: datetime | None = None,
        delay: float | None = None,
        keep: bool = False,
        metadata: Mapping[str, str] | None = None,
    ) -> None:
        """Calls another actor of the system when this turn has had its effect; nobody waits for the answer.

        Args:
            actor: its name; that of this actor is allowed.
            action: of it.
            payload: a plain value, a dataclass or a protobuf message; None is no argument.
            parent: the template that it is an instance of; it is spawned if need be.
            at: when, with a time zone; None for at once. The call then outlives its node.
            delay: in seconds, instead of a time.
            keep: the same as `delay=0`: the call is made at once, and outlives its node.
            metadata: passed on to the handler.

        Raises:
            PayloadError: the payload can't travel.
            ValueError: the time is none, a name is empty, or the turn has 1,024 effects already.
        """
        if keep and at is None and delay is None:
            delay = 0
        target = ActorRef(self.system, actor, parent)
        self._asked().effect(target, action, payload, at=at, delay=delay, metadata=metadata)

    def submit(  # noqa: PLR0913 - options by name
        self,
        actor: str,
        action: str,
        payload: Any = None,
        *,
        parent: str = "",
        job_id: str = "",
        priority: int = 0,
        result_ttl: str | float | None = None,
        timeout: str | float | None = None,
        at: datetime | None = None,
        delay: float | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> str:
        """Calls an action whose answer is kept, when this turn has had its effect: `client.submit`, as an effect.

        The arguments are those of `effect` and of `client.submit`.

        Returns:
            The id of the job: keep it in the state, or answer with it.

        Raises:
            PayloadError: the payload can't travel.
            ValueError: as of `effect`, or a length of time is none.
        """
        from crdtmesh.sdk.actors.effects import job_metadata

        named = job_metadata(job_id, result_ttl, timeout, metadata, priority)
        keep = at is None and delay is None
        self.effect(actor, action, payload, parent=parent, at=at, delay=delay, keep=keep, metadata=named)
        return named[JOB_METADATA]

    def broadcast(
        self,
        topic: str,
        payload: Any = None,
        *,
        action: str = "",
        keep: bool = False,
        answers: str = "",
        message_id: str = "",
    ) -> None:
        """Sends a message to all that listen to a topic, when this turn has had its effect; one for each turn.

            ctx.broadcast("orders", order, keep=True)

        A kept message is written with the turn's changes. It waits for actors and named subscriptions that are away,
        and comes again to each until that one has taken it: at least once.

        Args:
            topic: of the channel, in this actor's system.
            payload: as in `effect`.
            action: the action that the message runs, in place of those that the listeners declare; empty for theirs.
            keep: it is not to be lost.
            answers: an action of this actor that is called with the answer of each listener to a kept message:
                `ctx.caller` is the listener, and `ctx.failure` says why it was given up.
            message_id: the value of `ctx.message_id` in that action, such as the number of an order.

        Raises:
            PayloadError: the payload can't travel.
            ValueError: the topic is empty, or this turn has a broadcast already.
        """
        self._asked().broadcast(topic, payload, action=action, keep=keep, answers=answers, message_id=message_id)

    def pipe(self, actor: str, action: str, result: T, *, parent: str = "") -> T:
        """Hands this action's result to another actor, whose answer the caller gets: `return ctx.pipe(...)`.

        Args:
            actor: of this system.
            action: of it.
            result: the value that this action returns, and the other actor gets as its argument.
            parent: the template that the other is an instance of; it is spawned if need be.

        Returns:
            The result.
        """
        self._asked().pipe(actor, action, parent)
        return result

    def forward(self, actor: str, action: str, *, parent: str = "") -> Any:
        """Hands this call, with its argument as it came, to another actor: `return ctx.forward(...)`.

        Args:
            actor: of this system; the caller gets its answer.
            action: of it.
            parent: the template that the other is an instance of; it is spawned if need be.
        """
        self._asked().forward(actor, action, parent)

    def set_header(self, name: str, value: str | bytes) -> None:
        """Sets a header of the response, where a contract was called; other callers get none.

        A stream's headers leave with its first answer, or before it when the action waits for a request.

        Args:
            name: in any case; `-bin` at its end says that the value is bytes.
            value: a line of ASCII; several values are one text with commas. Bytes for a name with `-bin`.

        Raises:
            ValueError: the node or the protocol has this name for itself, the value is none, or the headers take more
                than 3 KiB.
        """
        response = self._responds()
        response.put(response.headers, name, value)

    def set_trailer(self, name: str, value: str | bytes) -> None:
        """Sets a trailer, which comes behind the answers; as `set_header`."""
        response = self._responds()
        response.put(response.trailers, name, value)

    def _responds(self) -> Response:
        if self.response is None:
            from crdtmesh.sdk.actors.responses import Response

            self.response = Response()
        return self.response

    def _asked(self) -> RequestedEffects:
        if self.asks is None:
            # Declaring actors loads no protobuf; a turn that asks for something does.
            from crdtmesh.sdk.actors.effects import RequestedEffects

            self.asks = RequestedEffects()
        return self.asks

    def __repr__(self) -> str:
        return f"<Context {self.ref} {self.action}>"
