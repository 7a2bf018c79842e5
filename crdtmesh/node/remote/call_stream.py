"""One stream of calls to a node of another mesh: paces the calls, reads the replies, and watches that node."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import grpc.aio

from crdtmesh.engine.engine import Engine
from crdtmesh.node.background import end_task, start_task
from crdtmesh.node.remote.batches import Origin, StreamCodec
from crdtmesh.node.remote.line_window import LineWindow, Segment
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.sdk.transport.cancellation import preserved_cancellation
from crdtmesh.sdk.transport.connection import RECEIVED_BYTES_MAX
from crdtmesh.sdk.transport.shortcut import each
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc
from crdtmesh.wire.slow_lines import ACCEPTS_PARTS, PartJoiner

# How long the replies of a stream are awaited before it is replaced. New calls wait meanwhile.
LEAVE_TIMEOUT_S: Final = 5.0
# How often the credential files are compared, and the node is probed.
CHECK_PERIOD_S: Final = 5.0
# A probe waits behind the window and the line's own buffer, and may need a retransmission.
PROBE_TIMEOUT_S: Final = 15.0

# After these errors, another node of the same mesh may serve the calls.
_NODE_FAILURES: Final = frozenset({ErrorCode.DRAINING, ErrorCode.STORAGE_FAILED})
# These errors may be the node's too, if it cannot reach the rest of its mesh.
_UNSERVED: Final = frozenset({ErrorCode.NO_HOST, ErrorCode.UNKNOWN_ACTOR, ErrorCode.TIMEOUT})


class RemoteNode(NamedTuple):
    """A connected node of another mesh.

    Attributes:
        problem: why another node would serve calls better, as it said when it was connected; empty for no reason.
    """

    channel: Any
    problem: str
    round_trip_s: float


async def probe(channel: Any, timeout_s: float | None) -> str:
    """Returns a node's `ProbeResponse.problem`.

    Raises:
        grpc.aio.AioRpcError: the node has refused the request, or has not responded in time.
    """
    method = channel.unary_unary("/crdtmesh.v1.Actors/Probe", response_deserializer=actors_pb2.ProbeResponse.FromString)
    with preserved_cancellation():
        response: actors_pb2.ProbeResponse = await method(b"", timeout=timeout_s)
    return response.problem


class RemoteCallStream:
    """One `Actors.InvokeStream`.

    Args:
        has_work: set when the runtime has queued calls.
    """

    def __init__(self, system: str, node: RemoteNode, origin: Origin, engine: Engine, has_work: asyncio.Event) -> None:
        self._system = system
        self._node = node
        self._codec = StreamCodec(origin)
        self._call = actors_pb2_grpc.ActorsStub(node.channel).InvokeStream(
            metadata=(*self._codec.headers, ACCEPTS_PARTS)
        )
        self._parts = PartJoiner[actors_pb2.ReplyBatch](RECEIVED_BYTES_MAX)
        self._probe_timeout: asyncio.Timeout | None = None
        self._window = LineWindow(node.round_trip_s)
        self._acknowledging: set[asyncio.Task[None]] = set()
        self._engine = engine
        self._calls = engine.runtime.remote_calls
        self._has_work = has_work
        self._is_leaving = False
        self._reason = "the node ended the stream"
        # What has happened to the calls since the last probe.
        self._has_served = False
        self._has_failed_to_serve = False

    async def run(self, *, is_outdated: Callable[[], bool], has_better: Callable[[], Awaitable[bool]]) -> str:
        """Sends calls and receives replies until the stream ends. Returns why.

        Args:
            is_outdated: returns whether the stream's credentials were replaced.
            has_better: returns whether another node of the mesh can do the work.
        """
        tasks = [
            start_task(self._read(), name="remote replies"),
            start_task(self._write(), name="remote calls"),
            start_task(self._watch(has_better), name="remote probes"),
        ]
        try:
            while not any(task.done() for task in tasks):
                await asyncio.wait(tasks, timeout=CHECK_PERIOD_S, return_when=asyncio.FIRST_COMPLETED)
                if is_outdated():
                    self._leave("the credentials were replaced")
        finally:
            self._call.cancel()
            for task in tasks:
                await end_task(task)
            for task in list(self._acknowledging):
                await end_task(task)
        return self._reason

    def _leave(self, reason: str) -> None:
        self._is_leaving = True
        self._reason = reason
        self._has_work.set()

    async def _watch(self, has_better: Callable[[], Awaitable[bool]]) -> None:
        """Leaves a node that cannot work, and returns if it hangs. Pings miss that: gRPC's own threads answer them."""
        while True:
            await asyncio.sleep(CHECK_PERIOD_S)
            try:
                problem = await self._probe()
            except TimeoutError:
                self._reason = "the node stopped answering"
                return
            except grpc.aio.AioRpcError as error:
                self._reason = error.details() or str(error.code())
                return
            # Every node fails like that if an actor has no host, so this must not interrupt calls in flight.
            if self._has_failed_to_serve and not (self._has_served or self._calls.awaits_replies(self._system)):
                problem = problem or "it reaches no host"
            self._has_served = self._has_failed_to_serve = False
            if problem and not self._is_leaving and await has_better():
                self._leave(f"the node was left because {problem}")

    async def _probe(self) -> str:
        """Probes the node. Each message of the stream restarts the timeout, because the response waits behind them."""
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S) as self._probe_timeout:
                return await probe(self._node.channel, None)
        finally:
            self._probe_timeout = None

    async def _read(self) -> None:
        try:
            await each(self._call, self._receive)
        except grpc.aio.AioRpcError as error:
            self._reason = error.details() or str(error.code())
        except MalformedBatch as error:
            self._reason = f"the node violated the stream protocol: {error}"

    def _receive(self, message: actors_pb2.ReplyBatch) -> None:
        if self._probe_timeout is not None and not self._probe_timeout.expired():
            self._probe_timeout.reschedule(asyncio.get_running_loop().time() + PROBE_TIMEOUT_S)
        batch = self._parts.add(message)
        if batch is None:
            return
        replies, failures = self._codec.decode(batch)
        self._engine.woken().remote_calls.answered(self._system, replies, failures)
        self._has_served |= bool(replies)
        self._has_failed_to_serve |= any(
            failure.code in _UNSERVED and failure.outcome is Outcome.NOT_APPLIED for failure in failures
        )
        if any(failure.code in _NODE_FAILURES for failure in failures):
            self._leave("the node is shutting down, or cannot write")
        elif self._is_leaving or self._calls.has_work(self._system):
            self._has_work.set()

    async def _write(self) -> None:
        with contextlib.suppress(grpc.RpcError, asyncio.InvalidStateError):  # `_read` reports the cause
            while not self._is_leaving:
                if self._calls.has_work(self._system) and not self._window.is_full:
                    await self._write_batch()
                else:
                    await self._woken()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEAVE_TIMEOUT_S):
                while self._calls.awaits_replies(self._system):
                    await self._woken()

    async def _write_batch(self) -> None:
        """Sends the next calls. A batch that exceeds the window is sent in parts."""
        batch = self._calls.take(self._system, now_ns=time.monotonic_ns(), size_bytes=self._window.segment_bytes)
        message = self._codec.encode(batch)
        if message.ByteSize() <= self._window.size_bytes:
            await self._send(message)
            return
        data = message.SerializeToString()
        end = 0
        while end < len(data):
            while self._window.is_full:
                await self._woken()
            start, end = end, end + self._window.segment_bytes
            await self._send(actors_pb2.CallBatch(part=data[start:end], has_more_parts=end < len(data)))

    async def _send(self, message: actors_pb2.CallBatch) -> None:
        started_s = time.monotonic()
        await self._call.write(message)
        if (segment := self._window.wrote(message.ByteSize(), started_s=started_s)) is not None:
            task = start_task(self._acknowledge(segment), name="remote window")
            self._acknowledging.add(task)
            task.add_done_callback(self._acknowledging.discard)

    async def _acknowledge(self, segment: Segment) -> None:
        with contextlib.suppress(grpc.aio.AioRpcError):  # `_watch` ends a stream whose node does not respond
            await probe(self._node.channel, None)
        self._window.acknowledged(segment, now_s=time.monotonic())
        self._has_work.set()

    async def _woken(self) -> None:
        self._has_work.clear()
        await self._has_work.wait()
