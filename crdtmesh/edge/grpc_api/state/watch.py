"""`State.Watch`: one stream for one reader. `replication.watch` decides which changes a reader gets."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final, cast

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.common.watch_batches import BATCH_SIZE_BYTES_MAX
from crdtmesh.crdts import registry
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.private_entries import is_private
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.watch_streams import WatchStream
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.watch.differences import DocumentDifference, MapDifference, SetDifference
from crdtmesh.replication.watch.subscription import Selection, WatchBatch, WatchEvent, WatchKind, event_size
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

INTERVAL_MS_DEFAULT: Final = 50

_MS_NS: Final = 1_000_000


async def watch(engine: Engine, request: state_pb2.WatchStateRequest, context: Context, *, system: str) -> None:
    """Serves one reader until it disconnects, or its watch ends.

    Args:
        request: selects the entries to watch.
        system: the actor system when the request names none.
    """
    aliases = engine.runtime.instances.aliases
    if request.key:
        request.key = aliases.key(request.system or system, request.key)
    elif request.prefix:
        request.prefix = stored_prefix(engine, request.system or system, request.prefix)
    selection = _selection(request, system)
    interval_ms = request.interval_ms if request.HasField("interval_ms") else INTERVAL_MS_DEFAULT
    stream = engine.watches.open(selection, interval_ns=interval_ms * _MS_NS, token=request.resume_token)
    try:
        await _serve(engine, stream, context)
    finally:
        # gRPC cancels the call when its client disconnects.
        stream.close()


def stored_prefix(engine: Engine, system: str, prefix: str) -> str:
    """Returns a key prefix as it is stored. The instances of a renamed template are stored under its first name."""
    return engine.runtime.instances.aliases.key(system, prefix) if INSTANCE_SEPARATOR in prefix else prefix


async def _serve(engine: Engine, stream: WatchStream, context: Context) -> None:
    while True:
        batch, token = await stream.next()
        for part, its_token in _fragments(batch, token) if stream.watch.selection.is_whole else [(batch, token)]:
            message = await _encode(engine, part, its_token)
            if message.changes or part.begins or part.completes or part.concludes or not part.events:
                await context.write(message)  # waits for flow control, so a slow reader delays only its own watch
                stream.messages += 1
        stream.done()


def _fragments(batch: WatchBatch, token: str) -> Iterator[tuple[WatchBatch, str]]:
    """Splits a batch that was enlarged to finish a shard into messages of the usual size. The last has the token."""
    events = batch.events
    start = size_bytes = 0
    if batch.size_bytes > 2 * BATCH_SIZE_BYTES_MAX:
        for end, event in enumerate(events):
            if size_bytes >= BATCH_SIZE_BYTES_MAX:
                yield batch._replace(events=events[start:end], completes=False, continues=True), ""
                batch = batch._replace(begins=None, concludes=not batch.continues)
                start, size_bytes = end, 0
            size_bytes += event_size(event)
    yield batch._replace(events=events[start:]), token


async def _encode(engine: Engine, batch: WatchBatch, token: str) -> state_pb2.WatchStateResponse:
    is_large = batch.size_bytes > OFFLOAD_BYTES_MIN and not any(
        isinstance(event.difference, DocumentDifference)
        for event in batch.events  # a document's diff reads the mutable entry, so it can't run in a thread
    )
    encode = partial(_batch_to_proto, batch, token)
    return await engine.watches.offload(encode) if is_large else encode()


def _selection(request: state_pb2.WatchStateRequest, system: str) -> Selection:
    if request.type:
        registry.get(request.type)
    is_key = request.WhichOneof("selection") == "key"
    return Selection(
        system=request.system or system,
        key=request.key if is_key else None,
        prefix=request.prefix,
        type_name=request.type,
        is_latest=request.latest,
        is_whole=request.whole_updates,
    )


def _batch_to_proto(batch: WatchBatch, token: str) -> state_pb2.WatchStateResponse:
    response = state_pb2.WatchStateResponse(
        snapshot_begins=cast("state_pb2.SnapshotReason", int(batch.begins or 0)),
        snapshot_complete=batch.completes,
        resume_token=token,
        continues=batch.continues,
    )
    for event in batch.events:
        if not (is_private(event.key.system, event.key.key) or _is_unchanged_document(event)):
            _add_event(response, event)
    return response


def _is_unchanged_document(event: WatchEvent) -> bool:
    """Returns True if the stored updates of a Yjs document have changed, but its value has not.

    For example, a redundant update was removed, or a new update waits for its dependencies. The watch reports such
    events because editors need every update, and because merging the document for each edit would be too slow for them.
    This stream sends both merged values anyway, so comparing them costs little.
    """
    change = event.difference
    return (
        isinstance(change, DocumentDifference) and change.old is not None and change.old.whole() == change.new.whole()
    )


def _add_event(response: state_pb2.WatchStateResponse, event: WatchEvent) -> None:
    """Adds an event to a response in place, because copying a large value is slow and cannot be split."""
    key = event.key
    change = response.changes.add()
    shared = event.shared
    if shared is not None and shared.encoded is not None:
        change.MergeFromString(shared.encoded)
    else:
        _fill_content(change, event)
        if shared is not None:
            shared.encoded = change.SerializeToString()
    change.kind = cast("state_pb2.StateChange.Kind", int(event.kind))
    named = change.key
    named.system, named.key, named.type = key
    if event.is_lagged or event.is_expired:
        change.lagged, change.expired = event.is_lagged, event.is_expired


def _fill_content(change: state_pb2.StateChange, event: WatchEvent) -> None:
    """Sets the fields that are the same for all readers of a change: its values, or its difference."""
    key, difference = event.key, event.difference
    if difference is None:
        if event.kind in (WatchKind.PRESENT, WatchKind.CHANGED):
            values.fill_value(change.value, key.type_name, event.new)
        if event.had:
            values.fill_value(change.old_value, key.type_name, event.old)
    elif isinstance(difference, DocumentDifference):
        values.fill_value(change.value, key.type_name, difference.new.whole())
        if difference.old is not None:
            values.fill_value(change.old_value, key.type_name, difference.old.whole())
    elif isinstance(difference, SetDifference):
        change.set.SetInParent()
        change.set.added.extend(map(values.data_from_plain, difference.added))
        change.set.removed.extend(map(values.data_from_plain, difference.removed))
    elif isinstance(difference, MapDifference):
        change.map.SetInParent()
        for item in difference.keys:
            message = change.map.keys.add(key=item.key)
            if item.had:
                message.old_value.CopyFrom(values.data_from_plain(item.old, is_read=True))
            if item.has:
                message.new_value.CopyFrom(values.data_from_plain(item.new, is_read=True))
