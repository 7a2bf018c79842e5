"""The lag of a projection with more sources or events than one request can count."""

import asyncio

import pytest

from crdtmesh.node.work import count_lags
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Follow
from crdtmesh.runtime.durable.projections.meter import STEP_COST_MAX
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.history.offsets import INSIDE_MAX
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import (
    SALES,
    SALES_KEY,
    Shop,
    agreeing,
    carts,
    sales,
)
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, definition

ROUTED = definition(SALES, is_stateful=True, follows=(Follow("", "cart", True, routes=(("add", "echo"),)),))


def shop_without_its_projection(projection):
    shop = Shop(agreeing(), carts(), projection)
    shop.run()
    shop.node.lose(shop.hosts.pop())
    shop.hosts.append(shop.node.connect(carts()))
    return shop


def emit(shop, cart, count, action="add"):
    shop.node.call(ActorAddress(SYSTEM, cart, "cart"), action)
    (turn,) = shop.hosts[0].take()
    did = TurnEffects(state=OpaqueState("t", b"%d" % turn.number), events=[Emitted("Put", TYPE_URL, b"ann1")] * count)
    shop.hosts[0].answer([(turn.number, TYPE_URL, b"", did)], [])


def lag_of(shop):
    (lag,) = shop.node.runtime.projections.lags()
    return lag.pending, lag.is_lower_bound


def counted_lag_of(shop):
    while shop.node.runtime.projections.meter.step():
        pass
    return lag_of(shop)


@pytest.mark.slow
async def test_lag_is_a_lower_bound_until_the_node_has_counted_all_changed_sources():
    shop, sources = shop_without_its_projection(sales()), 2 * STEP_COST_MAX + 1
    assert (0, False) == counted_lag_of(shop)
    for number in range(sources):
        emit(shop, f"c{number}", 3)
    assert (3 * STEP_COST_MAX, True) == lag_of(shop)
    counting = asyncio.create_task(count_lags(shop.node.runtime))
    await asyncio.sleep(0)
    counting.cancel()
    assert (3 * sources, False) == lag_of(shop)


@pytest.mark.long
@pytest.mark.slow
def test_lag_never_exceeds_the_real_number_while_offsets_move_out_of_the_state():
    shop, sources = shop_without_its_projection(sales()), 3 * INSIDE_MAX
    for number in range(sources):
        emit(shop, f"c{number}", 2)
    assert (2 * sources, False) == counted_lag_of(shop)
    host = shop.node.connect(sales())
    shop.node.advance(1)
    for goal in (1, sources + 1, 2 * sources):
        while shop.taken < goal:
            shop.node.advance(1)
            for turn in host.take():
                shop._answer(host, turn)
        assert lag_of(shop)[0] <= 2 * sources - shop.taken
        assert (2 * sources - shop.taken, False) == counted_lag_of(shop)


def test_lag_is_counted_again_after_the_projection_is_reset():
    shop = Shop(agreeing(), carts(), sales())
    shop.put("ann1", "bob1")
    assert (0, False) == counted_lag_of(shop)
    shop.node.lose(shop.hosts.pop())
    shop.node.update(SALES_KEY, "clear")
    assert (2, False) == counted_lag_of(shop)


@pytest.mark.slow
def test_lag_counts_only_the_subject_actions_of_a_long_history():
    shop = shop_without_its_projection(ROUTED)
    for _ in range(4):
        emit(shop, "ann", 1_000, "remove")
        emit(shop, "ann", 5)
    assert lag_of(shop)[1]
    assert (20, False) == counted_lag_of(shop)
    emit(shop, "ann", 1)
    assert (21, False) == counted_lag_of(shop)


def test_sources_with_a_state_but_no_history_are_counted_until_their_first_event():
    shop = shop_without_its_projection(ROUTED)
    for name in ("ann", "bob"):
        shop.node.update(EntryKey(SYSTEM, f"cart\x1f{name}", "LWWRegister"), "set", ["t", b"imported", {}])
    emit(shop, "ann", 1)
    counted_lag_of(shop)
    assert [1] == list(shop.node.runtime.projections.meter.unrecorded(SALES).values())
