"""Streaming actions: handlers that `yield` their answers. Each step of the generator is a separate turn.

A step runs from one `yield` to the next. It sees the actor's current state, and its changes are on disk before its
answer is sent. Between two steps the actor serves other calls. If the reader goes away, the generator is closed at its
`yield` or at the `await` where it is suspended.

Streams of a stateless actor run concurrently, and one turn includes several steps if they need no waiting.
Steps of a stateful actor share its queue with all its other turns, so a step that waits for a minute blocks the actor
for a minute.

A handler that reads a stream of requests (`requests`) also runs in steps, each up to its next answer or request.
"""

import asyncio
import contextlib
import copy
import functools
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any, Final

from crdtmesh.common.call_metadata import STREAM_LOST, STREAM_METADATA
from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.context.responses import put
from crdtmesh.sdk.host.copies.hosted_actor import Route
from crdtmesh.sdk.host.handler_task import HandlerTask
from crdtmesh.sdk.host.requests import WANTED, Requests, outputs_of
from crdtmesh.sdk.host.threads import CallThreads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

STREAMS_MAX: Final = 1_024
"""Limit on streams without a running step. The least recently used is closed, because its reader may have died."""

_CLOSE_TIMEOUT_S: Final = 5.0

_END: Final = sentinel("_END")

Step = Callable[..., Any]


class _YieldingCall:
    """One open streaming call. A step runs its handler from one `yield` to the next.

    Attributes:
        route: the action, and the actor record in whose queue the steps wait.
        handler: yields the handler's answers; None before the first step.
        context: the context object that the handler holds.
        is_running: whether a turn is running.
        requests: the requests of the call, if the handler reads a stream of them.
    """

    __slots__ = ("context", "handler", "is_running", "requests", "route")

    def __init__(self, route: Route) -> None:
        self.route = route
        self.handler: HandlerTask | AsyncGenerator[Any] | None = None
        self.context: Context[Any] | None = None
        self.is_running = False
        self.requests = Requests() if route.action.reads_requests else None


