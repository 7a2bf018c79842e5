"""Builds the protobuf messages (Spawn's protocol) for a turn's effects. `Context` documents each effect."""

import math
import secrets
import time
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from crdtmesh.common.call_metadata import (
    ANSWERED_SEPARATOR,
    CALL_ID_CHARS_MAX,
    CALL_ID_METADATA,
    JOB_DURATION_MS_MAX,
    JOB_ID_CHARS_MAX,
    JOB_METADATA,
    JOB_PRIORITY_MAX,
    JOB_PRIORITY_METADATA,
    JOB_TIMEOUT_METADATA,
    JOB_TTL_METADATA,
)
from crdtmesh.common.durations import Duration, seconds
from crdtmesh.sdk.actors.context.job_ids import JobIds
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.times import scheduled_ms
from crdtmesh.sdk.values.other_fields import OtherFields
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2
from crdtmesh.wire.tags import EFFECTS_MAX


class RequestedEffects:
    """The effects of one turn: one-way calls, a broadcast, and a pipe or a forward.

    Attributes:
        workflow: all of these, as Spawn's `Workflow` message.
        keeps_broadcast: whether the broadcast is durable.
        expires_ms: the broadcast's `expires`; 0 for none.
        answers: the action that receives subscribers' results, followed by the broadcast's message id if it has one.
        deletes_instance: whether the turn deletes its instance.
    """

    __slots__ = ("answers", "deletes_instance", "expires_ms", "keeps_broadcast", "workflow")

    def __init__(self) -> None:
        self.workflow = protocol_pb2.Workflow()
        self.keeps_broadcast = False
        self.expires_ms = 0
        self.answers = ""
        self.deletes_instance = False

    @property
    def is_delegated(self) -> bool:
        """Whether the call is piped or forwarded to another actor."""
        return self.workflow.HasField("pipe") or self.workflow.HasField("forward")

    def effect(
        self,
        target: ActorRef,
        action: str,
        payload: Any,
        *,
        at: datetime | None,
        delay: Duration | None,
        call_id: str,
        metadata: Mapping[str, str] | None,
    ) -> None:
        """Adds a one-way call that starts after the turn is committed; see `Context.effect`."""
        _check_target(target.name, action)
        if len(self.workflow.effects) >= EFFECTS_MAX:
            raise ValueError(f"at most {EFFECTS_MAX} effects a turn; use a broadcast, or fan out in several steps")
        request = invocation(target, action, payload, at=at, delay=delay, metadata=metadata, call_id=call_id)
        self.workflow.effects.add().request.CopyFrom(request)

    def name_job(self, ids: JobIds, system: str, argument: Any, others: OtherFields | None) -> str:
        """Gives the job of the last effect its derived id, and returns that. `system` is the turn's own."""
        position = len(self.workflow.effects) - 1
        request = self.workflow.effects[position].request
        named = request.actor.id
        target = ActorRef(named.system or system, named.name, named.parent)
        payload = request.value.value
        if others is not None:
            payload = others.put_back(argument, request.value.type_url, payload)
        request.metadata[JOB_METADATA] = ids.of(position, target, request.action_name, payload)
        return request.metadata[JOB_METADATA]

    def broadcast(self, topic: str, payload: Any, *, action: str, keep: bool, answers: str, message_id: str) -> None:
        """Sets the one message that the turn publishes after it is committed; see `Context.broadcast`."""
        if not topic or self.workflow.HasField("broadcast"):
            raise ValueError(f"expected one broadcast a turn, with a topic, got {topic!r:.64}; use ctx.effect for more")
        if answers and not keep:
            raise ValueError(f"answers={answers!r:.64} needs keep=True")
        if message_id and not answers:
            raise ValueError(f"message_id={message_id!r:.64} needs a reply action; pass answers=")
        self.keeps_broadcast = keep
        self.answers = f"{answers}{ANSWERED_SEPARATOR}{message_id}" if message_id else answers
        message = protocol_pb2.Broadcast(channel_group=topic, action_name=action)
        _set_payload(message, payload)
        self.workflow.broadcast.CopyFrom(message)

    def pipe(self, actor: str, action: str, parent: str) -> None:
        """Sends the turn's result on to another actor, in place of any earlier pipe or forward; see `Context.pipe`."""
        _check_target(actor, action)
        self.workflow.pipe.CopyFrom(protocol_pb2.Pipe(actor=actor, action_name=action, register_ref=parent))

    def forward(self, actor: str, action: str, parent: str) -> None:
        """Sends the call on to another actor, in place of any earlier pipe or forward; see `Context.forward`."""
        _check_target(actor, action)
        self.workflow.forward.CopyFrom(protocol_pb2.Forward(actor=actor, action_name=action, register_ref=parent))


