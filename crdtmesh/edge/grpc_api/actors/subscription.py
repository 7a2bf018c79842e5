"""`Actors.Subscribe`: streams the messages of a topic to one client."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final

from crdtmesh.edge.adapters.json_arguments import ContractTypes
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.json_replies import convert_value
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.errors import ShuttingDown
from crdtmesh.runtime.messages import NOOP_URL, ChannelMessage
from crdtmesh.runtime.topics.subscribers import Topic
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

# The limits of a subscriber's backlog: one second of a busy topic. Further messages are dropped and counted,
# because a publisher must not wait for a subscriber. An empty backlog accepts a message of any size.
QUEUED_MAX: Final = 1_024
QUEUED_BYTES_MAX: Final = 4 << 20


class Subscription:
    """The queue of messages for one subscriber.

    Attributes:
        lagged: the number of messages that were dropped since the last one was queued.
    """

    def __init__(self) -> None:
        self.lagged = 0
        self._bytes = 0
        self._waiting: deque[tuple[int, ChannelMessage]] = deque()
        self._ready = asyncio.Event()
        self._is_ended = False

    def deliver_message(self, message: ChannelMessage) -> None:
        """Queues a message, or drops it if the queue is full."""
        size = len(message.payload)
        if len(self._waiting) >= QUEUED_MAX or (self._waiting and self._bytes + size > QUEUED_BYTES_MAX):
            self.lagged += 1
            return
        self._bytes += size
        self._waiting.append((self.lagged, message))
        self.lagged = 0
        self._ready.set()

    def end(self) -> None:
        """Signals that no more messages follow."""
        self._is_ended = True
        self._ready.set()

    async def next(self) -> tuple[int, ChannelMessage]:
        """Waits for the next message. Returns the number of messages dropped before it, and the message.

        Raises:
            ShuttingDown: the queue is empty, and the subscription has ended.
        """
        while not self._waiting:
            if self._is_ended:
                raise ShuttingDown
            self._ready.clear()
            await self._ready.wait()
        lagged, message = self._waiting.popleft()
        self._bytes -= len(message.payload)
        return lagged, message


async def subscribe(
    engine: Engine, request: actors_pb2.SubscribeRequest, context: Context, *, system: str, types: ContractTypes | None
) -> None:
    """Serves one subscriber until it disconnects.

    The initial metadata is sent once this node's announcement of the subscription is on its disk.

    Args:
        request: names the topic.
        system: the actor system if the request names none.
        types: converts messages if the request asks for JSON; None without a contract.
    """
    subscription = Subscription()
    subscriber = engine.open_subscriber(subscription, Topic(request.system or system, request.topic))
    try:
        await engine.announced()
        await context.send_initial_metadata(())
        while True:
            message = _to_proto(*await subscription.next())
            await convert_value(message.value, types if request.wants_json else None)
            await context.write(message)
    finally:
        # gRPC cancels the call when its client disconnects.
        engine.close_subscriber(subscriber)


def _to_proto(lagged: int, message: ChannelMessage) -> actors_pb2.ChannelMessage:
    proto = actors_pb2.ChannelMessage(lagged=lagged)
    if message.type_url and message.type_url != NOOP_URL:
        proto.value.type_url, proto.value.value = message.type_url, message.payload
    if message.publisher is not None:
        proto.publisher.system, proto.publisher.name, proto.publisher.parent = message.publisher
    return proto
