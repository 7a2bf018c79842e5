"""Streams of answers: the generators of actions that `yield`. Each step of one is a turn of its own.

A step runs from one `yield` to the next. It begins with the actor's state of that moment, its changes are on disk
before its answer leaves, and between two steps the actor serves other calls. A generator whose reader went away is
closed, at its `yield` or at the `await` where it waits.

Streams of an actor without state wait side by side, and a turn of theirs has as many steps as are done at once: up to
`ANSWERS_MAX`. Those of an actor with one are in its queue, as all its turns are: a step that waits for a minute holds
the actor for a minute.

A handler that reads the requests of its call (`requests`) has steps too: to its next answer, or to its next request.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import time
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any, Final, cast

from crdtmesh.common.call_metadata import STREAM_METADATA
from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.actors.context import Context
from crdtmesh.sdk.actors.responses import put
from crdtmesh.sdk.actors.status_error import StatusError
from crdtmesh.sdk.host.actor_records import ActorRecord, Route, Waiting, resume
from crdtmesh.sdk.host.requests import WANTED, Requests, said_by
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

STREAMS_MAX: Final = 1_024
"""Open streams of one host. Beyond them the one that rested longest is closed: its reader may be gone with its node."""

ANSWERS_MAX: Final = 32
"""Of one turn. A call costs a node and its host some 200 µs, and an answer that comes along with others 10."""
ANSWERS_SIZE_BYTES_MAX: Final = 64 * 1024
# The first answer waits for those behind it, and so do the host's other actors.
ANSWERS_S_MAX: Final = 0.001

Step = Callable[..., Any]


class _Stream:
    """One open stream.

    Attributes:
        route: where its steps wait.
        generator: of the handler.
        context: which the handler holds.
        is_running: whether a step of it runs.
        begun: a step that began behind an answer, and waits.
        failure: of a step behind an answer; the next turn tells it.
        held: an answer too large to come along with others; None for none.
        requests: of the call, if the handler reads them.
    """

    __slots__ = ("begun", "context", "failure", "generator", "held", "is_running", "requests", "route")

    def __init__(self, route: Route) -> None:
        self.route = route
        self.generator: AsyncGenerator[Any, None] | None = None
        self.context: Context[Any] | None = None
        self.is_running = False
        self.begun: Waiting | None = None
        self.failure: BaseException | None = None
        self.held: Any = None
        self.requests = Requests() if route.action.reads_requests else None


class Streams:
    """The open streams of one host."""

    def __init__(self) -> None:
        # The one that was used last comes last.
        self._open: dict[str, _Stream] = {}
        self._closing: set[asyncio.Task[None]] = set()

    def route(self, route: Route, extra: pb.TurnExtra) -> Route:
        """Where a step waits: behind other turns of its actor, or, without a state, behind its own stream's alone."""
        command, _, name = extra.metadata.get(STREAM_METADATA, "").partition(":")
        stream = self._open.get(name)
        if stream is None and command == "open":
            cell = route.cell
            own = (
                route
                if cell.spec.state is not None
                else Route(ActorRecord(cell.spec, cell.ref, cell.user), route.action)
            )
            stream = self._open[name] = _Stream(own)
            self._make_room()
        # The cell of an instance that was put out meanwhile has no state any more; the present one has.
        return route if stream is None or route.cell.spec.state is not None else stream.route

    def step(
        self, route: Route, type_url: str, payload: bytes, extra: pb.TurnExtra | None
    ) -> tuple[Step, tuple[Any, ...]]:
        """The function that a turn of a streaming action calls in the place of the handler, and its arguments.

        Raises:
            BindingError: the call is none for a stream, or the stream is lost.
            PayloadError: the payload can't be read; its stream is closed.
        """
        command, _, name = ("" if extra is None else extra.metadata.get(STREAM_METADATA, "")).partition(":")
        stream = self._open.pop(name, None)
        if command == "close":
            return functools.partial(self._end, stream), ()
        if stream is None:
            if command:
                raise BindingError(f"{route.action.name}: the stream is lost, its host was started anew; call again")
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
        """Closes all streams."""
        streams, self._open = self._open, {}
        for stream in streams.values():
            await self._end(stream)

    async def _next(self, name: str, stream: _Stream, user: object, context: Context[Any], *arguments: Any) -> Any:
        """One step; gives its item, or the value to pipe to another actor."""
        if stream.generator is None or stream.context is None:
            made = stream.route.action.call(user, context, *arguments)
            stream.generator = _generator(made) if stream.requests is None else said_by(made, stream.requests)
            stream.context = context
        own = stream.context
        own.state, own.tags, own.metadata, own.asks = context.state, context.tags, context.metadata, None
        own.calls, own.journal = context.calls, context.journal
        stream.is_running = True
        item = pb.StreamItem(reads_requests=stream.requests is not None)
        try:
            result = await _fill(item, stream, stream.generator, own)
        except BaseException:
            self._open.pop(name, None)
            self._close_soon(stream)
            raise
        finally:
            stream.is_running = False
            # The handler has the context of its first step, and this turn is judged by its own.
            context.state, context.tags, context.asks = own.state, own.tags, own.asks
            context.response = own.response
        if item.is_end:
            self._open.pop(name, None)
            await stream.generator.aclose()
        if own.response is not None and own.response.is_heard:
            own.response.write(item, is_last=item.is_end or item.HasField("status"))
        return result

    async def _end(self, stream: _Stream | None, *_: Any) -> None:
        if stream is not None and stream.generator is not None and not stream.is_running:
            if stream.begun is not None:
                await _cancel(stream.begun)
            with contextlib.suppress(Exception):  # of the handler's own end, which nobody waits for
                await stream.generator.aclose()

    def _make_room(self) -> None:
        if len(self._open) <= STREAMS_MAX:
            return
        resting = next((name for name, stream in self._open.items() if not stream.is_running), None)
        if resting is not None:
            self._close_soon(self._open.pop(resting))

    def _close_soon(self, stream: _Stream) -> None:
        task = asyncio.get_running_loop().create_task(self._end(stream))
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def _whole(route: Route, type_url: str, payload: bytes) -> tuple[Callable[..., Any], tuple[Any, ...]]:
    """A call that is no stream: its argument is the only request.

    Raises:
        BindingError: there are several answers, or the argument doesn't fit.
        PayloadError: the payload can't be read.
    """
    if route.action.is_stream:
        raise BindingError(f"{route.action.name} answers with a stream; call it by a contract whose method has one")
    requests = Requests()
    _take(requests, "done", route.bind(type_url, payload))
    return route.action.call, (requests,)


