"""Actor hosts: the SDK's host session and handlers in a separate process, connected to the node by a memory stream.

Both ends are production code (the SDK's `HostSession` and the edge's `HostStream`), and messages pass as bytes. Only
gRPC is left out, because its core can't run in virtual time. The handler applies the caller's operations to the state.
It sometimes waits first, or fails after changing the state.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from functools import partial
from itertools import groupby
from typing import Any, Final

import grpc
import grpc.aio

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.edge.unary_calls import PendingCalls, Reply
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra, CallFailure, TurnColumns
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import error_for
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.host_session import HostSession
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.live.mixed_maps import MixedMap
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1.shortcuts_pb2 import OpenShortcutResponse
from simulations.runs.plan import WorkloadPlan

APPLY: Final = "apply"
"""The action that applies the operations in its payload to the state."""

CALL_LABEL: Final = "call"
"""The metadata key that tells the recorder which call a turn belongs to."""

# Maximum latency of a message over a Unix socket.
STREAM_NS_MAX: Final = MILLISECOND_NS // 2


class HandlerFailed(Exception):
    """The handler's injected failure."""


class Handler:
    """The handler of the actors that the clients of replicated state call, in place of user code."""

    def __init__(self, plan: WorkloadPlan, rng: random.Random) -> None:
        self._plan = plan
        self._rng = rng

    @action(name=APPLY)
    async def apply(self, ctx: Context[Any], data: bytes) -> None:
        """Applies the requested operations, sometimes after a delay and sometimes failing afterwards."""
        plan, rng = self._plan, self._rng
        if rng.random() < plan.turns_waiting:
            await asyncio.sleep(rng.randint(0, plan.handler_ns_max) / SECOND_NS)
        fails = rng.random() < plan.turns_failing
        for operation in values.mutations_from_bytes(data):
            perform(ctx.state, operation)
        if fails:
            raise HandlerFailed("drawn")


def perform(state: LiveState, operation: Operation) -> None:
    """Applies an operation to a live object. Removing a missing item is a no-op."""
    name, arguments = operation.name, operation.arguments
    while isinstance(state, MixedMap) and name == "update":
        state = state[str(arguments[0]), live_type(str(arguments[1]))]
        name, arguments = str(arguments[2]), arguments[3:]
    try:
        getattr(state, name)(*arguments)
    except KeyError:
        return


def system_of(name: str, actors: Mapping[str, str]) -> System:
    """Returns a system with these actors. `actors` maps each name to its data type."""
    system = System(name)
    for type_name, names in groupby(actors, actors.__getitem__):
        system.actor(*names, state=type_name)(Handler)
    return system


class Pipe:
    """One direction of a stream: messages as bytes, in order, into the loop of the reader."""

    def __init__(self, scheduler: Scheduler, rng: random.Random, reader: VirtualLoop) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._reader = reader
        self._arrival_ns = 0
        self._messages: asyncio.Queue[bytes | None] = asyncio.Queue()

    def put(self, data: bytes | None) -> None:
        """Sends a message, or ends the stream if `data` is None."""
        due_ns = self._scheduler.now_ns + self._rng.randint(0, STREAM_NS_MAX)
        self._arrival_ns = max(due_ns, self._arrival_ns)
        self._scheduler.at(self._arrival_ns, partial(self._reader.call_soon, self._messages.put_nowait, data))

    async def get(self) -> bytes | None:
        """The next message; None at the end."""
        return await self._messages.get()


class _NodeEnd:
    """The node's end of the stream: an iterator of requests and a context to write to."""

    def __init__(self, requests: Pipe, responses: Pipe) -> None:
        self._requests = requests
        self._responses = responses

    async def write(self, message: Any) -> None:
        self._responses.put(message.SerializeToString())

    async def send_initial_metadata(self, initial_metadata: Any) -> None:
        """Ignores the metadata."""

    async def abort(self, code: Any, details: str = "", trailing_metadata: Any = ()) -> None:
        del trailing_metadata
        raise AssertionError(f"the node aborted a host's stream: {code}: {details}")

    def set_trailing_metadata(self, trailing_metadata: Any) -> None:
        """Ignores the metadata."""

    def time_remaining(self) -> float | None:
        return None

    async def messages(self) -> AsyncIterator[pb.HostBatch]:
        while (data := await self._requests.get()) is not None:
            yield pb.HostBatch.FromString(data)


