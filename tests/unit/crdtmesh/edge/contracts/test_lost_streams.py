"""The failure that a reader gets if a step of its stream reaches a host that does not have the stream."""

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from google.protobuf.empty_pb2 import Empty

from crdtmesh.common.call_metadata import STREAM_LOST
from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.edge.contracts.streams import answers, each_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StreamItem


@pytest.mark.parametrize("wants_request", [False, True])
@pytest.mark.parametrize(
    ("message", "code"),
    [
        (STREAM_LOST, ErrorCode.HOST_LOST),
        (f"Follow: {STREAM_LOST}", ErrorCode.HOST_LOST),
        ("ValueError: sold out", ErrorCode.HANDLER_ERROR),
    ],
)
def test_step_fails_as_host_lost_only_if_its_host_lacks_the_stream(message, code, wants_request):
    failure = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, message)
    ask = AsyncMock(side_effect=[Answer(), Answer(failure=failure)])
    call = Mock(ContractCall, begin=AsyncMock())
    call.item.side_effect = [StreamItem(wants_request=wants_request), None]
    call.failed.return_value = None

    async def read():
        return [answer.failure async for answer in answers(ask, each_of([Empty()]), call)]

    assert [CallFailure(0, code, Outcome.UNKNOWN, message)] == asyncio.run(read())


@pytest.mark.parametrize("source", ["go/streamingcalls.go", "typescript/src/streaming-calls.ts"])
def test_sdk_reports_a_lost_stream_with_the_message_that_nodes_recognize(source):
    assert STREAM_LOST in (Path(__file__).parents[5] / "sdks" / source).read_text()
