"""Encodes a turn as Spawn's `ActorInvocation`, and decodes an `ActorInvocationResponse` into its result and effects.

This is for hosts that get one message per turn, containing the whole state. Opaque states pass through unparsed. A
replicated state is sent as `crdtmesh.v1.Value` and comes back as `crdtmesh.v1.Mutations`.

The invocation is serialized by hand, as in `payloads`, because it only wraps bytes that already exist. A test compares
the output with protobuf's.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Final

from google.protobuf.message import DecodeError

from crdtmesh.common.call_metadata import STATE_VALUE, excess_of
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError, InvalidOperation
from crdtmesh.edge.adapters.invocations import has_delay, invocation_from, payload_from, templates_of
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import NOOP_URL, CallExtra, Operations, StateUpdate, TurnEffects
from crdtmesh.runtime.state.opaque_state import NO_STATE, OpaqueState
from crdtmesh.runtime.workflow import Broadcast, Route, RouteKind, Workflow
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.payloads import field
from crdtmesh.wire.tags import EFFECTS_MAX

STATE_MUTATIONS: Final = "type.googleapis.com/crdtmesh.v1.Mutations"
"""The type URL under which a host returns its operations on a replicated state."""

# The size of the cache of serialized ids. A name has at most 256 bytes, so the cache takes at most 4 MB.
ADDRESSES_REMEMBERED_MAX: Final = 4_096

_NOOP: Final = field(5, b"", is_required=True)


class BadAnswer(Exception):
    """A host's response is not a valid result for its turn. No part of it was used."""


def encode_turn(
    actor: ActorAddress,
    action: str,
    type_url: str,
    payload: bytes,
    *,
    extra: CallExtra | None,
    state: StateUpdate | None,
) -> bytes:
    """Returns a serialized `ActorInvocation`.

    An empty state is omitted, because SDKs fail on an Any without a type.

    Args:
        actor: the actor whose turn it is.
        action: the name of the action to call.
        payload: the caller's payload, unparsed.
        extra: the metadata and the calling actor, if any.
        state: the whole state.
    """
    who = _id_bytes(actor)
    context = field(3, who)
    parts = [field(1, who), field(2, action.encode())]
    if state is not None:
        context += _state_bytes(state)
    if extra is not None:
        if extra.caller is not None:
            caller = _id_bytes(extra.caller)
            context += field(2, caller)
            parts.append(field(6, caller))
        context += _entries(4, extra.metadata)
    parts.append(field(3, context))
    if type_url == NOOP_URL and not payload:
        parts.append(_NOOP)
    elif type_url or payload:
        parts.append(field(4, field(1, type_url.encode()) + field(2, payload)))
    return b"".join(parts)


def decode_answer(
    data: bytes, *, actor: ActorAddress, state: StateUpdate | None, wall_ms: int, delay_start_ms: int = 0
) -> tuple[str, bytes, Operations]:
    """Decodes an `ActorInvocationResponse`.

    Args:
        data: the host's response.
        actor: the actor whose turn it was.
        state: the state that was sent with the turn.
        wall_ms, delay_start_ms: see `workflow_from`.

    Returns:
        The type URL and bytes of the reply, and the turn's operations or effects.

    Raises:
        BadAnswer: the response is unparsable, names another actor, has too many effects, or lacks `updated_context`.
            SDKs omit that field if they have no such actor or action, or if the handler failed.
    """
    answer = protocol_pb2.ActorInvocationResponse()
    try:
        answer.ParseFromString(data)
    except DecodeError:
        raise BadAnswer(
            f"an ActorInvocationResponse expected, got {len(data)} bytes that could not be parsed"
        ) from None
    if (answer.actor_name, answer.actor_system) != (actor.name, actor.system):
        _check_sender(answer, actor)
    if not answer.HasField("updated_context"):
        raise BadAnswer(
            f"the answer has no updated_context, by which SDKs say that actor {actor.name[:64]!r} or its action is not "
            "theirs, or that the handler failed; see the host's log"
        )
    type_url, payload = payload_from(answer)
    workflow = None
    if answer.HasField("workflow"):
        workflow = workflow_from(answer.workflow, system=actor.system, wall_ms=wall_ms, delay_start_ms=delay_start_ms)
    context = answer.updated_context
    if state is not None and state.opaque is not None:
        later = _opaque(context)
        return type_url, payload, TurnEffects((), later, workflow, answer.checkpoint)
    did = _operations(context, actor, state)
    if workflow is not None or answer.checkpoint:
        return type_url, payload, TurnEffects(did, None, workflow, answer.checkpoint)
    return type_url, payload, did


def _check_sender(answer: protocol_pb2.ActorInvocationResponse, actor: ActorAddress) -> None:
    named = (answer.actor_system or actor.system, answer.actor_name or actor.name)
    if named != (actor.system, actor.name):
        raise BadAnswer(
            f"an answer of actor {actor.system[:64]!r}/{actor.name[:64]!r} expected, got one of "
            f"{named[0][:64]!r}/{named[1][:64]!r}"
        )


