"""Which quiet streams get heartbeats, and what happens to a failure or a reader that leaves meanwhile."""

import asyncio
from unittest.mock import Mock

import pytest

from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.edge.http_api import keepalives
from crdtmesh.edge.http_api.contracts import _serve_stream
from crdtmesh.edge.http_api.keepalives import HEARTBEAT
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import not_applied

CONTRACT = """
syntax = "proto3";
import "google/api/annotations.proto";
import "google/api/httpbody.proto";
message Ring {}
service Bell {
  rpc Follow(Ring) returns (stream Ring) { option (google.api.http).get = "/follow"; }
  rpc Export(Ring) returns (stream google.api.HttpBody) { option (google.api.http).get = "/export"; }
}
"""
EVENTS = "text/event-stream"
FAILURE = Answer(failure=not_applied(ErrorCode.NO_HOST, "no host"))


class Bell:
    """A stream whose answers the test puts into a queue."""

    def __init__(self, transcoding):
        self.transcoding = transcoding
        self.queue = asyncio.Queue()
        self.is_closed = False

    async def answers(self, *_):
        try:
            while True:
                yield await self.queue.get()
        finally:
            self.is_closed = True

    def open(self, method="Follow", accept=EVENTS):
        binding = next(each for each in self.transcoding.bindings if each.method.name == method)
        request = Mock(headers={"Accept": accept}, method="GET")
        return asyncio.create_task(_serve_stream(self, binding, Mock(), ContractCall(), request, lambda: 0))


@pytest.fixture(scope="module")
def transcoding(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bell")
    (folder / "bell.proto").write_text(CONTRACT)
    return Transcoding(read_protos(folder))


@pytest.fixture
def bell(transcoding, monkeypatch):
    monkeypatch.setattr(keepalives, "KEEPALIVE_S", 0)
    return Bell(transcoding)


async def test_quiet_events_get_headers_and_heartbeats_until_the_reader_leaves(bell):
    reply = await bell.open()
    assert EVENTS == dict(reply.fields)["Content-Type"]
    assert [HEARTBEAT] * 2 == [await anext(reply.pieces) for _ in range(2)]
    bell.queue.put_nowait(Answer("type.googleapis.com/Ring", b""))
    assert [b"data: {}\n\n", HEARTBEAT] == [await anext(reply.pieces) for _ in range(2)]
    await reply.pieces.aclose()
    assert bell.is_closed


async def test_failure_is_a_status_before_the_first_heartbeat_and_an_event_after_it(bell):
    bell.queue.put_nowait(FAILURE)
    assert 503 == (await bell.open()).status
    reply = await bell.open()
    bell.queue.put_nowait(FAILURE)
    assert HEARTBEAT == await anext(reply.pieces)
    assert (await anext(reply.pieces)).startswith(b"event: error\n")
    await reply.pieces.aclose()


@pytest.mark.parametrize(("method", "accept"), [("Follow", "application/x-ndjson"), ("Export", EVENTS)])
async def test_json_lines_and_raw_content_wait_in_silence(bell, method, accept):
    opening = bell.open(method, accept)
    events = await Bell(bell.transcoding).open()  # a whole interval passes
    await anext(events.pieces)
    await events.pieces.aclose()
    bell.queue.put_nowait(FAILURE)
    assert 503 == (await opening).status
