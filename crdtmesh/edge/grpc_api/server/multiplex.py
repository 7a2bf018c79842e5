"""`Multiplex.Unary`: carries unary calls over one stream, and dispatches each to the method that it names.

The method sees an ordinary call, and its guard checks the caller's rights. Columnar calls to `State` that need no task
may bypass both the method and its guard; `state.fast_path` then checks the rights. Calls that cannot be served where
they are read wait in `request_queue`.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterator, Sequence
from functools import partial
from typing import Any, Final, NoReturn

import grpc
import grpc.aio

from crdtmesh.common.call_metadata import excess_of
from crdtmesh.edge.grpc_api.calls.context import CallerContext
from crdtmesh.edge.grpc_api.calls.pump import Pump
from crdtmesh.edge.grpc_api.calls.shortcuts import each, passed
from crdtmesh.edge.grpc_api.calls.tasks import companion
from crdtmesh.edge.grpc_api.server.heads import NO_HEAD, Head, Heads
from crdtmesh.edge.grpc_api.server.request_queue import Request, RequestQueue
from crdtmesh.edge.grpc_api.state.fast_path import Answers, StateFastPath, failure_response
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.model.queue_times import QueueStats
from crdtmesh.wire.columns import MalformedBatch, column, cuts, cuts_by_size
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2_grpc

IN_FLIGHT_MAX: Final = 1_024
"""The limit of concurrent calls on one stream. Each has a task of about 5 KiB. Further calls are queued."""

LONG_POLLS_MAX: Final = 100_000
"""The limit of long polls on one stream: one for each job that a mesh can store. Further polls are refused.

Long polls do not count toward `IN_FLIGHT_MAX`, because the client's other calls would then wait for jobs, locks or
absent members.
"""

_LONG_POLL_METHODS: Final = (
    "crdtmesh.v1.Actors/Job",
    "crdtmesh.v1.State/AwaitLock",
    "crdtmesh.v1.State/AwaitSelect",
    "crdtmesh.v1.Cluster/Sync",
)

APART_CALLS_MIN: Final = 32
"""After this many batched calls, if they are at least half of those in flight, reading yields to the event loop.

