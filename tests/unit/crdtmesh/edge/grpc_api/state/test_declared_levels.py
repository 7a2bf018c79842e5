"""A direct update of an actor's state waits for the level that the actor declares, even if it is not active."""

import pytest

from crdtmesh.common.levels import parse_level, strongest
from crdtmesh.crdts import Operation
from crdtmesh.sdk import CallTimeout, Context, EntryUpdate, PNCounter, System, action
from crdtmesh.testing import SimulatedCluster, simulated

INCREMENT = Operation("increment", (1,))
system = System("shop")


@system.actor("sales", unnamed=True, state=PNCounter, write="majority")
class Sales:
    @action
    def add(self, ctx: Context) -> None:
        ctx.state.increment(1)


@system.actor("prices", unnamed=True, state=dict, write="all")
class Prices:
    @action
    def put(self, ctx: Context[dict]) -> None:
        ctx.state["net"] = 1


@pytest.mark.slow
@simulated(system, seeds=[1])
async def test_update_of_an_inactive_single_writer_actor_waits_for_all_voters(cluster: SimulatedCluster) -> None:
    await cluster.client("n1").invoke("shop", "milk", "put", parent="prices")
    edit = Operation("set", ({"net": 2},))
    await cluster.client("n2").state.update("shop", "tea", "LWWRegister", edit, parent="prices")
    cluster.partition("n3")

    for node in ("n1", "n2"):
        state = cluster.client(node, timeout=3).state
        for name in ("milk", "tea"):
            with pytest.raises(CallTimeout, match="2 of 3 voters"):
                await state.update("shop", name, "LWWRegister", edit, parent="prices")
            await state.update("shop", name, "LWWRegister", edit, parent="prices", write="majority")


@pytest.mark.slow
@simulated(system, seeds=[1])
async def test_update_of_an_inactive_actor_waits_for_its_declared_level(cluster: SimulatedCluster) -> None:
    await cluster.client("n1").invoke("shop", "milk", "add", parent="sales")
    state = cluster.client("n3", timeout=0.2).state
    await state.update("shop", "milk", "PNCounter", INCREMENT, parent="sales", timeout=10)
    cluster.partition("n3")

    for _ in range(12):  # the later calls take the fast path
        with pytest.raises(CallTimeout):
            await state.update("shop", "milk", "PNCounter", INCREMENT, parent="sales")
    batch = [EntryUpdate("{tea}", "PNCounter", INCREMENT, parent) for parent in ("", "sales")]
    with pytest.raises(CallTimeout):
        await state.update_together("shop", batch)

    await state.update("shop", "milk", "PNCounter", INCREMENT, parent="sales", write="local")
    await state.update("shop", "milk", "ORSet", Operation("add", ("fresh",)), parent="sales")

    await state.delete("shop", "milk", "PNCounter", parent="sales")  # a deletion works offline
    assert await state.get("shop", "milk", "PNCounter", parent="sales") is None


@pytest.mark.parametrize(
    ("levels", "expected"),
    [
        ("local to(3) to(2)", "to(3)"),
        ("local majority", "majority"),
        ("to(3) majority(extra=1)", "majority(min_cap=3,extra=1)"),
        ("majority all", "all"),
    ],
)
def test_strongest_level_requires_the_voters_of_each_level(levels: str, expected: str) -> None:
    assert expected == str(strongest([parse_level(text) for text in levels.split()]))