def invocation(
    target: ActorRef,
    action: str,
    payload: Any,
    *,
    at: datetime | None,
    delay: Duration | None,
    metadata: Mapping[str, str] | None,
    call_id: str = "",
) -> protocol_pb2.InvocationRequest:
    """Builds the request for a one-way call, which may be delayed.

    Raises:
        PayloadError: the payload can't be serialized.
        ValueError: the time or the call id is invalid.
    """
    if call_id != "":
        if not isinstance(call_id, str) or len(call_id) > CALL_ID_CHARS_MAX or not call_id.isprintable():
            raise ValueError(f"call_id: expected 1 to {CALL_ID_CHARS_MAX} printable characters, got {call_id!r:.64}")
        metadata = {**(metadata or {}), CALL_ID_METADATA: call_id}
        delay = 0 if at is None and delay is None else delay
    system, name, parent = target
    request = protocol_pb2.InvocationRequest(
        system=actor_pb2.ActorSystem(name=system),
        actor=actor_pb2.Actor(id=actor_pb2.ActorId(name=name, system=system, parent=parent)),
        action_name=action,
        metadata=metadata,
        scheduled_to=scheduled_ms(at, delay),
    )
    setattr(request, "async", True)
    _set_payload(request, payload)
    return request


def job_metadata(
    job: str,
    result_ttl: Duration | None,
    timeout: Duration | None,
    metadata: Mapping[str, str] | None,
    priority: int = 0,
) -> dict[str, str]:
    """Returns the metadata that marks a durable call as a job. An empty id is replaced by a random id.

    Raises:
        ValueError, TypeError: a duration or the priority is invalid.
    """
    named = {JOB_METADATA: job or f"{time.time_ns() // 1_000_000:011x}-{secrets.token_hex(6)}"}
    for key, name, length in (
        (JOB_TTL_METADATA, "result_ttl", result_ttl),
        (JOB_TIMEOUT_METADATA, "timeout", timeout),
    ):
        if length is not None:
            named[key] = str(_ms(name, length))
    if isinstance(priority, bool) or not isinstance(priority, int):
        raise TypeError(f"priority: expected an integer, got {priority!r:.64}")
    if abs(priority) > JOB_PRIORITY_MAX:
        raise ValueError(f"priority: expected {-JOB_PRIORITY_MAX} to {JOB_PRIORITY_MAX}, got {priority}")
    if priority:
        named[JOB_PRIORITY_METADATA] = str(int(priority))
    return {**(metadata or {}), **named}


def check_job_limits(named: Mapping[str, str]) -> None:
    """Checks the result of `job_metadata` for a job that a turn submits.

    The node checks the same limits only after the turn is committed, when the handler already relies on the job's id.

    Raises:
        ValueError: the id is invalid, or a duration is too long.
    """
    job = named[JOB_METADATA]
    if len(job) > JOB_ID_CHARS_MAX or not job.isprintable():
        raise ValueError(f"job_id: expected 1 to {JOB_ID_CHARS_MAX} printable characters, got {job!r:.64}")
    for key, name in ((JOB_TTL_METADATA, "result_ttl"), (JOB_TIMEOUT_METADATA, "timeout")):
        if int(named.get(key, 0)) > JOB_DURATION_MS_MAX:
            raise ValueError(f"{name}: expected at most {JOB_DURATION_MS_MAX // 86_400_000} days")


def _ms(name: str, length: Duration) -> int:
    length_s = seconds(name, length)
    if not 0 < length_s < math.inf:
        raise ValueError(f"{name}: expected more than 0 s, got {length}")
    return max(1, round(1_000 * length_s))


def _check_target(actor: str, action: str) -> None:
    if not actor or not action:
        raise ValueError(f"expected the names of an actor and an action, got {actor!r:.64} and {action!r:.64}")


def _set_payload(message: protocol_pb2.InvocationRequest | protocol_pb2.Broadcast, payload: Any) -> None:
    type_url, data = payloads.encode(payload)
    if type_url:
        message.value.type_url, message.value.value = type_url, data
