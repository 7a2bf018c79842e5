"""`Actors.Publish`, `Consume` and `Unsubscribe`: clients that send messages, and those that take kept ones.

A named subscription is an actor without a state that listens to a topic, and each stream of it is a host of this actor.
So its messages wait, come again and are given up as those of all actors are. The actor is called `NAME@TOPIC`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.context import Context
from crdtmesh.edge.grpc_api.failures import Failed, done
from crdtmesh.edge.grpc_api.tasks import companion
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, Channel, check_name
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import NOOP_URL, CallExtra, TurnColumns, TurnFailure
from crdtmesh.runtime.workflow import Broadcast
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

ACTION: Final = "receive"
"""Of a named subscription."""

_MARK: Final = "@"


def subscription_of(system: str, topic: str, name: str) -> ActorAddress:
    """The actor that a named subscription is.

    Raises:
        RegistrationRefused: a name that can't be one.
    """
    check_name("topic", topic)
    check_name("subscription", name.replace(_MARK, "\n"))  # else NAME and TOPIC could be told apart in two ways
    return ActorAddress(system, f"{name}{_MARK}{topic}")


class Messages:
    """The methods of one node.

    Args:
        pending: calls of clients.
        access: knows which client may call which action.
        system: the actor system when a request names none.
    """

    def __init__(self, engine: Engine, pending: PendingCalls, access: Access, *, system: str) -> None:
        self._engine = engine
        self._pending = pending
        self._access = access
        self._system = system

    async def publish(self, request: actors_pb2.PublishRequest) -> None:
        """Sends a message to all that listen, if the client may call the action of each."""
        system = request.system or self._system
        payload = (request.value.type_url, request.value.value) if request.HasField("value") else (NOOP_URL, b"")
        broadcast = Broadcast(request.topic, "", *payload, is_kept=request.keep)
        check_name("topic", request.topic)
        runtime = self._engine.runtime
        for actor, action in runtime.groups(system, broadcast):
            refusal = self._access.check_call(actor, action, None, runtime.instances.template_of)
            if refusal is not None:
                raise Failed(refusal.code, f"{refusal.reason}: {action[:64]!r} of {str(actor)[:128]} listens")
        done(await self._pending.send(system, broadcast, request.operation_id))

    async def consume(self, requests: AsyncIterator[actors_pb2.ConsumeBatch], context: Context) -> None:
        """Serves one reader of a named subscription until it goes."""
        first = await anext(aiter(requests), None)
        if first is None:
            return
        reader = _Reader()
        actor = subscription_of(first.system or self._system, first.topic, first.name)
        channels = (Channel(first.topic, ACTION),)
        definition = ActorDefinition(address=actor, actions=frozenset({ACTION}), channels=channels)
        host = self._engine.open_host(reader, [definition], is_reader=True)
        try:
            await self._engine.committed()
            await context.send_initial_metadata(())
            async with companion(reader.write(context)):
                async for batch in requests:
                    reader.open.difference_update(each.id for each in batch.taken)
                    taken = [each for each in batch.taken if not each.HasField("rejected")]
                    answers = [(each.id, each.answer.type_url, each.answer.value, ()) for each in taken]
                    failures = [
                        TurnFailure(each.id, each.rejected or "rejected", ErrorCode.HANDLER_ERROR)
                        for each in batch.taken
                        if each.HasField("rejected")
                    ]
                    self._engine.host_answered(host, answers, failures)
            # The reader went in order: messages that it did not take are for the next one, and none was the cause.
            left = [TurnFailure(turn, "the reader has gone", ErrorCode.NO_HOST) for turn in reader.open]
            self._engine.host_answered(host, (), left)
        finally:
            self._engine.close_host(host)

    async def unsubscribe(self, request: actors_pb2.UnsubscribeRequest) -> bool:
        """Ends a named subscription; whether there was one."""
        actor = subscription_of(request.system or self._system, request.topic, request.name)
        found = self._engine.woken().end_subscription(actor, request.topic)
        await self._engine.committed()
        return found


class _Reader:
    """The queue of one reader. The runtime gives the reader a window of messages, and more when it took some.

    Attributes:
        open: messages that the reader has not taken yet.
    """

    def __init__(self) -> None:
        self.open: set[int] = set()
        self._queue: asyncio.Queue[actors_pb2.KeptMessage] = asyncio.Queue()

    def deliver_turns(self, columns: TurnColumns) -> None:
        """Queues messages."""
        self.open.update(columns.turns)
        extras = dict(columns.extras)
        for turn, type_url, payload in zip(columns.turns, columns.type_urls, columns.payloads, strict=True):
            self._queue.put_nowait(_to_proto(turn, type_url, payload, extras.get(turn)))

    def deliver_notice(self, message: str) -> None:
        """Nobody reads these."""

    async def write(self, context: Context) -> None:
        """Sends the queued messages, for ever."""
        while True:
            await context.write(await self._queue.get())


def _to_proto(turn: int, type_url: str, payload: bytes, extra: CallExtra | None) -> actors_pb2.KeptMessage:
    message = actors_pb2.KeptMessage(id=turn)
    if type_url and type_url != NOOP_URL:
        message.value.type_url, message.value.value = type_url, payload
    if extra is not None:
        message.operation_id = extra.metadata.get(OPERATION_METADATA, "")
        if extra.caller is not None:
            message.publisher.system, message.publisher.name, message.publisher.parent = extra.caller
    return message
