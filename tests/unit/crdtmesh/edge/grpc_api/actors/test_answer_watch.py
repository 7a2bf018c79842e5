"""`Actors.Watch`: which state it watches, and how it ends."""

import asyncio
from unittest.mock import AsyncMock, Mock

import grpc.aio
import pytest

from crdtmesh.edge.grpc_api.actors.answer_watch import AnswerWatches
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.spawn_api import Invoked
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.tags import ON_CANCEL_METADATA
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition


async def test_watch_ends_with_the_refusal_of_its_action() -> None:
    failure = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, "no such cart", refusal="not_found")
    api = Mock(invoke=AsyncMock(return_value=Invoked(protocol_pb2.InvocationResponse(), failure)))
    with pytest.raises(Failed, match="no such cart") as failed:
        await AnswerWatches(Mock(), api, system="shop")._answer(protocol_pb2.InvocationRequest(), Mock())
    assert "not_found" == failed.value.refusal


async def watched_until_a_write_fails(request: protocol_pb2.InvocationRequest) -> tuple[str, list[str]]:
    """Returns the key that is watched, and the actions that are called."""
    node = Node()
    node.connect(definition(ActorAddress(SYSTEM, "cart"), kind=Kind.UNNAMED))
    engine = Mock(runtime=node.runtime)
    engine.watches.open.return_value.next = AsyncMock(return_value=(Mock(is_empty=False), "token"))
    response = protocol_pb2.InvocationResponse(status=protocol_pb2.RequestStatus(status=protocol_pb2.OK))
    api = Mock(invoke=AsyncMock(return_value=Invoked(response, None)))
    context = Mock(write=AsyncMock(side_effect=grpc.aio.InternalError))  # as gRPC does if the client has just gone
    with pytest.raises(grpc.aio.InternalError):
        await AnswerWatches(engine, api, system=SYSTEM).watch(request, context)
    await asyncio.sleep(0)
    return engine.watches.open.call_args.args[0].key, [call.args[0].action_name for call in api.invoke.call_args_list]


async def test_reader_that_disconnects_during_a_write_has_its_last_action_called() -> None:
    request = protocol_pb2.InvocationRequest(action_name="show", metadata={ON_CANCEL_METADATA: "leave"})
    assert ["show", "leave"] == (await watched_until_a_write_fails(request))[1]


async def test_instance_whose_template_is_named_by_register_ref_is_watched() -> None:
    request = protocol_pb2.InvocationRequest(action_name="show", register_ref="cart")
    request.actor.id.name = "ann"
    assert state_key(ActorAddress(SYSTEM, "ann", "cart")) == (await watched_until_a_write_fails(request))[0]