def _take(requests: Requests, command: str, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
    """Adds a turn's requests to those of its call, which are the handler's argument."""
    for request in arguments:
        requests.put(request)
    if command == "done":
        requests.end()
    return (requests,) if command == "open" else ()


async def _fill(item: pb.StreamItem, stream: _Stream, generator: AsyncGenerator[Any, None], own: Context[Any]) -> Any:
    """Puts a step's output into an item. Gives the item, or the only answer to all requests if that is piped.

    Raises:
        BindingError: the handler would have another actor answer in the place of the stream.
    """
    try:
        value = await _first(stream, generator)
    except StopAsyncIteration:
        item.is_end = True
    else:
        if value is WANTED:
            item.wants_request = True
        else:
            put(item, value, own.response)
            item.is_end = not stream.route.action.is_stream
            if item.is_end and own.asks is not None and own.asks.workflow.HasField("pipe"):
                return value
            if stream.requests is None and stream.route.cell.spec.state is None and item.HasField("value"):
                _add_more(item, stream, generator, own)
    if own.asks is not None and own.asks.hands_on:
        raise BindingError(f"{own.action}: a stream can't pipe or forward; have the caller call that actor")
    return item


async def _first(stream: _Stream, generator: AsyncGenerator[Any, None]) -> Any:
    """The next answer, for which this turn may wait."""
    if stream.failure is not None:
        raise stream.failure
    if stream.held is not None:
        held, stream.held = stream.held, None
        return held
    if stream.begun is None:
        return await anext(generator)
    begun, stream.begun = stream.begun, None
    return await resume(begun)


def _add_more(item: pb.StreamItem, stream: _Stream, generator: AsyncGenerator[Any, None], own: Context[Any]) -> None:
    """Adds the answers that come at once, until one has to be waited for, or asks for something that its turn does."""
    size, ends_s = len(item.value.value), time.perf_counter() + ANSWERS_S_MAX
    while len(item.more) < ANSWERS_MAX - 1 and size < ANSWERS_SIZE_BYTES_MAX and own.asks is None:
        if time.perf_counter() > ends_s:
            return
        step = anext(generator)
        try:
            waits_for = step.send(None)
        except StopIteration as done:
            if isinstance(done.value, StatusError):
                stream.failure = done.value
                return
            try:
                type_url, payload = payloads.encode(done.value)
            except payloads.PayloadError as error:
                stream.failure = error
                return
            if len(payload) > ANSWERS_SIZE_BYTES_MAX:
                stream.held = done.value
                return
            item.more.add(type_url=type_url, value=payload)
            size += len(payload)
        except StopAsyncIteration:
            item.is_end = True
            return
        except Exception as error:
            # The effects that the handler had asked for are dropped.
            stream.failure, own.asks = error, None
            return
        else:
            stream.begun = Waiting(stream.route.cell, 0, own, step, waits_for, contextvars.copy_context())
            return


async def _cancel(begun: Waiting) -> None:
    """Ends a step that waits; its generator may still wait for something while it cleans up."""
    with contextlib.suppress(Exception, asyncio.CancelledError):
        waits_for = begun.variables.run(begun.coroutine.throw, asyncio.CancelledError())
        await resume(begun._replace(waits_for=waits_for))


def _generator(made: Any) -> AsyncGenerator[Any, None]:
    return _from_plain(made) if isinstance(made, Generator) else cast("AsyncGenerator[Any, None]", made)


async def _from_plain(made: Generator[Any, None, None]) -> AsyncGenerator[Any, None]:
    with contextlib.closing(made):
        for value in made:
            yield value
