"""Subscriptions of clients to channels: the messages that actors broadcast, and clients publish."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.resuming import Dialer, Resumed
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc

_CLOSE_S: Final = 1.0

Take = Callable[[Any, "str | None"], None]
"""Tells the node the outcome of a message: an answer, or the reason why it was rejected."""


class _Sent(NamedTuple):
    value: Any
    publisher: ActorRef
    lagged: int


class ChannelMessage(_Sent):
    """A message that an actor or a client has sent to a channel.

    Attributes:
        value: the payload; None for a message without one.
        publisher: the actor; one without a name for a client.
        lagged: so many messages before this one were missed, since the reader was too slow.
        operation_id: of a message of a named subscription: the same when it comes again.
    """

    operation_id = ""
    _take: Take | None = None

    @classmethod
    def kept(cls, value: Any, publisher: ActorRef, operation_id: str, take: Take) -> ChannelMessage:
        """A message that waits until it is accepted."""
        message = cls(value, publisher, 0)
        message.operation_id, message._take = operation_id, take
        return message

    def accept(self, answer: Any = None) -> Awaitable[None]:
        """Tells the node that the message was taken: it does not come again. For clients for scripts without `await`.

        Args:
            answer: for the publisher, if it asked for answers.

        Raises:
            PayloadError: the answer can't travel.
            TypeError: nobody waits for this: the subscription has no name.
        """
        self._settle(answer, None)
        return _AtOnce()

    def reject(self, reason: str = "rejected") -> Awaitable[None]:
        """Has the message come again, after 1, 2, 4 and so on seconds; after eight times it is given up.

        Args:
            reason: shown by `crdtmesh calls`.

        Raises:
            TypeError: as of `accept`.
        """
        self._settle(None, reason)
        return _AtOnce()

    def _settle(self, answer: Any, reason: str | None) -> None:
        if self._take is None:
            raise TypeError("only messages of a named subscription are accepted: subscribe(..., name=...)")
        self._take(answer, reason)


class _AtOnce:
    """An awaitable that is done already; to await it lets other tasks go on."""

    def __await__(self) -> Generator[Any, None, None]:
        yield from asyncio.sleep(0).__await__()


async def consumed(nodes: Dialer, system: str, topic: str, name: str) -> AsyncGenerator[tuple[Any, Take], None]:
    """The messages of a named subscription, each with the function that tells the node its outcome.

    Raises:
        CallError: as of `subscribed`.
    """
    loop = asyncio.get_running_loop()
    taken: asyncio.Queue[Any] = asyncio.Queue()
    call: Any = None

    async def requests(of: asyncio.Queue[Any]) -> AsyncGenerator[Any, None]:
        yield message_of(actors_pb2.ConsumeBatch, system=system, topic=topic, name=name)
        while (told := await of.get()) is not None:
            yield actors_pb2.ConsumeBatch(taken=[told])

    async def open_call(failure: CallError | None) -> Any:
        nonlocal taken, call
        taken = asyncio.Queue()  # the messages of an earlier stream come again
        call = actors_pb2_grpc.ActorsStub(await nodes.channel(failure)).Consume(requests(taken))
        return call

    def end(number: int, queue: asyncio.Queue[Any], answer: Any, rejected: str | None) -> None:
        type_url, payload = payloads.encode(answer)
        told = actors_pb2.Taken(id=number, rejected=rejected)
        if type_url:
            told.answer.type_url, told.answer.value = type_url, payload
        loop.call_soon_threadsafe(queue.put_nowait, told)

    messages = Resumed(open_call, "subscription")
    try:
        async for message in messages:
            yield message, partial(end, message.id, taken)
    finally:
        if call is not None:  # the last acceptance is still on its way
            await asyncio.sleep(0)
            taken.put_nowait(None)
            await asyncio.wait([asyncio.ensure_future(call.code())], timeout=_CLOSE_S)
        messages.close()


async def subscribed(nodes: Dialer, system: str, topic: str) -> AsyncGenerator[tuple[int, str, bytes, ActorRef], None]:
    """The messages of a channel: how many were missed before, type URL, bytes, and the publisher.

    Raises:
        CallError: a node refused the subscription, or there was none for too long.
    """
    request = message_of(actors_pb2.SubscribeRequest, system=system, topic=topic)

    async def open_call(failure: CallError | None) -> Any:
        return actors_pb2_grpc.ActorsStub(await nodes.channel(failure)).Subscribe(request)

    messages = Resumed(open_call, "subscription")
    try:
        async for message in messages:
            publisher = message.publisher
            sender = ActorRef(publisher.system, publisher.name, publisher.parent)
            yield message.lagged, message.value.type_url, message.value.value, sender
    finally:
        messages.close()
