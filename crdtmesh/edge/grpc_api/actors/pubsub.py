"""`Actors.Publish`, `Consume`, `CreateSubscription` and `Unsubscribe`: publishing and named subscriptions of clients.

A named subscription is a stateless actor called `NAME@TOPIC` that listens to the topic, and each stream that reads it
is a host of that actor. Its messages are therefore stored, shared, redelivered and dead-lettered like any actor's.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from typing import Final

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.access import Access
from crdtmesh.edge.adapters.json_arguments import ContractTypes
from crdtmesh.edge.grpc_api.actors.reader_starts import ReaderStarts
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.failures import Failed, done
from crdtmesh.edge.grpc_api.calls.json_replies import convert_value
from crdtmesh.edge.grpc_api.calls.shortcuts import each
from crdtmesh.edge.grpc_api.calls.tasks import companion
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import DEFAULT_ACTION, ActorDefinition, Channel, check_definitions, check_name
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import NOOP_URL, STATE_CHANGED, CallExtra, TurnColumns, turn_failure
from crdtmesh.runtime.workflow import Broadcast
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

_MARK: Final = "@"

# Messages are added to a batch until it has this size. With one more message it stays below gRPC's default of 4 MiB.
_BATCH_BYTES: Final = 256 << 10


def subscription_of(system: str, topic: str, name: str) -> ActorAddress:
    """Returns the actor that represents a named subscription.

    Raises:
        RegistrationRefused: one of the names is invalid.
    """
    check_name("topic", topic)
    check_name("subscription", name.replace(_MARK, "\n"))  # otherwise NAME@TOPIC could be split in two ways
    actor = ActorAddress(system, f"{name}{_MARK}{topic}")
    check_definitions([ActorDefinition(address=actor)])
    return actor


def is_subscription(actor: ActorAddress) -> bool:
    """Whether an address stands for a client's named subscription, and not for an actor."""
    return not actor.parent and _MARK in actor.name


class Messages:
    """Publishing and named subscriptions on one node.

    Args:
        pending: makes the requests to the runtime.
        access: decides which client may call which action.
        system: the actor system if a request names none.
    """

    def __init__(self, engine: Engine, pending: PendingCalls, access: Access, *, system: str) -> None:
        self._engine = engine
        self._pending = pending
        self._access = access
        self._system = system
        self._starts = ReaderStarts()

    def refuse_remote(self, system: str) -> None:
        """Raises `Failed` if a system is in another mesh, because its topics and histories are there too."""
        if refusal := self._engine.runtime.reports.remote_state_refusal(system or self._system):
            raise Failed(ErrorCode.INVALID_REQUEST, refusal)

    async def publish(self, request: actors_pb2.PublishRequest, timeout_ms: int = 0) -> None:
        """Sends a message to all subscribers, if the client may call the action of each.

        `timeout_ms` limits the wait for the subscriptions, so that the client learns its cause.
        """
        system = request.system or self._system
        self.refuse_remote(system)
        payload = (request.value.type_url, request.value.value) if request.HasField("value") else (NOOP_URL, b"")
        broadcast = Broadcast(request.topic, "", *payload, is_durable=request.keep, expires_ms=request.expires_ms)
        check_name("topic", request.topic)
        await self._starts.admit_readers_of(request.topic)
        runtime = self._engine.woken()
        while request.keep and not runtime.publishing.is_ready:  # the access check has to see all subscribers
            done(await self._pending.request(runtime.publishing.await_ready, timeout_ms))
        for actor, action in runtime.reports.groups(system, broadcast):
            refusal = self._access.check_call(actor, action, None, runtime.instances.template_of)
            if refusal is not None:
                raise Failed(refusal.code, f"{refusal.reason}: {action[:64]!r} of {str(actor)[:128]} listens")
        options = request.operation_id, request.write, request.traceparent, request.tracestate
        done(await self._pending.request(runtime.publishing.send, system, broadcast, *options))

    async def create(self, system: str, topic: str, name: str, timeout_ms: int = 0) -> bool:
        """Creates a named subscription. Returns False if it existed."""
        self.refuse_remote(system)
        actor = subscription_of(system or self._system, topic, name)
        subscribe = self._engine.runtime.publishing.subscribe
        type_url, _ = done(await self._pending.request(subscribe, actor, topic, timeout_ms))
        return type_url == STATE_CHANGED

    async def consume(
        self, requests: AsyncIterator[actors_pb2.ConsumeBatch], context: Context, types: ContractTypes | None = None
    ) -> None:
        """Creates a named subscription if it is missing, and serves one reader until the reader leaves."""
        first = await anext(aiter(requests), None)
        if first is None:
            return
        if refusal := self._access.check_system(first.system):
            raise Failed(ErrorCode.FORBIDDEN, refusal)
        definition = ActorDefinition(
            address=subscription_of(first.system or self._system, first.topic, first.name),
            actions=frozenset({DEFAULT_ACTION}),
            channels=(Channel(first.topic, DEFAULT_ACTION),),
            in_order=frozenset({DEFAULT_ACTION} if first.in_order else ()),
            # Readers from before consumer groups set neither field, and rely on being the only active reader.
            is_exclusive=not (first.takes_batches or first.in_order),
            prefetch=first.prefetch,
        )
        await self._starts.admit(first.topic)
        await self.create(first.system, first.topic, first.name)
        reader = _Reader(self._engine, definition, first)
        try:
            await context.send_initial_metadata(())
            async with companion(reader.write(context, types if first.wants_json else None)):
                await each(requests, reader.take)
            reader.leave()
        finally:
            self._engine.close_host(reader.host)

    async def unsubscribe(self, request: actors_pb2.UnsubscribeRequest) -> bool:
        """Ends a named subscription. Returns whether it existed."""
        actor = subscription_of(request.system or self._system, request.topic, request.name)
        self._engine.runtime.shutdown.refuse_if_departing()
        found = self._engine.woken().end_subscription(actor, request.topic)
        await self._engine.committed()
        return found


