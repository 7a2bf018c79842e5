"""Each stage of an order triggers the next stage."""

from __future__ import annotations

import pytest

from crdtmesh.sdk import Context, Refused
from crdtmesh.testing import ActorTestKit
from examples.orders import Desk, Ledger, Order, Parcel, Store, Till, system


async def test_a_bill_is_added_to_the_stored_counter() -> None:
    async with ActorTestKit.running(system) as kit:
        await kit.counter("orders", "ledger").increment(100)
        await kit.actor(Desk, "desk").order(Order("tea", 3))
        await kit.settle()
        assert 1_150 == await kit.actor(Ledger, "ledger").sum()


def test_the_desk_forwards_what_is_sold() -> None:
    ctx: Context[None] = Context(None)
    Desk().order(ctx, Order("tea"))
    assert ctx.asks is not None
    assert "store" == ctx.asks.workflow.forward.actor
    with pytest.raises(Refused, match="no jam here"):
        Desk().order(ctx, Order("jam"))


def test_the_store_pipes_its_parcel_and_the_till_tells_the_ledger() -> None:
    ctx: Context[None] = Context(None)
    parcel = Store().pack(ctx, Order("tea", 3))
    assert Parcel(Order("tea", 3), 1_050) == parcel
    assert "3 x tea: 1050 cents" == Till().charge(ctx, parcel)
    assert ctx.asks is not None
    assert ["ledger"] == [effect.request.actor.id.name for effect in ctx.asks.workflow.effects]
    assert ctx.asks.workflow.effects[0].request.scheduled_to, "the call must be durable"
    assert "till" == ctx.asks.workflow.pipe.actor
