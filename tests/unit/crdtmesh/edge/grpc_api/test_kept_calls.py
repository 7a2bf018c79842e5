"""Which roles may see the arguments of durable calls."""

import pytest

from crdtmesh.edge.access import METHODS, Principal, is_operator
from crdtmesh.edge.grpc_api.kept_calls import _to_proto
from crdtmesh.runtime.durable.call_list import ListedCall

ROW = ListedCall("0a", "call", "waiting", "shop", "report", "", "send", 1, type_url="t", payload=b"a card")


@pytest.mark.parametrize(("role", "sees"), [("operator", True), ("local", True), ("client", False), ("reader", False)])
def test_only_operators_see_arguments(role: str, sees: bool) -> None:
    told = _to_proto(ROW, shows_arguments=is_operator(Principal(role, "anna")))
    assert sees is (b"a card" in told.SerializeToString())


def test_only_operators_can_change_durable_calls() -> None:
    for method in ("RetryCalls", "DropCalls", "Schedule"):
        assert {"operator", "local"} == METHODS[f"crdtmesh.v1.Actors/{method}"]
    assert "ticket" not in METHODS["crdtmesh.v1.Actors/KeptCalls"]
