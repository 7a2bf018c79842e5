"""The failure that a reader gets if a step of its stream reaches a host that does not have the stream."""

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from google.protobuf.empty_pb2 import Empty

from crdtmesh.common.call_metadata import STREAM_LOST
from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.edge.contracts.streaming_methods import answers, each_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StreamItem


@pytest.mark.parametrize(
    ("step", "request_count", "is_early"),
    [
        ("next", 1, False),
        ("send", 2, False),
        ("done", 1, False),
        ("next", 0, True),
        ("send", 2, True),
        ("done", 0, True),
    ],
)
@pytest.mark.parametrize(
    ("message", "code"),
    [
        (STREAM_LOST, ErrorCode.HOST_LOST),
        (f"Follow: {STREAM_LOST}", ErrorCode.HOST_LOST),
        ("ValueError: sold out", ErrorCode.HANDLER_ERROR),
    ],
)
def test_step_fails_as_host_lost_only_if_its_host_lacks_the_stream(message, code, step, request_count, is_early):
    failure = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, message)
    ask = AsyncMock(side_effect=[Answer(), Answer(failure=failure)])
    call = Mock(ContractCall, begin=AsyncMock())
    call.item.side_effect = [StreamItem(wants_request=step != "next"), None]
    call.failed.return_value = None

    async def read():
        requests = each_of([Empty()] * request_count)
        return [answer.failure async for answer in answers(ask, requests, call, is_early=is_early)]

    assert [CallFailure(0, code, Outcome.UNKNOWN, message)] == asyncio.run(read())
    assert ["open", step] == [each.args[0].partition(":")[0] for each in ask.call_args_list]


@pytest.mark.parametrize("source", ["go/streamingcalls.go", "typescript/src/streaming-calls.ts"])
def test_sdk_reports_a_lost_stream_with_the_message_that_nodes_recognize(source):
    assert STREAM_LOST in (Path(__file__).parents[5] / "sdks" / source).read_text()
