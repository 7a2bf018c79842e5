"""`Actors.RebuildProjection`: resets a projection, and reports how far it has got since."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Final

from crdtmesh.common.call_metadata import CHECK_EVENTS_ACTION, FIELDS_METADATA, REBUILD_ACTION
from crdtmesh.edge.deletion import Removal
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.durable.projections.lag import start_of, unapplied
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.state.history.reading import events_after, last_event_before, tail_in
from crdtmesh.runtime.state.linearizable_registers import live_lineage
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

# How many followed actors are examined in one loop iteration: about 20 ms. A projection that catches up makes each
# iteration much longer than that, so with fewer a rebuild would seldom report its progress.
_SLICE: Final = 256

# Size of the events in one call that tests a projection's `upcast=` functions. The host's other actors wait for that
# call.
_BATCH_BYTES: Final = 256 * 1024
_BATCH_URL: Final = "type.googleapis.com/crdtmesh.v1.HistoryResponse"
_CHECK_TIMEOUT_MS: Final = 30_000
_REMEDY: Final = "change the class, or see crdtmesh calls ignore-field; --force resets it anyway"


async def rebuild_projection(
    engine: Engine,
    pending: PendingCalls,
    removal: Removal,
    request: actors_pb2.RebuildRequest,
    actor: ActorAddress,
    *,
    is_offered: bool,
) -> actors_pb2.RebuildProgress:
    """Resets a projection if `request.until_ms` is 0, and returns how many events up to that time it still lacks."""
    tracks = engine.runtime.projections.sources.tracks
    if not tracks.active(actor):
        definition = engine.runtime.instances.hosts.definition(actor)
        if definition is not None and definition.follows:
            raise Failed(ErrorCode.NO_HOST, f"the projection {actor} has not started yet; try again")
        return actors_pb2.RebuildProgress()
    if not is_offered:
        raise Failed(ErrorCode.NO_HOST, f"no host runs the projection {actor}")
    until_ms = request.until_ms
    if not until_ms:
        if not request.force:
            await _require_whole_histories(engine, tracks.active(actor))
            await _require_readable_events(engine, pending, actor, tracks.active(actor))
        until_ms = engine.woken().projections.now_ms + 1
        if (failure := await removal.reset_projection(actor)) is not None:
            raise Failed(failure.code, f"actor {actor}: {failure.message}", Outcome.UNKNOWN)
    progress = actors_pb2.RebuildProgress(is_projection=True, until_ms=until_ms)
    async for following, sources in _slices(engine, tracks.active(actor)):
        # The projection may already have restarted, but the first response must report the total.
        places = live_lineage(engine.replica.written(following.state)).places if request.until_ms else b""
        for source in sources:
            last = last_event_before(engine.replica, source, until_ms)
            progress.pending += unapplied(engine.replica, following, source, last, 0, places).events
    return progress


async def _require_whole_histories(engine: Engine, followings: Sequence[ProjectionSource]) -> None:
    """Refuses a rebuild if events have expired that the projection may have applied."""
    async for following, sources in _slices(engine, followings):
        for source in sources:
            begin = tail_in(engine.replica, source).begin
            if begin and start_of(engine.replica, following, source) <= begin:
                raise Failed(
                    ErrorCode.INVALID_REQUEST,
                    f"events of {address_of(source.system, source.key)} have expired, so the rebuilt projection would "
                    "lack them; --force rebuilds it from the remaining events",
                )


async def _require_readable_events(
    engine: Engine, pending: PendingCalls, actor: ActorAddress, followings: Sequence[ProjectionSource]
) -> None:
    """Tests whether the projection can read all stored events, because the following reset cannot be undone."""
    offer = engine.runtime.instances.described(actor)
    if offer is None or CHECK_EVENTS_ACTION not in offer.actions:
        return
    async for batch in _batches(engine, followings):
        reply = await pending.invoke(
            actor,
            CHECK_EVENTS_ACTION,
            type_url=_BATCH_URL,
            payload=batch.SerializeToString(),
            timeout_ms=_CHECK_TIMEOUT_MS,
            extra=CallExtra({FIELDS_METADATA: "{}"}, None),
        )
        if isinstance(reply, CallFailure):
            if reply.code is ErrorCode.HANDLER_ERROR:  # the state no longer fits its class, which a rebuild repairs
                return
            raise Failed(reply.code, f"the host of {actor} did not check its events: {reply.message}")
        if problem := payloads.decode(reply[0], reply[1]):
            raise Failed(ErrorCode.INVALID_REQUEST, f"{actor} was not rebuilt and is unchanged: {problem}; {_REMEDY}")


async def _batches(engine: Engine, followings: Sequence[ProjectionSource]) -> AsyncIterator[actors_pb2.HistoryResponse]:
    """Yields the events that a rebuild would deliver, in the format of `CHECK_EVENTS_ACTION`."""
    batch, size = actors_pb2.HistoryResponse(), 0
    async for following, sources in _slices(engine, followings):
        for source in sources:
            caller = str(address_of(source.system, source.key))
            after = start_of(engine.replica, following, source)
            while events := events_after(engine.replica, source, after).events:
                after = events[-1][0]
                for place, event in events:
                    is_argument = event.type_url and event.action != REBUILD_ACTION and not following.follow.routes
                    if (event.name or is_argument) and following.follow.action_for(event.action):
                        added = batch.events.add(
                            place=place, name=event.name, action=following.follow.action, caller=caller
                        )
                        added.value.type_url, added.value.value = event.type_url, event.payload
                        size += added.ByteSize()
                    if size >= _BATCH_BYTES:
                        yield batch
                        batch, size = actors_pb2.HistoryResponse(), 0
                await asyncio.sleep(0)
    if batch.events:
        yield batch


async def _slices(
    engine: Engine, followings: Sequence[ProjectionSource]
) -> AsyncIterator[tuple[ProjectionSource, list[EntryKey]]]:
    """Yields the actors that each projection handler follows, in groups, and lets the event loop run between groups."""
    for following in followings:
        sources: list[EntryKey] = []
        for source in following.sources(engine.replica):
            sources.append(source)
            if len(sources) == _SLICE:
                yield following, sources
                sources = []
                await asyncio.sleep(0)
        yield following, sources
