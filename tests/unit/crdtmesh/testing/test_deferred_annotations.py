"""Tests and invariants whose annotations name something that is imported for type checking only."""

from typing import TYPE_CHECKING

import pytest

from crdtmesh.sdk import Context, PNCounter, System, action
from crdtmesh.testing import check_actor, simulated

if TYPE_CHECKING:
    from crdtmesh.testing import Call, SimulatedCluster

system = System("site")


@system.actor("cars", state=PNCounter)
class CarPark:
    @action
    def enter(self, ctx: Context[PNCounter]) -> None:
        ctx.state.increment()


def test_invariant():
    def is_not_negative(state: PNCounter, calls: list[Call]) -> None:
        assert state.value >= 0

    check_actor(system, CarPark, is_not_negative, examples=5)


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_simulated_test(cluster: SimulatedCluster):
    await cluster.client().invoke("site", "cars", "enter")