@functools.lru_cache(ADDRESSES_REMEMBERED_MAX)
def _id_bytes(address: ActorAddress) -> bytes:
    """Returns a serialized `ActorId`."""
    system, name, parent = address
    return field(1, name.encode()) + field(2, system.encode()) + field(3, parent.encode())


def _state_bytes(state: StateUpdate) -> bytes:
    """Returns the serialized fields of a `Context` that carry the state."""
    opaque = state.opaque
    if opaque is None:
        value = values.value_from_plain(state.type_name, state.read())
        return field(1, field(1, STATE_VALUE.encode()) + field(2, value.SerializeToString()))
    tags = _entries(5, opaque.tags) if opaque.tags else b""
    if not opaque.type_url:
        return tags
    return field(1, field(1, opaque.type_url.encode()) + field(2, opaque.data)) + tags


def _entries(number: int, entries: Mapping[str, str]) -> bytes:
    """Returns a serialized `map<string, string>` field."""
    return b"".join(
        field(number, field(1, key.encode()) + field(2, value.encode()), is_required=True)
        for key, value in entries.items()
    )


def _opaque(context: protocol_pb2.Context) -> OpaqueState:
    tags = context.tags
    if not context.HasField("state"):
        return OpaqueState(tags=dict(tags)) if tags else NO_STATE
    state = context.state
    return OpaqueState(state.type_url, state.value, dict(tags))


def _operations(
    context: protocol_pb2.Context, actor: ActorAddress, state: StateUpdate | None
) -> tuple[Operation, ...] | InvalidOperation:
    """Returns a response's operations on a replicated state (none if it is unchanged), or why they are invalid."""
    type_url, data = context.state.type_url, context.state.value
    if not type_url or state is None:
        return ()
    if type_url == STATE_MUTATIONS:
        try:
            return values.mutations_from_bytes(data)
        except InvalidOperation as invalid:
            return invalid
        except CrdtError as error:
            return InvalidOperation(str(error))
    if type_url == STATE_VALUE and _is_value(data, state):
        return ()
    return InvalidOperation(
        f"actor {actor} has a {state.type_name} for its state: {STATE_MUTATIONS} expected in updated_context.state, or "
        f"no state, got {'another' if type_url == STATE_VALUE else 'a'} {type_url[:128]!r}"
    )


def _is_value(data: bytes, state: StateUpdate) -> bool:
    """Whether the bytes equal the value that was sent. Another library may serialize it in a different order."""
    sent = values.value_from_plain(state.type_name, state.read())
    try:
        came = values_pb2.Value.FromString(data)
    except DecodeError:
        return False
    return came.SerializeToString(deterministic=True) == sent.SerializeToString(deterministic=True)


def workflow_from(
    workflow: protocol_pb2.Workflow, *, system: str, wall_ms: int, delay_start_ms: int, is_exact: bool = False
) -> Workflow | None:
    """Returns the effects that a turn requests (Spawn's `Workflow`); None for the empty message that most SDKs send.

    Args:
        system: the actor system of actors that name none.
        wall_ms: the current time.
        delay_start_ms: the time from which a delay counts, if it is later than `wall_ms`.
        is_exact: see `invocation_from`.

    Raises:
        BadAnswer: the workflow has too many effects, or one has too much metadata.
    """
    if len(workflow.effects) > EFFECTS_MAX:
        raise BadAnswer(f"at most {EFFECTS_MAX} effects an answer expected, got {len(workflow.effects)}")
    effects = []
    for effect in workflow.effects:
        request = effect.request
        if excess := excess_of(len(request.metadata)):
            raise BadAnswer(excess)
        start_ms = delay_start_ms if delay_start_ms > wall_ms and has_delay(request) else wall_ms
        effects.append(invocation_from(request, system=system, wall_ms=start_ms, is_exact=is_exact))
    sent = workflow.broadcast
    broadcast = Broadcast(sent.channel_group, sent.action_name, *payload_from(sent)) if sent.channel_group else None
    route = _route(workflow, is_exact=is_exact)
    if not effects and broadcast is None and route is None:
        return None
    return Workflow(effects, broadcast, route)


def _route(workflow: protocol_pb2.Workflow, *, is_exact: bool) -> Route | None:
    kind = workflow.WhichOneof("routing")
    if kind is None:
        return None
    to = workflow.pipe if kind == "pipe" else workflow.forward
    if not to.actor:
        return None
    route = RouteKind.PIPE if kind == "pipe" else RouteKind.FORWARD
    if is_exact:
        return Route(route, to.actor, to.action_name, (), to.register_ref)
    return Route(route, to.actor, to.action_name, templates_of(to.register_ref, ""))