class _Reader:
    """One stream of a named subscription. The runtime gives it a window of messages, and more as it answers."""

    def __init__(self, engine: Engine, definition: ActorDefinition, first: actors_pb2.ConsumeBatch) -> None:
        self._engine = engine
        self._takes_batches = first.takes_batches
        self._returns_messages = first.returns_messages
        self._recalled: list[int] = []
        self._unanswered: dict[int, None] = {}
        self._unsent: deque[actors_pb2.KeptMessage] = deque()
        self._has_unsent = asyncio.Event()
        self._has_answered_all = False
        self.host = engine.open_host(self, [definition], is_reader=True)

    def deliver_turns(self, columns: TurnColumns) -> None:
        """Queues messages."""
        extras = dict(columns.extras)
        for turn, type_url, payload in zip(columns.turns, columns.type_urls, columns.payloads, strict=True):
            self._unanswered[turn] = None
            self._unsent.append(_to_proto(turn, type_url, payload, extras.get(turn)))
            self._has_unsent.set()
        if columns.recalled and self._returns_messages:
            self._recalled += columns.recalled
            self._has_unsent.set()

    def deliver_notice(self, message: str) -> None:
        """Ignores a warning meant for actor hosts, because the stream has no place for it."""

    async def write(self, context: Context, types: ContractTypes | None) -> None:
        """Sends the queued messages until it is cancelled. With `types`, protobuf messages are sent as JSON."""
        unsent = self._unsent
        while await self._has_unsent.wait():
            self._has_unsent.clear()
            while unsent:
                message = unsent.popleft()
                await convert_value(message.value, types)
                size = message.ByteSize()
                while self._takes_batches and unsent and size < _BATCH_BYTES:
                    await convert_value(unsent[0].value, types)
                    size += unsent[0].ByteSize()
                    message.more.append(unsent.popleft())
                await context.write(message)
            if self._recalled:
                recalled, self._recalled = self._recalled, []
                await context.write(actors_pb2.KeptMessage(recalled=recalled))

    def take(self, batch: actors_pb2.ConsumeBatch) -> None:
        """Passes the reader's acknowledgements and rejections to the runtime."""
        answers, failures = [], []
        for taken in batch.taken:
            self._unanswered.pop(taken.id, None)
            if taken.HasField("rejected"):
                failures.append(turn_failure(taken.id, taken.rejected or "rejected", ErrorCode.HANDLER_ERROR))
            else:
                answers.append((taken.id, taken.answer.type_url, taken.answer.value, ()))
        for turn in batch.returned:
            self._unanswered.pop(turn, None)
            failures.append(turn_failure(turn, "given back before it was read", ErrorCode.NO_HOST))
        self._has_answered_all = batch.has_answered_all
        self._engine.host_answered(self.host, answers, failures)

    def leave(self) -> None:
        """Requeues the unacknowledged messages of a reader that has closed its stream.

        The oldest message may count as a failed delivery attempt, because it may be what made the program stop.
        """
        self._engine.woken().host_leaving(self.host)
        left = [turn_failure(turn, "the reader has left", ErrorCode.NO_HOST) for turn in self._unanswered]
        if left and not self._has_answered_all:
            left[0] = turn_failure(left[0].id, "the reader left without acknowledging it", ErrorCode.HANDLER_ERROR)
        self._engine.host_answered(self.host, (), left)


def _to_proto(turn: int, type_url: str, payload: bytes, extra: CallExtra | None) -> actors_pb2.KeptMessage:
    message = actors_pb2.KeptMessage(id=turn)
    if type_url and type_url != NOOP_URL:
        message.value.type_url, message.value.value = type_url, payload
    if extra is not None:
        message.operation_id = extra.metadata.get(OPERATION_METADATA, "")
        if extra.caller is not None:
            message.publisher.system, message.publisher.name, message.publisher.parent = extra.caller
    return message
