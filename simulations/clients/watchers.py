"""Readers of `State.Watch`: the SDK's watch loop in a separate process, connected to the node's servicer.

A memory stream that holds a few messages models flow control. A reader may be slow, and its connection breaks at random
or when its node dies. It then resumes from the token of its last message, at the same node or another.
"""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final, Protocol

import grpc
import grpc.aio

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.client.watch import WatchEvent, watch_events, watch_request
from crdtmesh.sdk.errors import CallError
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2
from simulations.clients.history import History, WatchRecord
from simulations.clients.watch_model import WatchModel
from simulations.clients.workload import SYSTEM, UP_PREFIX
from simulations.runs.plan import StatePlan
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.hosts import Pipe
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace

# Number of unread messages that gRPC and the kernel buffer.
UNREAD_MAX: Final = 3
NOBODY_S: Final = 0.25
# Probability that a reader reconnects to the same node.
BACK_TO_THE_SAME: Final = 0.7

SELECTIONS: Final = (("", ""), ("", ""), ("", "ORSet"), (UP_PREFIX, ""))
"""Prefix and type."""


class Mesh(Protocol):
    """The mesh, as a reader sees it."""

    nodes: dict[str, SimulatedNode]

    def failed(self, what: str) -> None:
        """Fails the run because of an uncaught exception."""
        ...


class Broken(Exception):
    """The connection is gone."""


class Connection(EdgeContext):
    """A watch's connection. It acts as the gRPC context for the node, and as the response stream for the reader."""

    def __init__(self, node: SimulatedNode, reader: Reader, *, scheduler: Scheduler, rng: random.Random) -> None:
        super().__init__()
        self.node = node
        self._reader = reader
        self._pipe = Pipe(scheduler, rng, reader.loop)
        self._unread = 0
        self._room = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._aborted: Aborted | None = None

    # --- the node's side

    def open(self, request: state_pb2.WatchStateRequest) -> None:
        """Starts serving the watch request at the node."""
        self._task = self.node.loop.create_task(self._serve(request))

    async def write(self, message: Any) -> None:
        """Sends a message, and waits until there is room for the next one."""
        self._unread += 1
        self._pipe.put(message.SerializeToString())
        while self._unread >= UNREAD_MAX:
            self._room.clear()
            await self._room.wait()

    def lost(self) -> None:
        """Breaks the connection, because the node's process has ended."""
        self._pipe.put(None)

    async def _serve(self, request: state_pb2.WatchStateRequest) -> None:
        try:
            await self.node.calls.edge.servicer.Watch(request, self)
        except Aborted as error:
            self._aborted = error
            self._pipe.put(None)

    def _was_read(self) -> None:
        self._unread -= 1
        self._room.set()

    # --- the reader's side

    def __aiter__(self) -> AsyncIterator[state_pb2.WatchStateResponse]:
        return self._messages()

    async def _messages(self) -> AsyncIterator[state_pb2.WatchStateResponse]:
        while (data := await self._pipe.get()) is not None:
            self.node.loop.call_soon(self._was_read)
            if self._reader.is_unlucky():
                raise Broken
            yield state_pb2.WatchStateResponse.FromString(data)
        if self._aborted is None:
            raise Broken
        trailers = grpc.aio.Metadata(*self._aborted.trailers)
        raise grpc.aio.AioRpcError(self._aborted.status, grpc.aio.Metadata(), trailers, self._aborted.details)

    def cancel(self) -> None:
        """Cancels the watch."""
        self.node.loop.call_soon(self._cancel)

    def _cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()


