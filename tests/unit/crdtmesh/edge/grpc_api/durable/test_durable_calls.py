"""Which roles may see the arguments of durable calls, and the outcome of a request that changes several."""

from unittest.mock import AsyncMock, Mock

import pytest

from crdtmesh.edge.access import METHODS, Principal, is_operator
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.durable.durable_calls import DurableCallsServicer, _to_proto
from crdtmesh.runtime.durable.listing.call_list import ListedCall
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallFailure
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import KeptCallIds

ROW = ListedCall("0a", "call", "waiting", "shop", "report", "", "send", 1, type_url="t", payload=b"a card")


@pytest.mark.parametrize(("role", "sees"), [("operator", True), ("local", True), ("client", False), ("reader", False)])
def test_only_operators_see_arguments(role: str, sees: bool) -> None:
    told = _to_proto(ROW, shows_arguments=is_operator(Principal(role, "anna")))
    assert sees is (b"a card" in told.SerializeToString())


def test_only_operators_see_a_reason_that_may_quote_the_argument() -> None:
    row = ROW._replace(reason="handler_error: expected a number, got 'a card'")
    assert row.reason == _to_proto(row, shows_arguments=True).reason
    assert "handler_error: only operators see the message" == _to_proto(row, shows_arguments=False).reason


def test_only_operators_can_change_durable_calls() -> None:
    for method in ("RetryCalls", "DropCalls", "Schedule"):
        assert {"operator", "local"} == METHODS[f"crdtmesh.v1.Actors/{method}"]
    assert "ticket" not in METHODS["crdtmesh.v1.Actors/KeptCalls"]


@pytest.mark.parametrize(
    ("other", "outcome"),
    [
        ((STATE_UNCHANGED, b""), Outcome.NOT_APPLIED),
        ((STATE_CHANGED, b""), Outcome.UNKNOWN),
        (CallFailure(0, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "late"), Outcome.UNKNOWN),
    ],
)
async def test_refused_id_is_not_applied_only_if_no_other_id_was_changed(other: object, outcome: Outcome) -> None:
    refused = CallFailure(0, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, "too large")
    servicer = DurableCallsServicer()
    servicer._pending = Mock(ask=AsyncMock(side_effect=[refused, other]))
    with pytest.raises(Failed, match="too large") as failed:
        await servicer._change(KeptCallIds(ids=["a", "b"]), Mock())
    assert outcome is failed.value.outcome
