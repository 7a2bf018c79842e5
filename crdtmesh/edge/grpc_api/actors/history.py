"""`Actors.History`: the events of an actor after a sequence number, confirmed by a majority unless `is_own` is set."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from crdtmesh.common.call_metadata import UPCAST_ACTION
from crdtmesh.edge.grpc_api.calls.context import Context, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.state.linearizable_registers import written_again
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.subscription import Selection
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.history.blocks import BLOCK
from crdtmesh.runtime.state.history.reading import Page, base_snapshot_of, events_after
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

EVENTS_MAX: Final = 4_096
# The size limit of a page, well below the 16 MiB limit of a gRPC message.
EVENTS_BYTES_MAX: Final = 4 * 1024 * 1024
WAIT_MS_MAX: Final = 60_000

# The size of the events in one call that asks a host to convert them to their current class. The result may be several
# times as large, and must fit one reply.
_UPCAST_BYTES_MAX: Final = 512 * 1024
_PAGE_URL: Final = "type.googleapis.com/crdtmesh.v1.HistoryResponse"
_NO_UPCASTER: Final = (ErrorCode.NO_HOST, ErrorCode.UNKNOWN_ACTOR, ErrorCode.UNKNOWN_ACTION)

_TIMEOUT_MS: Final = 10_000
_MS_NS: Final = 1_000_000


async def history(
    engine: Engine, pending: PendingCalls, request: actors_pb2.HistoryRequest, actor: ActorAddress, context: Context
) -> actors_pb2.HistoryResponse:
    """Returns one page of events. If there are none yet, it waits up to `request.wait_ms`, unless `is_own` is set."""
    key = EntryKey(actor.system, state_key(actor), OPAQUE_TYPE)
    most = min(request.limit or BLOCK, EVENTS_MAX)
    timeout_ms = timeout_ms_of(context) or _TIMEOUT_MS
    try:
        if request.is_own:
            return _response(engine, key, request, events_after(engine.replica, key, request.after, most=most))
        await engine.requests.read_at(key, MAJORITY, timeout_ns=timeout_ms * _MS_NS)
        page = await _confirmed(engine, pending, key, request.after, most, timeout_ms)
        if not page.events and request.wait_ms:
            page = await _awaited(engine, pending, key, request, most, timeout_ms)
    except LevelUnreached as error:
        words = f"{error.needed} voters are asked for the history, {error.acks} answered; read it later"
        raise Failed(ErrorCode.TIMEOUT, words) from None
    response = _response(engine, key, request, page)
    await _upcast(engine, pending, actor, response, timeout_ms)
    return response


async def _upcast(
    engine: Engine, pending: PendingCalls, actor: ActorAddress, response: actors_pb2.HistoryResponse, timeout_ms: int
) -> None:
    """Asks the actor's host to upcast events of older class versions. Without a host they are left as stored."""
    offer = engine.runtime.instances.described(actor)
    if offer is None or UPCAST_ACTION not in offer.actions:
        return
    events = {event.place: event for event in response.events if event.name}
    page, size = actors_pb2.HistoryResponse(), 0
    for number, event in enumerate(events.values(), 1):
        page.events.append(event)
        size += len(event.value.value)
        if size < _UPCAST_BYTES_MAX and number < len(events):
            continue
        reply = await pending.invoke(
            actor,
            UPCAST_ACTION,
            type_url=_PAGE_URL,
            payload=page.SerializeToString(),
            timeout_ms=timeout_ms,
            extra=None,
        )
        if isinstance(reply, CallFailure):
            if reply.code in _NO_UPCASTER:
                return
            raise Failed(reply.code, f"the host of {actor} did not convert its events: {reply.message}")
        for converted in actors_pb2.HistoryResponse.FromString(reply[1]).events:
            if converted.place in events:
                events[converted.place].name = converted.name
                events[converted.place].value.CopyFrom(converted.value)
        page, size = actors_pb2.HistoryResponse(), 0


def _response(
    engine: Engine, key: EntryKey, request: actors_pb2.HistoryRequest, page: Page
) -> actors_pb2.HistoryResponse:
    response = actors_pb2.HistoryResponse(life=page.life, last=page.last)
    size = 0
    # Events are read in whole blocks, so a page may have more than the request allows.
    for place, event in page.events[: request.limit or None]:
        size += len(event.payload)
        if response.events and size > EVENTS_BYTES_MAX:
            break
        told = response.events.add(
            place=place, at_ms=event.at_ms, caller=event.caller_name, action=event.action, name=event.name
        )
        if event.type_url:
            told.value.type_url, told.value.value = event.type_url, event.payload
    if page.begin:
        response.beginning.place = page.begin
    # The snapshot at sequence number 0 is the state that the actor had before its history began.
    if request.after < max(page.begin, 1) and (state := base_snapshot_of(engine.replica, key, page)) is not None:
        response.beginning.state.type_url, response.beginning.state.value = state
    return response


async def _confirmed(
    engine: Engine, pending: PendingCalls, key: EntryKey, after: int, most: int, timeout_ms: int
) -> Page:
    """Returns a page that contains only events which have taken effect. A preempted state is first written again.

    Raises:
        CommitLost, LevelUnreached: the events could not be confirmed.
    """
    while True:
        page = events_after(engine.replica, key, after, most=most)
        if not page.events or page.events[-1][0] <= page.settled:
            return page
        ballot = current(engine.replica.written(key))[1]
        assert ballot is not None, "events are written under ballots only"
        try:
            await engine.requests.confirm(key, ballot, MAJORITY, timeout_ns=timeout_ms * _MS_NS)
        except LevelUnreached as error:
            await written_again(engine, pending, key, error, timeout_ms=timeout_ms)
        else:
            return page


async def _awaited(
    engine: Engine,
    pending: PendingCalls,
    key: EntryKey,
    request: actors_pb2.HistoryRequest,
    most: int,
    timeout_ms: int,
) -> Page:
    """Waits for the next events. Returns an empty page if none arrive in time."""
    selection = Selection(system=key.system, key=key.key, prefix="", type_name=key.type_name)
    stream = engine.watches.open(selection, interval_ns=0, token="")
    try:
        page = await _confirmed(engine, pending, key, request.after, most, timeout_ms)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(request.wait_ms, WAIT_MS_MAX) / 1_000):
                while not page.events:
                    await stream.next()
                    stream.done()
                    page = await _confirmed(engine, pending, key, request.after, most, timeout_ms)
    finally:
        stream.close()
    return page