class Reader:
    """A client that watches state for the whole run.

    Attributes:
        loop: the event loop of the reader's process.
    """

    def __init__(
        self,
        number: int,
        plan: StatePlan,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        mesh: Mesh,
        history: History,
        trace: Trace,
    ) -> None:
        self._number = number
        self._plan = plan
        self._rng = rng
        self._scheduler = scheduler
        self._mesh = mesh
        self._history = history
        self._trace = trace
        self._prefix, self._type_name = rng.choice(SELECTIONS)
        self._are_faults_stopped = False
        self._faults_stopped = asyncio.Event()
        self._connection: Connection | None = None
        self._node = ""
        self._model = WatchModel()
        self.loop = VirtualLoop(  # type: ignore[abstract]  # it has what production uses
            f"reader {number}", scheduler=scheduler, clock=MachineClock(scheduler), rng=rng, failed=mesh.failed
        )

    def start(self) -> None:
        """Begins to watch."""
        self.loop.call_soon(lambda: self.loop.create_task(self._watch()))

    def stop_faults(self) -> None:
        """Ends the reader's faults: it reconnects if necessary, reads promptly and keeps its connection."""
        self._are_faults_stopped = True
        self.loop.call_soon(self._faults_stopped.set)

    def lost(self, node: SimulatedNode) -> None:
        """Breaks the connection if it leads to this node, whose process has ended."""
        if self._connection is not None and self._connection.node is node:
            self._connection.lost()

    def close(self) -> None:
        """Ends the reader's process."""
        self.loop.kill()

    def is_unlucky(self) -> bool:
        """Randomly decides whether the connection breaks now."""
        return not self._are_faults_stopped and self._rng.random() < self._plan.away

    def pending_problems(self) -> list[str]:
        """Returns the reasons why the reader's view does not match its node yet."""
        node = self._mesh.nodes.get(self._node)
        if node is None or not node.is_ready or not self._model.is_complete:
            return [f"reader {self._number} has no complete snapshot"]
        values = {view.key: view.value() for view in node.replica.entries(SYSTEM, self._prefix)}
        differences = self._model.differences(self.selected(values), is_typed=bool(self._type_name))
        return [f"reader {self._number} of {self._node} {text}" for text in differences]

    def selected(self, values: Mapping[EntryKey, PlainValue]) -> Mapping[EntryKey, PlainValue]:
        """Returns the entries of the watched type."""
        return {key: value for key, value in values.items() if self._type_name in ("", key.type_name)}

    # --- inside

    async def _watch(self) -> None:
        """Watches continuously, starting a new watch whenever a node ends the current watch."""
        while True:
            record = WatchRecord(self._number, self._prefix, self._type_name)
            self._history.watches.append(record)
            self._model = WatchModel()
            try:
                await self._follow(record)
            except CallError as error:
                record.is_over = True
                self._trace.note("watch_ended", self._node, self._number, str(error))
                await asyncio.sleep(NOBODY_S)

    async def _follow(self, record: WatchRecord) -> None:
        plan, rng = self._plan, self._rng
        request = watch_request(
            SYSTEM, None, prefix=self._prefix, type_name=self._type_name, interval_ms=plan.interval_ms, token=""
        )
        while True:
            try:
                async for event in watch_events(self._dial, request):
                    self._take(record, event)
                    if plan.slow_ns_max and not self._are_faults_stopped:
                        await asyncio.sleep(rng.randint(0, plan.slow_ns_max) / SECOND_NS)
            except Broken:
                await asyncio.sleep(NOBODY_S)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._faults_stopped.wait(), rng.randint(0, plan.away_ns_max) / SECOND_NS)

    def _take(self, record: WatchRecord, event: WatchEvent) -> None:
        record.steps.append((self._node, event))
        self._model.take(event)
        self._trace.note("watched", self._node, self._number, event.kind, event.key, event.token)

    async def _dial(self, request: state_pb2.WatchStateRequest, _: CallError | None) -> Connection:
        ready = [name for name, node in self._mesh.nodes.items() if node.is_ready]
        if not ready:
            raise Broken
        is_back = self._node in ready and self._rng.random() < BACK_TO_THE_SAME
        self._node = self._node if is_back else self._rng.choice(ready)
        node = self._mesh.nodes[self._node]
        self._connection = Connection(node, self, scheduler=self._scheduler, rng=self._rng)
        sent = state_pb2.WatchStateRequest.FromString(request.SerializeToString())
        node.loop.call_soon(self._connection.open, sent)
        return self._connection
