"""What a list request above level `local` may return for linearizable registers."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.calls.errors import TOKEN_TRAILER
from crdtmesh.edge.grpc_api.state.linearizable_registers import confirmed_page
from crdtmesh.edge.grpc_api.state.state import StateServicer
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2
from simulations.world.edge import Aborted, EdgeContext
from tests.unit.crdtmesh.node.voting.removals_helpers import SECOND_NS, mesh

SEAT = EntryKey("shops", "seat", "LWWRegister")
LIST = EntryKey("shops", "list", "ORSet")


@pytest.mark.stand_in
async def test_update_with_an_unknown_outcome_returns_a_token(monkeypatch: pytest.MonkeyPatch) -> None:
    a = (await mesh(*"abc"))["a"]
    pending = PendingCalls(a)
    servicer = StateServicer(a, pending, system="shops")
    unsure = CallFailure(1, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "1 of 2 voters have the update so far")
    monkeypatch.setattr(pending, "update", AsyncMock(return_value=unsure))
    key, seat = state_pb2.StateKey(key=LIST.key, type=LIST.type_name), state_pb2.StateKey(key="seat")
    told = []
    for without_token in (False, True):
        context = EdgeContext()
        for change in (
            servicer.Update(state_pb2.UpdateStateRequest(key=key, without_token=without_token), context),
            servicer.Swap(state_pb2.SwapRequest(key=seat, without_token=without_token), context),
        ):
            with pytest.raises(Aborted) as aborted:
                await change
            told.append(dict(aborted.value.trailers).get(TOKEN_TRAILER, ""))
    assert [True, True, False, False] == [bool(token) for token in told]
    assert told[0] == a.replica.unsure_token(LIST)


async def test_page_shows_a_value_only_if_its_ballot_was_not_preempted() -> None:
    nodes = await mesh(*"abc")
    a = nodes["a"]
    pending = PendingCalls(a)
    await pending.update(Update(SEAT, (Operation("swap", ("anna",)),)))
    await pending.update(Update(LIST, (Operation("add", ("milk",)),)))
    page = [
        state_pb2.StateEntry(
            key=state_pb2.StateKey(system=key.system, key=key.key, type=key.type_name),
            value=values.value_from_plain(key.type_name, value),
        )
        for key, value in ((SEAT, "anna"), (LIST, ("milk",)))
    ]
    overtaking = await nodes["b"].requests.prepare(SEAT, timeout_ns=5 * SECOND_NS)

    shown = await confirmed_page(a, pending, page, MAJORITY, timeout_ms=5_000)

    assert page == shown
    _, ballot = current(a.replica.written(SEAT))
    assert ballot is not None
    assert ballot > overtaking, "otherwise b could write without having seen the value that was shown"
