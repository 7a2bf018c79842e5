"""`Actors.History`: waiting for new events."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from crdtmesh.edge.grpc_api import history
from crdtmesh.engine.ports import CommitLost
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


@pytest.mark.parametrize("error", [CommitLost, asyncio.CancelledError])
async def test_watch_is_closed_if_the_first_read_does_not_finish(monkeypatch, error) -> None:
    monkeypatch.setattr(history, "_confirmed", AsyncMock(side_effect=error))
    engine = Mock()
    with pytest.raises(error):
        await history._awaited(engine, Mock(), Mock(), actors_pb2.HistoryRequest(wait_ms=1_000), 10, 1_000)
    engine.watches.open.return_value.close.assert_called_once_with()
