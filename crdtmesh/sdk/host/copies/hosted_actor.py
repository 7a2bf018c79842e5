"""The host's record of each actor on a stream, and records of turns that are queued or suspended."""

import contextvars
import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Final, NamedTuple

from crdtmesh.common.call_metadata import JOB_ENDED_METADATA
from crdtmesh.sdk.actors.applies import Journal
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.system import ActionSpec, ActorSpec
from crdtmesh.sdk.host.copies.opaque_copy import OpaqueCopy
from crdtmesh.sdk.host.copies.state_changes import StateChange
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.values.other_fields import OtherFields
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2

_ARGUMENTS_MAX: Final = 1_024
_ARGUMENTS_SIZE_BYTES_MAX: Final = 128
"""Limits of each action's cache of parsed arguments: number of payloads, and size of one (400 KiB in all).

Only immutable values are cached.
"""

_RESOLVE_ACTION: Final = "resolve"

_SCALARS: Final = frozenset({str, int, bool, float, bytes, type(None)})


class HostedActor:
    """One actor on a host's stream to its node: its object, the host's copy of its state, and its queue.

    Attributes:
        spec: the actor's declaration; for an instance, that of its template.
        ref: the actor's address.
        user: the object of the actor's class; None until the first turn.
        state: the copy of a replicated state; None if the actor has no such state.
        opaque: the copy of an opaque state; None if the actor has no such state.
        is_busy: a turn is suspended at an `await`.
        is_deleted: a turn has deleted the instance, so no turn may start until the node sends a state.
        succeeded_turn: the number of its last successful turn.
        queue: the turns and state changes that arrived after the suspended turn.
    """

    __slots__ = ("is_busy", "is_deleted", "opaque", "queue", "ref", "spec", "state", "succeeded_turn", "user")

    def __init__(self, spec: ActorSpec, ref: ActorRef, user: object | None) -> None:
        self.spec = spec
        self.ref = ref
        self.user = user
        self.state: LiveState | None = None
        self.opaque: OpaqueCopy | None = None
        self.is_busy = False
        self.is_deleted = False
        self.succeeded_turn = 0
        # This queue needs no limit of its own, because the node limits each mailbox and the turns that it sends to a
        # host.
        self.queue: deque[Turn | StateChange | OpaqueChange] = deque()
        self.forget()

    def journal(self) -> Journal | None:
        """Returns a journal for the events of a turn, or None if the actor has no history."""
        if self.opaque is None or not self.spec.has_history:
            return None
        return Journal(self.user, self.spec.appliers, self.opaque.spare)

    def apply(self, change: StateChange | OpaqueChange) -> None:
        """Brings the copy of the state up to date.

        Raises:
            ValueError, CrdtError: the change does not match the state's type.
        """
        if isinstance(change, OpaqueChange):
            assert self.opaque is not None, "only an actor with an opaque state gets one"
            self.opaque.load(change.state)
            self.is_deleted = False
            return
        assert self.state is not None, "only an actor with a state gets state changes"
        change.apply_to(self.state)

    def forget(self) -> None:
        """Drops the copy of the state, unless the actor is busy. The node sends the full state before the next turn."""
        if self.is_busy:
            return
        kind = self.spec.state
        if isinstance(kind, OpaqueType):
            self.opaque = OpaqueCopy(kind, self.spec.initial, has_history=self.spec.has_history)
        elif kind is not None:
            self.state = kind()


class Route:
    """One action of one actor. The node refers to the actor and the action by numbers (handles) on the stream."""

    __slots__ = ("action", "arguments", "is_threaded", "overlaps", "record", "takes_steps")

    def __init__(self, record: HostedActor, action: ActionSpec) -> None:
        self.record = record
        self.action = action
        self.takes_steps = action.takes_steps  # cached because each turn reads it twice
        is_concurrent = record.spec.concurrency > 0
        self.overlaps = is_concurrent and not (action.is_in_order or action.takes_steps)
        self.is_threaded = is_concurrent and not (action.is_async or action.wraps_async or action.takes_steps)
        self.arguments: dict[bytes, tuple[Any, ...]] = {}

    def with_own_queue(self) -> Route:
        """Returns a route on which one turn of a stateless actor neither waits for other turns nor blocks them."""
        record = self.record
        return Route(HostedActor(record.spec, record.ref, record.user), self.action)

    def bind(
        self, type_url: str, payload: bytes, extra: pb.TurnExtra | None = None, other_fields: OtherFields | None = None
    ) -> tuple[Any, ...]:
        """Returns the handler's arguments for a payload. Small, immutable arguments are cached.

        Raises:
            PayloadError: the payload can't be read.
            BindingError: it doesn't fit the action.
        """
        is_json = type_url == payloads.JSON_TYPE_URL
        if is_json and (known := self.arguments.get(payload)) is not None:
            return known
        if extra is not None and self.action.name == _RESOLVE_ACTION:
            type_url, payload = self._present_sibling(type_url, payload, extra)
        is_queued = extra is not None and extra.is_queued
        is_outcome = extra is not None and JOB_ENDED_METADATA in extra.metadata
        if is_outcome and not is_queued:  # the target of a reply action's pipe or forward, whose annotations apply
            is_outcome = payloads.is_nothing(type_url) and self.action.signature.accepts_none()
        if is_outcome:
            return self.action.signature.read_outcome(type_url, payload, other_fields)
        arguments = self.action.signature.read(type_url, payload, is_queued=is_queued, other_fields=other_fields)
        if other_fields is not None and other_fields.dropped:
            return arguments
        if is_json and len(payload) <= _ARGUMENTS_SIZE_BYTES_MAX and _SCALARS.issuperset(map(type, arguments)):
            if len(self.arguments) >= _ARGUMENTS_MAX:
                self.arguments.clear()
            self.arguments[payload] = arguments
        return arguments

    def _present_sibling(self, type_url: str, payload: bytes, extra: pb.TurnExtra) -> tuple[str, bytes]:
        """Reads a losing sibling for `resolve` like a stored state, because another release may have written it."""
        kind, parameters = self.record.spec.state, self.action.signature.parameters
        is_from_node = extra.caller.name == self.record.ref.name and not extra.is_queued
        if (
            is_from_node
            and isinstance(kind, OpaqueType)
            and [each.annotation for each in parameters] == [kind.annotation]
        ):
            return kind.read(type_url, payload).known
        return type_url, payload


class Turn(NamedTuple):
    """A turn that is queued because an earlier turn of its actor is still running."""

    route: Route
    turn: int
    type_url: str
    payload: bytes
    deadline: float | None
    extra: pb.TurnExtra | None


class OpaqueChange(NamedTuple):
    """A new opaque (single-writer) state of an actor from the node. It is queued in order with the turns."""

    state: actor_pb2.ActorState


class Waiting(NamedTuple):
    """A turn whose handler is suspended at an `await`."""

    record: HostedActor
    turn: int
    context: Context[Any]
    coroutine: Coroutine[Any, Any, Any]
    waits_for: Any
    variables: contextvars.Context


@types.coroutine
def resume(waiting: Waiting) -> Generator[Any, Any, Any]:
    """Resumes a coroutine that has already started, passing each future that it awaits to the current task."""
    coroutine, variables, waits_for = waiting.coroutine, waiting.variables, waiting.waits_for
    while True:
        try:
            sent = yield waits_for
        except BaseException as error:  # a cancellation: the coroutine decides how to handle it
            step: Callable[[Any], Any] = coroutine.throw
            sent = error
        else:
            step = coroutine.send
        try:
            waits_for = variables.run(step, sent)
        except StopIteration as stop:
            return stop.value
