"""Sales whose stock is at an absent node, or belongs to an earlier run of the till."""

import pytest

from crdtmesh.sdk import BoundedCounter, Context, Retry, RightsUnreachable, System, Undone, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


def shop(sales):
    system = System("shop")
    retry = Retry(attempts=30, backoff="2s", max_backoff="2s", on=(RightsUnreachable, Undone))

    @system.actor("stock", state=BoundedCounter)
    class Stock:
        @action(retry=retry)
        def sell(self, ctx: Context, count: int) -> None:
            sales.append(count)
            ctx.state.decrement(count)

    @system.actor("till")
    class Till:
        @action(retry=retry)
        def forward(self, ctx: Context, count: int) -> None:
            ctx.forward("stock", "sell")

        @action(retry=retry)
        async def nest(self, ctx: Context, count: int) -> None:
            await ctx.actor(Stock, "stock").sell(count)

    return system


def stock_at(cluster, node):
    return cluster.client(node).counter("shop", "stock", kind="BoundedCounter")


@pytest.mark.long
def test_policy_that_names_the_error_sells_once_when_the_stock_is_back():
    sales = []

    @simulated(shop(sales), seeds=[1])
    async def scenario(cluster):
        await stock_at(cluster, "n3").increment(100)
        await cluster.advance(1)
        cluster.crash("n3")
        await cluster.advance(6)
        client = cluster.client("n1")
        await client.send("shop", "stock", "sell", 500, delay=0)
        await cluster.advance(1)  # so that no failure of an earlier turn undoes it, which the policy would retry
        for count, target in [(1, ("stock", "sell")), (4, ("till", "forward")), (16, ("till", "nest"))]:
            await client.send("shop", *target, count, delay=0)
        await client.submit("shop", "till", "forward", 8)
        await client.submit("shop", "till", "nest", 2)
        await cluster.advance(10)
        assert {1, 2, 4, 8, 16} == {count for count in sales if sales.count(count) > 1}
        await cluster.recover()
        await cluster.advance(15)
        assert 100 - 31 == await stock_at(cluster, "n1").get()
        assert 1 == len(await cluster.dead_letters())  # sold out

    scenario()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("holder", "cause"), [("n1", "its own share of 100 waits"), ("n2", "has no majority")])
def test_till_that_restarts_offline_names_the_cause_and_does_not_suggest_reclaim(holder, cause):
    @simulated(shop([]), seeds=[1])
    async def scenario(cluster):
        await stock_at(cluster, holder).increment(100)
        await cluster.advance(1)
        cluster.partition("n1")
        cluster.crash("n1")
        cluster.restart("n1")
        await cluster.advance(10)
        with pytest.raises(RightsUnreachable, match=f"{cause}.*disk_never_copied") as raised:
            await cluster.client("n1").invoke("shop", "stock", "sell", 1)
        assert "reclaim" not in str(raised.value)
        await cluster.recover()
        await cluster.advance(5)
        await cluster.client("n1").invoke("shop", "stock", "sell", 1)

    scenario()
