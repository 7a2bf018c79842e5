"""Which replies and events a node converts to JSON."""

from unittest.mock import Mock

import pytest
from google.protobuf.descriptor_pool import Default
from google.protobuf.duration_pb2 import Duration

from crdtmesh.common.nested_calls import DIVERGED, NOT_STORED, REPLAYED
from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.call_stream import CallStream
from crdtmesh.edge.grpc_api.calls.json_replies import JsonReplies, convert_events
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_REPEATED, CallFailure, ReplyColumns
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

MESSAGE_URL, MESSAGE = payloads.encode(Duration(seconds=5))
JSON_URL, JSON = payloads.encode("5s")


def replies(ids, type_url=MESSAGE_URL, payload=MESSAGE):
    columns = ReplyColumns()
    columns.ids = ids
    columns.type_urls = [type_url] * len(ids)
    columns.payloads = [payload] * len(ids)
    return columns


def converted(type_url, payload=MESSAGE):
    converter = JsonReplies(Default)
    converter.add([1])
    columns = replies([1], type_url, payload)
    converter.convert(columns)
    return columns.type_urls[0], columns.payloads[0]


@pytest.mark.parametrize("mark", ["", REPLAYED, DIVERGED])
def test_converted_reply_keeps_its_mark(mark):
    assert (mark + JSON_URL, JSON) == converted(mark + MESSAGE_URL)


@pytest.mark.parametrize(
    "type_url", ["", REPLAYED, NOT_STORED, STATE_REPEATED, REPLAYED + payloads.BYTES_TYPE_URL, JSON_URL, "a/b.Unknown"]
)
def test_reply_that_is_not_a_known_message_stays(type_url):
    assert (type_url, MESSAGE) == converted(type_url)


def test_damaged_message_becomes_a_failure_that_names_its_type():
    assert "google.protobuf.Duration cannot be converted" in payloads.decode(*converted(MESSAGE_URL, b"\xff")).reason


def test_stream_converts_for_the_calls_that_ask_and_forgets_them_when_they_end():
    stream = CallStream(Mock(), Mock(), Access("home"), types=Default)
    stream._take(1, actors_pb2.CallBatch(id=[1, 2, 3, 4], wants_json=[False, True, True, True]))
    stream._take(1, actors_pb2.CallBatch(cancelled=[3]))
    first = replies([1, 2])
    first.failures.append(CallFailure(4, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "late"))
    assert [MESSAGE, JSON] == next(stream._batches([first])).payload

    stream._take(1, actors_pb2.CallBatch(id=[2, 3, 4]))
    assert [MESSAGE] * 3 == next(stream._batches([replies([2, 3, 4])])).payload


@pytest.mark.parametrize(("size_bytes_max", "count"), [(1, 1), (2 * len(JSON), 2), (1_000, 3)])
async def test_page_of_events_ends_where_its_json_exceeds_the_limit(size_bytes_max, count):
    page = actors_pb2.HistoryResponse(events=[{"value": {"type_url": MESSAGE_URL, "value": MESSAGE}}] * 3)
    await convert_events(page, Default, size_bytes_max)
    assert [JSON] * count == [event.value.value for event in page.events]
