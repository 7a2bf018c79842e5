"""`Actors.History`: waiting for new events, and having a host upcast events."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from crdtmesh.common.call_metadata import CHECK_EVENTS_ACTION, UPCAST_ACTION
from crdtmesh.edge.grpc_api.actors import history, projections
from crdtmesh.engine.ports import CommitLost
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK_KEY, Node, definition, link


@pytest.mark.parametrize("error", [CommitLost, asyncio.CancelledError])
async def test_watch_is_closed_if_the_first_read_does_not_finish(monkeypatch, error) -> None:
    monkeypatch.setattr(history, "_confirmed", AsyncMock(side_effect=error))
    engine = Mock()
    with pytest.raises(error):
        await history._awaited(engine, Mock(), STOCK_KEY, actors_pb2.HistoryRequest(wait_ms=1_000), 10, 1_000)
    engine.watches.open.return_value.close.assert_called_once_with()


async def test_upcasters_of_a_new_release_on_another_node_are_used_after_the_local_host_has_left(monkeypatch) -> None:
    a, b = Node("a"), Node("b")
    a.lose(a.connect(definition(ECHO)))
    b.connect(definition(ECHO, actions=frozenset({UPCAST_ACTION, CHECK_EVENTS_ACTION})))
    link(a, b)
    page = actors_pb2.HistoryResponse(events=[actors_pb2.HistoryEvent(place=1, name="Put")])

    async def batches(*_):
        yield page

    monkeypatch.setattr(projections, "_batches", batches)
    engine, pending = Mock(runtime=a.runtime), Mock(invoke=AsyncMock(return_value=("", b"")))
    await history._upcast(engine, pending, ECHO, page, 1_000)
    await projections._require_readable_events(engine, pending, ECHO, ())
    assert [UPCAST_ACTION, CHECK_EVENTS_ACTION] == [call.args[1] for call in pending.invoke.call_args_list]
