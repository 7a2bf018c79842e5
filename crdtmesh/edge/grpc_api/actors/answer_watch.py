"""`Actors.Watch`: calls an action again whenever the actor's state changes, and streams the changed results.

The trigger is a change of this node's replica of the state, and the result comes from an ordinary call. A watch
therefore works on any node, even for an opaque actor that is active on another node. A result is never older than the
change that triggered it, because the call is made after the change. It can be newer, so updates trigger a call even
if they restore the value that the previous trigger saw. These rechecks back off until the value changes, because the
updates may be the action's own, such as adding an element that is already in a set.

A watch may name two further actions, for example to show others who is connected. One is called before the first
result, and the other when the reader has gone. Each is called once, with the watch's payload.

Only the calls up to the first result may create an instance (`turns.watch_calls`). A reader that reconnects has had its
first result, and says so with `QUERY_METADATA`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

import grpc.aio

from crdtmesh.common.call_metadata import QUERY_METADATA, excess_of
from crdtmesh.edge.adapters.invocations import invocation_from
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.watch_streams import WatchStream
from crdtmesh.observability import logs
from crdtmesh.replication.watch.subscription import Selection
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.placement.remote_systems import only_local
from crdtmesh.runtime.turns.watch_calls import presence_mark, repeat_mark
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.tags import ON_CANCEL_METADATA, ON_OPEN_METADATA

INTERVAL_MS: Final = 50
"""Changes within this interval cause only one call. This also limits the cost of an action that changes its state."""

_BACKOFF_FACTOR: Final = 4
_MS_NS: Final = 1_000_000

_LOG: Final = logging.getLogger(__name__)


class AnswerWatches:
    """The watches of action results on one node."""

    def __init__(self, engine: Engine, api: SpawnApi, *, system: str) -> None:
        self._engine = engine
        self._api = api
        self._system = system
        self._last_calls: set[asyncio.Task[None]] = set()

    async def watch(self, request: protocol_pb2.InvocationRequest, context: Context) -> None:
        """Serves one reader until it disconnects, a call fails, or the watch ends.

        Args:
            request: the call to repeat.
        """
        if request.scheduled_to or getattr(request, "async"):
            message = "a watch waits for its answers; leave out async, scheduled_to"
            raise Failed(ErrorCode.INVALID_REQUEST, message)
        if excess := excess_of(len(request.metadata)):
            raise Failed(ErrorCode.INVALID_REQUEST, excess)
        on_open, on_cancel = (_taken(request, name) for name in (ON_OPEN_METADATA, ON_CANCEL_METADATA))
        instances = self._engine.runtime.instances
        asked = invocation_from(request, system=self._system, wall_ms=0, is_exact=True)
        if asked.actor.system in self._engine.runtime.remote_systems.names:
            raise Failed(ErrorCode.INVALID_REQUEST, only_local("watches", asked.actor.system))
        actor = instances.resolve(instances.spawned(asked.actor, asked.templates))
        if QUERY_METADATA in request.metadata:
            request.metadata[QUERY_METADATA] = repeat_mark(actor)
        selection = Selection(system=actor.system, key=state_key(actor), is_trigger=True)
        stream = self._engine.watches.open(selection, interval_ns=INTERVAL_MS * _MS_NS, token="")
        try:
            if on_open:
                await self._answer(_calling(request, actor, on_open), context)
            await self._serve(stream, request, actor, context)
        except asyncio.CancelledError, grpc.aio.InternalError:
            # gRPC cancels the call when its client disconnects, but a write in progress may raise first.
            if on_cancel:
                self._begin_last_call(_calling(request, actor, on_cancel))
            raise
        finally:
            stream.close()

    async def _serve(
        self, stream: WatchStream, request: protocol_pb2.InvocationRequest, actor: ActorAddress, context: Context
    ) -> None:
        last = b""
        backoff_ms = INTERVAL_MS
        may_be_transient = False
        while True:
            pause_ms = 0 if may_be_transient else backoff_ms
            if await _next_trigger(stream, pause_ms):
                backoff_ms = INTERVAL_MS
            elif pause_ms:
                backoff_ms *= _BACKOFF_FACTOR
            response = await self._answer(request, context)
            request.metadata[QUERY_METADATA] = repeat_mark(actor)
            answer = response.SerializeToString(deterministic=True)
            # A new result is rechecked without a pause, but not twice in a row, because it may differ in every call.
            may_be_transient = answer != last and not may_be_transient
            if answer != last:
                last = answer
                await context.write(response)

    async def _answer(
        self, request: protocol_pb2.InvocationRequest, context: Context
    ) -> protocol_pb2.InvocationResponse:
        """Makes one call and returns its response. A failure ends the watch."""
        invoked = await self._api.invoke(request, system=self._system)
        if (failure := invoked.failure) is not None:
            raise Failed(failure.code, failure.message, failure.outcome, refusal=failure.refusal)
        return invoked.response

    def _begin_last_call(self, request: protocol_pb2.InvocationRequest) -> None:
        """Starts the `on_cancel` call in a background task, because the reader has gone."""
        task = asyncio.get_running_loop().create_task(self._call_last(request))
        self._last_calls.add(task)
        task.add_done_callback(self._last_calls.discard)

    async def _call_last(self, request: protocol_pb2.InvocationRequest) -> None:
        invoked = await self._api.invoke(request, system=self._system)
        if invoked.failure is not None:
            code = invoked.failure.code.name.lower()
            logs.event(_LOG, logging.WARNING, "watch.on_cancel_failed", reason=code, action=request.action_name[:64])


async def _next_trigger(stream: WatchStream, pause_ms: int) -> bool:
    """Waits for an update, and then up to `pause_ms` for a change of the value. Returns whether there was one."""

    async def changes_value() -> bool:
        batch, _ = await stream.next()
        stream.done()
        return not batch.is_empty

    has_changed = await changes_value()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(pause_ms / 1000):
            while not has_changed:
                has_changed = await changes_value()
    return has_changed


def _taken(request: protocol_pb2.InvocationRequest, name: str) -> str:
    """Removes and returns an entry of a request's metadata; empty if it is missing."""
    value = request.metadata.get(name, "")
    request.metadata.pop(name, None)
    return value


def _calling(
    request: protocol_pb2.InvocationRequest, actor: ActorAddress, action: str
) -> protocol_pb2.InvocationRequest:
    """Returns a copy of a request that calls its `on_open` or `on_cancel` action."""
    other = protocol_pb2.InvocationRequest()
    other.CopyFrom(request)
    other.action_name = action
    if QUERY_METADATA in other.metadata:
        other.metadata[QUERY_METADATA] = presence_mark(actor)
    return other
