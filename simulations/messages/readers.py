"""Readers of named subscriptions, which use the edge's own `Consume` without gRPC."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any, Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from simulations.messages.conditions import Conditions
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.node import SimulatedNode

AWAY_NS_MAX: Final = 2 * SECOND_NS


class Reader(EdgeContext):
    """One program that reads a subscription at one node, and at another node after a crash.

    Args:
        first: the first message of its streams.
        got: called with the reader and the number in each message. Returns whether to acknowledge the message.
    """

    def __init__(
        self,
        conditions: Conditions,
        first: actors_pb2.ConsumeBatch,
        got: Callable[[Reader, int], bool],
        rng: random.Random,
    ) -> None:
        super().__init__()
        self.name = first.name
        self.opened_ns: int | None = None
        self._conditions = conditions
        self._first = first
        self._got = got
        self._rng = rng
        self._node: SimulatedNode | None = None
        self._requests: asyncio.Queue[actors_pb2.ConsumeBatch | None] = asyncio.Queue()
        self._has_left = False

    def start(self) -> None:
        """Connects to a node that is running."""
        if self._has_left:
            return
        if not (ready := self._conditions.ready()):
            self._reconnect()
            return
        self._node = node = self._rng.choice(ready)
        self._requests = asyncio.Queue()
        node.loop.call_soon(lambda: node.loop.create_task(self._serve(node)))

    def leave(self) -> None:
        """Closes the stream permanently."""
        self._has_left = True
        if self._node is not None:
            self._node.loop.call_soon(self._requests.put_nowait, None)

    def lost(self, node: SimulatedNode) -> None:
        """Reconnects if this was the reader's node."""
        if self._node is node:
            self._reconnect()

    async def send_initial_metadata(self, initial_metadata: Any) -> None:
        """Records that the subscription has begun."""
        self.opened_ns = self._conditions.scheduler.now_ns

    async def write(self, message: Any) -> None:
        """Receives a batch of messages, and acknowledges those that `got` accepts."""
        for each in (message, *message.more):
            if self._got(self, payloads.decode(each.value.type_url, each.value.value)):
                self._requests.put_nowait(actors_pb2.ConsumeBatch(taken=[actors_pb2.Taken(id=each.id)]))

    async def _serve(self, node: SimulatedNode) -> None:
        with suppress(Aborted):
            await node.calls.edge.actors.Consume(self._batches(), self)
        self._reconnect()

    async def _batches(self) -> AsyncIterator[actors_pb2.ConsumeBatch]:
        yield self._first
        while (batch := await self._requests.get()) is not None:
            yield batch

    def _reconnect(self) -> None:
        self._node = self.opened_ns = None
        self._conditions.scheduler.after(self._rng.randint(1, AWAY_NS_MAX), self.start)
