"""Converts Spawn's `InvocationRequest` to a call, and payloads between oneofs and (type URL, bytes) pairs.

The released SDKs differ in which ids and times they omit, and this module decides what an omission means. The API
itself is in `crdtmesh.edge.spawn_api`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

from crdtmesh.common.call_metadata import EXPIRES_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import NOOP_URL
from crdtmesh.runtime.workflow import NO_DELAY, Invocation
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2

RELATIVE_MS_MAX: Final = 10**11
"""A `scheduled_to` below this is a delay, not a timestamp. The value is March 1973, or a delay of three years."""

_NO_METADATA: Final[Mapping[str, str]] = frozendict()

Payload: TypeAlias = (
    protocol_pb2.InvocationRequest
    | protocol_pb2.InvocationResponse
    | protocol_pb2.ActorInvocation
    | protocol_pb2.ActorInvocationResponse
    | protocol_pb2.Broadcast
)
"""The messages that have the oneof `payload { value, noop }`. Its field numbers differ between them."""


def payload_from(message: Payload) -> tuple[str, bytes]:
    """Returns the type URL and bytes of a message's payload; `("", b"")` if none is set."""
    kind = message.WhichOneof("payload")
    if kind == "value":
        value = message.value
        return value.type_url, value.value
    return ("", b"") if kind is None else (NOOP_URL, b"")


def set_payload(message: Payload, type_url: str, payload: bytes) -> None:
    """Sets a message's payload from a type URL and bytes. This is the inverse of `payload_from`."""
    if type_url == NOOP_URL and not payload:
        message.noop.SetInParent()
    elif type_url or payload:
        message.value.type_url, message.value.value = type_url, payload


def address_from(actor: actor_pb2.ActorId, system: str) -> ActorAddress:
    """Returns the address for an id. SDKs omit the id's system if another field has it, so `system` is the default."""
    return ActorAddress(actor.system or system, actor.name, actor.parent)


def has_delay(request: protocol_pb2.InvocationRequest) -> bool:
    """Returns whether a request gives its due time as a delay."""
    return NO_DELAY < request.scheduled_to < RELATIVE_MS_MAX


def invocation_from(
    request: protocol_pb2.InvocationRequest, *, system: str, wall_ms: int, is_exact: bool = False
) -> Invocation:
    """Converts a request to an `Invocation`. SDKs omit the system of an id if another field has it.

    Args:
        system: the actor system if the request names none.
        wall_ms: the current time, for a due time that is given as a delay.
        is_exact: the parent is part of the actor's identity. Otherwise, or if the request has a `register_ref`, the
            actor is looked up as in Spawn.
    """
    # This runs for every call, and accessing a missing submessage costs as much as accessing one that is set.
    name = request.actor.id
    system = name.system or request.system.name or system
    parent, register_ref = name.parent, request.register_ref
    scheduled_ms, delay_ms = request.scheduled_to, 0
    if NO_DELAY < scheduled_ms < RELATIVE_MS_MAX:
        scheduled_ms, delay_ms = scheduled_ms + wall_ms, scheduled_ms
    caller = request.caller if request.HasField("caller") else None
    metadata = request.metadata
    if scheduled_ms <= 0 and EXPIRES_METADATA in metadata:
        scheduled_ms = NO_DELAY
    return Invocation(
        ActorAddress(system, name.name, parent),
        request.action_name,
        *payload_from(request),
        is_async=getattr(request, "async"),
        caller=ActorAddress(caller.system or system, caller.name, caller.parent) if caller and caller.name else None,
        metadata=dict(metadata.items()) if metadata else _NO_METADATA,
        scheduled_ms=max(0, scheduled_ms),
        templates=templates_of(register_ref, parent) if register_ref or (parent and not is_exact) else (),
        delay_ms=delay_ms,
    )


def templates_of(register_ref: str, parent: str) -> tuple[str, ...]:
    """Returns the names of the templates to look for.

    One of Spawn's SDKs puts the instance's own name into `register_ref`, and the template's into the id's parent.
    """
    return tuple(dict.fromkeys(name for name in (register_ref, parent) if name))
