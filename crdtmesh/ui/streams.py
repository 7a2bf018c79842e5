"""The routes of streams in the JSON API, below `/mesh/v1/streams/{system}`."""

import contextlib
import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from typing import Any, Final

from crdtmesh.edge.http_api.keepalives import HEARTBEAT, Silence, with_silences
from crdtmesh.edge.http_api.request import Reply
from crdtmesh.edge.http_api.routes import Unusable
from crdtmesh.sdk.entries.sizes import streams_of
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.handles.stream_json import batch_json, record_from, record_json, time_from
from crdtmesh.sdk.handles.streams import RecordBatch, Stream, read_page
from crdtmesh.sdk.modes import Awaited
from crdtmesh.ui.feed import Source
from crdtmesh.ui.inputs import Inputs
from crdtmesh.ui.work import whole_number

PATH: Final = "streams/{system}/{name}"

EVENT_FIELDS: Final = (("Content-Type", "text/event-stream"), ("Cache-Control", "no-store"))


class StreamRoutes:
    """Serves the methods of `Streams`.

    Args:
        source_of: returns the node that a request selects.
        reply: builds a JSON response.

    Attributes:
        served: for each path and HTTP method, the gRPC method whose roles apply, and the handler.
    """

    def __init__(self, source_of: Callable[[Inputs], Source], reply: Callable[[object], Reply]) -> None:
        self._source_of = source_of
        self._reply = reply
        self.served: Mapping[str, Mapping[str, tuple[str, Callable[..., Awaitable[Reply]]]]] = {
            "streams/{system}": {"GET": ("crdtmesh.v1.Streams/List", self._list)},
            PATH: {
                "GET": ("crdtmesh.v1.Streams/Read", self._read),
                "POST": ("crdtmesh.v1.Streams/Append", self._append),
                "DELETE": ("crdtmesh.v1.Streams/Trim", self._trim),
            },
            f"{PATH}/follow": dict.fromkeys(("GET", "POST"), ("crdtmesh.v1.Streams/Follow", self._follow)),
        }

    def _stream(self, names: tuple[str, str], request: Inputs, **options: Any) -> Stream[Awaited, Any]:
        source = self._source_of(request)
        try:
            return Stream(source.unary, source.follower, None, names, **options)
        except TypeError as error:  # its message names the field
            raise Unusable(400, str(error)) from None

    async def _list(self, system: str, request: Inputs) -> Reply:
        return self._reply({"streams": await streams_of(self._source_of(request).unary, system)})

    async def _append(self, system: str, name: str, request: Inputs) -> Reply:
        fields = request.body
        if not isinstance(fields, dict) or not isinstance(fields.get("records"), list):
            raise Unusable(400, '{"records": [{"value": 7, "key": "north"}]} expected')
        if not isinstance(fields.get("write"), str | None):
            raise Unusable(400, "write: local, to(N), majority or all expected")
        stream = self._stream((system, name), request, retention=fields.get("retention"), write=fields.get("write"))
        records = [*map(record_from, fields["records"])]
        return self._reply({"is_appended": await stream.append_many(records, operation_id=request.operation_id())})

    async def _read(self, system: str, name: str, request: Inputs) -> Reply:
        query = request.query
        records, token = await read_page(
            self._stream((system, name), request),
            query.get("page_token", ""),
            key=query.get("key"),
            since=time_from("since", query.get("since")),
            until=time_from("until", query.get("until")),
            last=whole_number(query, "last") if "last" in query else None,
        )
        return self._reply({"records": [*map(record_json, records)], "next_page_token": token})

    async def _trim(self, system: str, name: str, request: Inputs) -> Reply:
        stream = self._stream((system, name), request, write=request.query.get("write"))
        before, after = (time_from(each, request.query.get(each)) for each in ("before", "after"))
        if request.query.get("all") != (None if before or after else "true"):
            raise Unusable(400, "expected either a time in ?before= or ?after=, or ?all=true")
        return self._reply({"removed": await stream.trim(before=before, after=after, all="all" in request.query)})

    async def _follow(self, system: str, name: str, request: Inputs) -> Reply:
        fields = {} if request.body is None else request.body
        if request.method != "POST":  # `EventSource` repeats its URL when it reconnects, with the last id as a header
            fields = {"cursor": request.headers.get("Last-Event-ID") or request.query.get("cursor", "")}
        if not isinstance(fields, dict) or not isinstance(cursor := fields.get("cursor", ""), str):
            raise Unusable(400, '{"cursor": "now"} expected')
        stream = self._stream((system, name), request)
        # This call only lets a refusal have its status. The lasting one must begin within the response, where a later
        # policy can end it.
        async with contextlib.aclosing(stream.follow(cursor)) as batches:
            await anext(batches)
        if request.method == "HEAD":
            return Reply(200, EVENT_FIELDS, b"")
        return Reply(
            200, EVENT_FIELDS, b"", events(stream.follow(cursor), _event_with_id if request.method == "GET" else _event)
        )


def _event(batch: RecordBatch[Any]) -> str:
    return f"data: {json.dumps(batch_json(batch))}\n\n"


def _event_with_id(batch: RecordBatch[Any]) -> str:
    return f"id: {batch.cursor}\n{_event(batch)}"


async def events[T](items: AsyncGenerator[T], event_of: Callable[[T], str]) -> AsyncGenerator[bytes]:
    """Yields a server-sent event for each item, heartbeats between them, and an event `error` for a failure."""
    try:
        async with contextlib.aclosing(with_silences(items)) as paced:
            async for item in paced:
                yield HEARTBEAT if isinstance(item, Silence) else event_of(item).encode()
    except CallError as error:
        failure = {"code": error.code, "message": str(error), "outcome": error.outcome}
        yield f"event: error\ndata: {json.dumps({'error': failure})}\n\n".encode()