The disk then writes their changes while the next calls are processed, and their responses are sent separately.
Otherwise all calls of a client would move in lockstep, and client, node and disk would wait for each other.
"""

PIECE_BYTES_MAX: Final = 1024 * 1024
"""A larger response is sent in pieces, because it may exceed the message limit and should not block other calls."""

Find = Callable[[str], Any]
"""Finds the handler of a method by its path; None if there is none."""

OpenStates = Callable[[Callable[[Answers], None]], StateFastPath]
"""Creates the fast path for one stream, given the function that sends its responses."""


class MultiplexServicer(shortcuts_pb2_grpc.MultiplexServicer):
    """Serves streams of unary calls.

    Args:
        find: looks up the guarded methods of the node's own services. Users' contracts are excluded, because they may
            send response headers, which this stream cannot carry.
        open_states: creates the fast path for `State` requests; None disables it.
        stats: records the queue delay and the refusals.
    """

    def __init__(self, find: Find, open_states: OpenStates | None, stats: QueueStats) -> None:
        self._stats = stats
        self._find = find
        self._open_states = open_states

    async def Unary(  # noqa: N802 - the name is the protocol's
        self, request_iterator: AsyncIterator[pb.UnaryCalls], context: CallerContext
    ) -> None:
        """Serves one client until it has closed its side and has all responses, or until it disconnects."""
        await _UnaryStream(self._find, context, self._open_states, self._stats).run(request_iterator)


class _UnaryStream:
    def __init__(self, find: Find, context: CallerContext, open_states: OpenStates | None, stats: QueueStats) -> None:
        self._find = find
        self._context = context
        self._metadata = tuple(context.invocation_metadata() or ())
        self._pump: Pump[Answers] = Pump(context.write, _messages, passed=passed(context))
        self._answers: list[pb.UnaryAnswer] = []
        self._taken = 0  # batched calls since reading last yielded to the event loop
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._long_polls: set[int] = set()
        self._is_done = asyncio.Event()
        # A weak reference, because a stream in a reference cycle would stay until a full collection.
        self._queue = RequestQueue(weakref.proxy(self), stats, reads_slowly=passed(context) is None)
        self._states = None if open_states is None else open_states(self._send)
        self._heads = Heads(None if self._states is None else self._states.begin)

    async def run(self, requests: AsyncIterator[pb.UnaryCalls]) -> None:
        try:
            await self._context.write(pb.UnaryAnswers(takes_columns=True))
            async with companion(self._pump.run()) as writer, companion(self._queue.run()):
                await each(requests, self._take)
                await self._until(lambda: not (self._count or self._long_polls or self._queue))
                self._flush()
                self._pump.end()
                await writer
        except MalformedBatch as error:
            await self._context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        finally:
            for task in self._tasks.values():
                task.cancel()
            if self._states is not None:
                self._states.close()
            self._heads.close()

    @property
    def _count(self) -> int:
        """The number of calls in flight, without long polls."""
        return len(self._tasks) - len(self._long_polls) + (0 if self._states is None else len(self._states))

    def _take(self, message: pb.UnaryCalls) -> Awaitable[None] | None:
        for head in message.heads:
            self._heads.bind(head)
        queue, count = self._queue, len(message.id) + len(message.calls)
        if queue.is_idle and count <= queue.part_size and self._count < IN_FLIGHT_MAX:
            self._serve_at_once(message, count)
        elif count:
            queue.add(self._requests(message))
        for number in message.cancelled:
            queue.remove(number)
            if number in self._tasks:
                self._tasks[number].cancel()
            elif self._states is not None:
                self._states.cancel(number)
        return None if self._pump.has_room and queue.has_room else self._room()

    def _serve_at_once(self, message: pb.UnaryCalls, count: int) -> None:
        if message.id:
            self._take_columns(message)
        for call in message.calls:
            self._check_new(call.id)
            self._begin(call)
        self._taken += count
        is_half = self._taken >= APART_CALLS_MIN and 2 * self._taken >= self._count
        if is_half or self._taken >= self._queue.part_size:
            self._queue.pause(self._taken)
            self._taken = 0

    def _columns(self, message: pb.UnaryCalls) -> Iterator[tuple[int, Head, bytes, int]]:
        count = len(message.id)
        heads = column(self._heads.of(message.head), count, NO_HEAD, "head")
        rests = column(message.rest, count, b"", "rest")
        timeouts_ms = column(message.timeout_ms, count, 0, "timeout_ms")
        return zip(message.id, heads, rests, timeouts_ms, strict=False)

    def _take_columns(self, message: pb.UnaryCalls) -> None:
        for number, head, rest, timeout_ms in self._columns(message):
            self._check_new(number)
            self._begin_column(number, head, rest, timeout_ms)
        if self._states is not None:
            self._states.settle()

    def _begin_column(self, number: int, head: Head, rest: bytes, timeout_ms: int) -> None:
        method, request, take = head
        if take is None or not take(number, rest, timeout_ms):
            self._begin(pb.UnaryCall(id=number, method=method, request=request + rest, timeout_ms=timeout_ms))

    def _requests(self, message: pb.UnaryCalls) -> Iterator[Request]:
        for number, head, rest, timeout_ms in self._columns(message):
            self._check_new(number, self._queue)
            yield Request(number, timeout_ms, len(head.request) + len(rest), (head, rest))
        for call in message.calls:
            self._check_new(call.id, self._queue)
            yield Request(call.id, call.timeout_ms, call.ByteSize(), call)

    def serve(self, requests: list[tuple[Request, int]]) -> None:
        """Starts requests that have waited, each with the milliseconds that it has left."""
        for request, left_ms in requests:
            if isinstance(request.content, tuple):
                head, rest = request.content
                self._begin_column(request.number, head, rest, left_ms)
            else:
                request.content.timeout_ms = left_ms
                self._begin(request.content)
        if self._states is not None:
            self._states.settle()
        self._is_done.set()

    def refuse(self, numbers: list[int], message: str) -> None:
        """Fails requests that cannot end in time."""
        failure = CallFailure(0, ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED, message)
        shared = failure_response(failure).SerializeToString()  # parsing it is far cheaper than building it again
        answers = [pb.UnaryAnswer.FromString(shared) for _ in numbers]
        for answer, number in zip(answers, numbers, strict=True):
            answer.id = number
        self._is_done.set()
        self._pump.put(Answers([], [], answers), len(shared) * len(answers))

    def wait_for_room(self) -> Awaitable[None] | None:
        """Returns None if more calls can be in flight, and otherwise an awaitable that ends when they can."""
        return None if self._count < IN_FLIGHT_MAX else self._until(lambda: self._count < IN_FLIGHT_MAX)

    def is_serving(self, number: int) -> bool:
        """Whether a call has started and not ended."""
        return number in self._tasks or (self._states is not None and number in self._states)

    def _check_new(self, number: int, queued: Container[int] = ()) -> None:
        if self.is_serving(number) or number in queued:
            raise MalformedBatch(f"call {number} is already in flight")

    def _begin(self, call: pb.UnaryCall) -> None:
        if call.method.endswith(_LONG_POLL_METHODS):
            if len(self._long_polls) >= LONG_POLLS_MAX:
                message = f"a client can wait for at most {LONG_POLLS_MAX} jobs and locks at a time"
                failure = CallFailure(call.id, ErrorCode.LIMIT_REACHED, Outcome.NOT_APPLIED, message)
                self._tell(failure_response(failure))
                return
            self._long_polls.add(call.id)
        task = self._tasks[call.id] = asyncio.create_task(self._serve(call))
        task.add_done_callback(partial(self._served, call.id))

    async def _room(self) -> None:
        await self._pump.room()
        await self._queue.room()

    async def _until(self, is_reached: Callable[[], bool]) -> None:
        """Waits for a condition that can only become true when a call ends."""
        while not is_reached():
            self._is_done.clear()
            await self._is_done.wait()

    def _served(self, number: int, task: asyncio.Task[None]) -> None:
        del self._tasks[number]
        self._long_polls.discard(number)
        self._is_done.set()
        if not task.cancelled() and (error := task.exception()) is not None:
            message = "a unary call failed by a fault of the node"
            asyncio.get_running_loop().call_exception_handler({"message": message, "exception": error, "task": task})
            status = grpc.StatusCode.UNKNOWN.value[0]
            self._tell(pb.UnaryAnswer(id=number, status=status, message=f"{type(error).__name__} in the node"))

    async def _serve(self, call: pb.UnaryCall) -> None:
        context = _CallContext(self._context, call, self._metadata)
        handler = self._find(call.method)
        try:
            if handler is None or handler.unary_unary is None:
                await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"{call.method}: no unary method of this node")
            if excess := excess_of(len(call.metadata)):
                await context.abort(grpc.StatusCode.INVALID_ARGUMENT, excess)
            response = handler.response_serializer(await handler.unary_unary(call.request, context))
        except grpc.aio.AbortError:
            self._tell(context.failure)
            return
        for at in range(0, len(response) - PIECE_BYTES_MAX, PIECE_BYTES_MAX):
            piece = pb.UnaryAnswer(id=call.id, response=response[at : at + PIECE_BYTES_MAX], has_more=True)
            self._pump.put(Answers([], [], [piece]), PIECE_BYTES_MAX)
            await self._pump.room()
        rest = response[-(len(response) % PIECE_BYTES_MAX or PIECE_BYTES_MAX) :]
        self._tell(pb.UnaryAnswer(id=call.id, response=rest, trailers=context.trailers))

    def _tell(self, answer: pb.UnaryAnswer) -> None:
        """Sends a response together with the others of this loop iteration, or at once if no other call is open."""
        self._answers.append(answer)
        if self._count + len(self._long_polls) <= 1:
            self._flush()
        elif len(self._answers) == 1:
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        answers, self._answers = self._answers, []
        if answers:
            self._send(Answers([], [], answers))

    def _send(self, answers: Answers) -> None:
        self._is_done.set()
        size = sum(map(len, answers.responses)) + sum([len(answer.response) for answer in answers.others])
        self._pump.put(answers, size)


class _CallContext:
    """The gRPC context of one multiplexed call. Anything that is not specific to the call comes from the stream."""

    def __init__(self, stream: CallerContext, call: pb.UnaryCall, metadata: Sequence[tuple[str, str | bytes]]) -> None:
        self._stream = stream
        self._call = call
        self._metadata = metadata
        self._until_s = asyncio.get_running_loop().time() + call.timeout_ms / 1e3 if call.timeout_ms else None
        self.trailers: dict[str, str] = {}
        self.failure = pb.UnaryAnswer(id=call.id)

    def time_remaining(self) -> float | None:
        """Seconds until the caller's deadline."""
        return None if self._until_s is None else max(0.0, self._until_s - asyncio.get_running_loop().time())

    def invocation_metadata(self) -> Sequence[tuple[str, str | bytes]]:
        """Returns the metadata of the stream, followed by that of the call."""
        return (*self._metadata, *self._call.metadata.items())

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Drops the headers. None of the node's own methods sends any that a caller needs."""

    def set_trailing_metadata(self, trailing_metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Sets the trailers, which are sent with the response."""
        self.trailers = {name: str(value) for name, value in trailing_metadata}

    async def abort(
        self, code: Any, details: str = "", trailing_metadata: Sequence[tuple[str, str | bytes]] = ()
    ) -> NoReturn:
        """Ends the call with a status."""
        if trailing_metadata:
            self.set_trailing_metadata(trailing_metadata)
        self.failure = pb.UnaryAnswer(id=self._call.id, status=code.value[0], message=details, trailers=self.trailers)
        raise grpc.aio.AbortError

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def _messages(items: list[Answers]) -> Iterator[pb.UnaryAnswers]:
    """Packs responses into messages of about `PIECE_BYTES_MAX`. No single response is larger."""
    ids, responses, others = items[0]
    for more in items[1:]:
        ids += more.ids
        responses += more.responses
        others += more.others
    for cut in cuts(responses) if ids else ():
        yield pb.UnaryAnswers(id=ids[cut], response=responses[cut])
    for cut in cuts_by_size([len(answer.response) for answer in others]) if others else ():
        yield pb.UnaryAnswers(answers=others[cut])