class _HostEnd:
    """The SDK's side of the stream, which also replaces its gRPC channel."""

    def __init__(self, requests: Pipe, responses: Pipe) -> None:
        self._requests = requests
        self._responses = responses

    def stream_stream(self, *_: Any, **__: Any) -> Callable[[], _HostEnd]:
        return lambda: self

    def unary_unary(self, *_: Any, **__: Any) -> Callable[..., Awaitable[OpenShortcutResponse]]:
        """Serves `OpenShortcut`, a host's only unary call. A simulated node offers no shortcut."""

        async def offer(request: Any) -> OpenShortcutResponse:
            del request
            return OpenShortcutResponse()

        return offer

    async def write(self, message: Any) -> None:
        for failure in message.failures:
            # A job stores its traceback. The frames have the checkout's path and line numbers, and their format depends
            # on the Python version, so only the last line may become part of the run.
            failure.traceback = failure.traceback.rstrip().rpartition("\n")[2]
        self._requests.put(message.SerializeToString())

    async def read(self) -> Any:
        data = await self._responses.get()
        return grpc.aio.EOF if data is None else pb.TurnBatch.FromString(data)

    async def done_writing(self) -> None:
        self._requests.put(None)

    def cancel(self) -> None:
        self._requests.put(None)


class RecordedHostStream(HostStream):
    """The node's side of a host stream, which records the call that each turn belongs to."""

    turned: Callable[[int, int], None]

    def deliver_turns(self, columns: TurnColumns) -> None:
        """Records which call each turn belongs to, and queues the turns."""
        for turn, extra in columns.extras:
            if CALL_LABEL in extra.metadata:  # the node's own calls have none
                self.turned(turn, int(extra.metadata[CALL_LABEL]))
        super().deliver_turns(columns)


class _NestedCalls(HostCalls):
    """Carries the calls that handlers make through `ctx.actor` to the host's node, and their replies back."""

    def __init__(self, loop: VirtualLoop, node_loop: VirtualLoop, engine: Any) -> None:
        super().__init__("127.0.0.1:1")
        self._loop = loop
        self._node_loop = node_loop
        self._engine = engine
        self._calls: PendingCalls | None = None

    @property
    def stream(self) -> Any:
        return self

    async def call(
        self,
        target: ActorRef,
        action: str,
        *,
        deadline: float,
        metadata: dict[str, str],
        caller: ActorRef,
        **argument: Any,
    ) -> tuple[str, bytes]:
        """Stands in for `NodeStream.call`."""
        timeout_ms = max(1, int((deadline - self._loop.time()) * 1_000))
        extra = CallExtra(metadata, ActorAddress(*caller))
        replies: asyncio.Queue[Reply | CallFailure] = asyncio.Queue()

        async def invoke() -> None:
            self._calls = self._calls or PendingCalls(self._engine)
            reply = await self._calls.invoke(
                ActorAddress(*target), action, timeout_ms=timeout_ms, extra=extra, **argument
            )
            self._loop.call_soon(replies.put_nowait, reply)

        self._node_loop.call_soon(lambda: self._node_loop.create_task(invoke()))
        reply = await replies.get()
        if isinstance(reply, CallFailure):
            outcome: Any = reply.outcome.name.lower()
            raise error_for(reply.code.name.lower(), reply.message, outcome, reply.refusal)
        return reply


class HostProcess:
    """One actor host process.

    Args:
        loop: the host's event loop.
        node_loop: the node's event loop.
        engine: the node's engine.
        turned: called with the turn and its call number when a turn is sent to the host.
    """

    def __init__(
        self,
        loop: VirtualLoop,
        *,
        node_loop: VirtualLoop,
        engine: Any,
        scheduler: Scheduler,
        rng: random.Random,
        plan: WorkloadPlan,
        system: System,
        turned: Callable[[int, int], None],
    ) -> None:
        self.loop = loop
        self._node_loop = node_loop
        self._engine = engine
        self._system = system
        self._turned = turned
        handler = Handler(plan, rng)
        self._users: dict[str, object] = {
            name: handler if spec.actor_class is Handler else spec.actor_class() for name, spec in system.actors.items()
        }
        self._requests = Pipe(scheduler, rng, node_loop)
        self._responses = Pipe(scheduler, rng, loop)

    def start(self) -> None:
        """Connects the host to the node. The session lasts until either process ends."""
        self._node_loop.call_soon(self._accept)
        self.loop.call_soon(self._connect)

    def crash(self) -> None:
        """Kills the host's process and closes its stream, as the operating system would."""
        self.loop.kill()
        self._requests.put(None)

    def _accept(self) -> None:
        end = _NodeEnd(self._requests, self._responses)
        stream = RecordedHostStream(self._engine, end)
        stream.turned = self._turned
        self._node_loop.create_task(stream.run(end.messages()))

    def _connect(self) -> None:
        end = _HostEnd(self._requests, self._responses)
        calls = _NestedCalls(self.loop, self._node_loop, self._engine)
        self.loop.create_task(HostSession(end, self._system, self._users, calls=calls).run())