class YieldingCalls:
    """The open streams of one host."""

    def __init__(self, threads: CallThreads | None = None) -> None:
        self._threads = threads or CallThreads()
        # In order of last use, oldest first.
        self._open: dict[str, _YieldingCall] = {}
        self._closing: set[asyncio.Task[None]] = set()

    def route(self, route: Route, extra: pb.TurnExtra) -> Route:
        """Returns the action and actor record for one turn of a streaming call, and registers the stream if it is new.

        A stateful actor's streams share its queue of turns. A stateless actor's stream gets its own queue, so that
        streams run concurrently.
        """
        command, _, name = extra.metadata.get(STREAM_METADATA, "").partition(":")
        stream = self._open.get(name)
        if stream is None and command == "open":
            own = route if route.record.spec.state is not None else route.with_own_queue()
            stream = self._open[name] = _YieldingCall(own)
            self._make_room()
        # For a stateful actor, use the current route. The one saved in the stream is stale if the actor was passivated
        # since.
        return route if stream is None or route.record.spec.state is not None else stream.route

    def step(
        self, route: Route, type_url: str, payload: bytes, extra: pb.TurnExtra | None
    ) -> tuple[Step, tuple[Any, ...]]:
        """Returns the function that a streaming turn calls instead of the handler, and its arguments.

        Raises:
            BindingError: the action streams but the call does not, or the stream no longer exists.
            PayloadError: the payload can't be read; the stream is closed.
        """
        command, _, name = ("" if extra is None else extra.metadata.get(STREAM_METADATA, "")).partition(":")
        stream = self._open.pop(name, None)
        if command == "close":
            return functools.partial(self._end, stream), ()
        if stream is None:
            if command:
                raise BindingError(f"{route.action.name}: {STREAM_LOST}")
            return _whole(route, type_url, payload)
        try:
            has_request = command == "send" or (command == "open" and bool(type_url or stream.requests is None))
            arguments = route.bind(type_url, payload) if has_request else ()
        except ValueError:
            self._close_soon(stream)
            raise
        self._open[name] = stream
        if stream.requests is not None:
            arguments = _take(stream.requests, command, arguments)
        return functools.partial(self._next, name, stream), arguments

    async def close(self) -> None:
        """Closes all streams, and waits up to 5 s for their cleanup, which must not keep the host from reconnecting."""
        streams, self._open = self._open, {}
        for stream in streams.values():
            self._close_soon(stream)
        if self._closing:
            await asyncio.wait(self._closing, timeout=_CLOSE_TIMEOUT_S)

    async def _next(
        self, name: str, stream: _YieldingCall, user: object, context: Context[Any], *arguments: Any
    ) -> Any:
        """Runs a streaming handler up to its next response.

        Returns the `StreamItem` for the caller, or the bare value if it is piped to another actor.
        """
        action = stream.route.action
        if stream.handler is None or stream.context is None:
            stream.context = copy.copy(context)
            stream.handler = _start(
                stream, action.call(user, stream.context, *arguments), stream.context, self._threads
            )
        own = stream.context
        own.state, own.tags, own.metadata = context.state, context.tags, context.metadata
        own.calls, own.journal = context.calls, context.journal
        stream.is_running = True
        item = pb.StreamItem(reads_requests=stream.requests is not None)
        try:
            result = await _fill(item, stream.handler, own, is_stream=action.is_stream)
        except BaseException:
            self._open.pop(name, None)
            self._close_soon(stream)
            raise
        finally:
            stream.is_running = False
            # The handler holds one context for all its steps, so move the results to this turn's context.
            context.state, context.tags, context.asks = own.state, own.tags, own.asks
            context.response, own.asks = own.response, None
        if item.is_end:
            self._open.pop(name, None)
            await stream.handler.aclose()
        if own.response is not None and own.response.is_contract_call:
            own.response.write(item, is_last=item.is_end or item.HasField("status"))
        return result

    async def _end(self, stream: _YieldingCall | None, *_: Any) -> None:
        if stream is not None and stream.handler is not None and not stream.is_running:
            with contextlib.suppress(Exception):  # errors in the handler's cleanup have no receiver
                await stream.handler.aclose()

    def _make_room(self) -> None:
        if len(self._open) <= STREAMS_MAX:
            return
        resting = [name for name, stream in self._open.items() if not stream.is_running]
        if len(resting) > STREAMS_MAX:
            self._close_soon(self._open.pop(resting[0]))

    def _close_soon(self, stream: _YieldingCall) -> None:
        task = asyncio.get_running_loop().create_task(self._end(stream))
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def _whole(route: Route, type_url: str, payload: bytes) -> tuple[Callable[..., Any], tuple[Any, ...]]:
    """Prepares a non-streaming call of a handler that reads requests. Its argument is the only request.

    Raises:
        BindingError: the action streams its answers, or the argument doesn't fit.
        PayloadError: the payload can't be read.
    """
    if route.action.is_stream:
        raise BindingError(f"{route.action.name} answers with a stream; call it through a contract's streaming method")
    requests = Requests()
    _take(requests, "done", route.bind(type_url, payload))
    return route.action.call, (requests,)


def _take(requests: Requests, command: str, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
    """Adds a turn's requests to the call's `Requests`. Returns the handler's arguments when the stream opens."""
    for request in arguments:
        requests.put(request)
    if command == "done":
        requests.end()
    return (requests,) if command == "open" else ()


def _start(
    stream: _YieldingCall, made: Any, own: Context[Any], threads: CallThreads
) -> HandlerTask | AsyncGenerator[Any]:
    if stream.requests is not None:
        return outputs_of(made, stream.requests)
    if stream.route.record.spec.concurrency and isinstance(made, Generator):
        # Without batching, the thread runs only during a turn. It could otherwise add to effects that are being sent.
        return HandlerTask(threads.steps(made, own), own, may_batch=False)
    return HandlerTask(made, own, may_batch=stream.route.record.spec.state is None)


async def _fill(
    item: pb.StreamItem, handler: HandlerTask | AsyncGenerator[Any], own: Context[Any], *, is_stream: bool
) -> Any:
    """Runs the handler up to its next response, puts that into `item`, and returns `item`.

    If the handler does not stream its result and pipes it to another actor, the bare result is returned instead.

    Raises:
        BindingError: the handler tried to pipe or forward a stream.
    """
    if isinstance(handler, HandlerTask):
        await handler.fill(item)
    elif (value := await anext(handler, _END)) is _END:
        item.is_end = True
    elif value is WANTED:
        item.wants_request = True
    else:
        put(item, value, own.response)
        item.is_end = not is_stream
        if item.is_end and own.asks is not None and own.asks.workflow.HasField("pipe"):
            return value
    if own.asks is not None and own.asks.is_delegated:
        raise BindingError(f"{own.action}: a stream can't pipe or forward; call the other actor directly")
    return item
