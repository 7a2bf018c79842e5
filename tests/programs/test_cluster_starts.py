"""An eager actor's first call renews its ballot, and a retry whose route has no host gets another error."""

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing import simulated

shop, till_only = System("shop"), System("shop")


class Till:
    @action
    def sell(self, ctx: Context, cents: int) -> int:
        ctx.state["sales"] = ctx.state.get("sales", 0) + 1
        return ctx.forward("ledger", "book")


for system in (shop, till_only):
    system.actor("till", state=dict)(type("Till", (Till,), {}))


@shop.actor("ledger", state=dict)
class Ledger:
    @action
    def book(self, ctx: Context, cents: int) -> int:
        ctx.state["cents"] = ctx.state.get("cents", 0) + cents
        return ctx.state["cents"]


@simulated(till_only, seeds=1)
async def test_sale_is_retried_until_the_target_of_its_forward_is_deployed(cluster):
    client = cluster.client()

    async def sell():
        try:
            return await client.invoke("shop", "till", "sell", 5, operation_id="sale-1")
        except CallError as error:
            return error.outcome

    assert "unknown" == await sell()
    assert "unknown" == await sell()
    cluster.restart("n3.host", shop)
    await cluster.advance(5)

    assert 5 == await sell()
    assert {"sales": 1} == (await client.state.get("shop", "till")).value
