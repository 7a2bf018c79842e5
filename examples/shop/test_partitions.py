"""Tests of the stock while the tills are partitioned."""

from crdtmesh.sdk import BoundedCounter
from crdtmesh.testing import Call, check_actor

from .actors import Stock, system


def test_tills_sell_no_more_than_was_delivered() -> None:
    def invariant(stock: BoundedCounter, calls: list[Call]) -> None:
        succeeded = [call for call in calls if call.error is None]
        delivered = sum(call.arguments["count"] for call in succeeded if call.action == "deliver")
        sold = sum(call.action == "sell" for call in succeeded)
        assert sold <= delivered
        assert stock.value == delivered - sold

    check_actor(system, Stock, invariant, actions=["deliver", "sell"])
