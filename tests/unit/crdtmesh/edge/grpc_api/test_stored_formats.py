"""What the cluster keeps of an actor's declaration after its host has gone."""

import asyncio
from dataclasses import dataclass
from decimal import Decimal

import pytest

from crdtmesh.sdk import Context, GCounter, PNCounter, System, action
from tests.unit.crdtmesh.sdk.deployments import deployment, release


@dataclass
class Bill:
    price: Decimal = Decimal(0)


def counting(state, name="visits", **options):
    system = System("shop")

    @system.actor(name, state=state, **options)
    class Visits:
        @action
        def add(self, ctx: Context) -> None:
            ctx.state.increment(1)

    return system


async def test_actor_keeps_its_formats_and_its_table_while_it_has_states():
    async with deployment(release(Bill)) as shop:
        await shop.put("tea", price="9.50")
        await shop.put("wine", price="120.00")
        await shop.deploy(counting(PNCounter))
        await shop.call("visits", "add", parent="")
        await shop.deploy(release(Bill, "unused"))
        await shop.deploy(release(Bill, "other"))

        assert ([{"name": "wine"}], 0) == await shop.mirrored("select name from cart where price > 10")
        assert ([{"value": 1}], 0) == await shop.mirrored("select value from visits")
        assert ([], 0) == await shop.mirrored("select name from sqlite_schema where name = 'unused'")


@pytest.mark.parametrize("options", [{}, {"name": "guests", "was": "visits"}])
async def test_another_crdt_type_is_refused_only_while_states_of_the_old_type_exist(options):
    async with deployment(counting(GCounter)) as shop, asyncio.timeout(30):
        await shop.deploy(counting(PNCounter))
        await shop.call("visits", "add", parent="")
        with pytest.raises(Exception, match="stored states have the type PNCounter, so as GCounter it would start"):
            await shop.deploy(counting(GCounter, **options))

        await shop.client.state.delete("shop", "visits", "PNCounter")
        await shop.deploy(counting(GCounter, **options))
