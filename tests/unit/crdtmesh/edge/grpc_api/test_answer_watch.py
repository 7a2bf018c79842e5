"""`Actors.Watch`: how a failed call ends the watch."""

from unittest.mock import AsyncMock, Mock

import pytest

from crdtmesh.edge.grpc_api.answer_watch import AnswerWatches
from crdtmesh.edge.grpc_api.failures import Failed
from crdtmesh.edge.spawn_api import Invoked
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.spawn.actors import protocol_pb2


async def test_watch_ends_with_the_refusal_of_its_action() -> None:
    failure = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, "no such cart", refusal="not_found")
    api = Mock(invoke=AsyncMock(return_value=Invoked(protocol_pb2.InvocationResponse(), failure)))
    with pytest.raises(Failed, match="no such cart") as failed:
        await AnswerWatches(Mock(), api, system="shop")._answer(protocol_pb2.InvocationRequest(), Mock())
    assert "not_found" == failed.value.refusal
