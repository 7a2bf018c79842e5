"""A projection's owner now scans the sources in slices, with pauses. The test kit's clock does not move meanwhile."""

from crdtmesh.sdk import Context, System, action, follows
from crdtmesh.testing import ActorTestKit

ORDERS = 300


async def test_deleted_projection_has_all_events_again_when_the_kit_has_settled():
    system = System("shop")

    @system.actor("order", unnamed=True, state=dict, history="30d")
    class Order:
        @action
        def place(self, ctx: Context, cents: int) -> None:
            ctx.state["cents"] = cents

    @system.actor("turnover", state=dict)
    class Turnover:
        @follows("order", from_start=True)
        def count(self, ctx: Context, cents: int) -> None:
            counted.append(cents)
            ctx.state["cents"] = ctx.state.get("cents", 0) + cents

    counted = []
    async with ActorTestKit.running(system) as kit:
        for number in range(ORDERS):
            await kit.actor(Order, f"order-{number}").place(1)
        await kit.settle()
        await kit.state.delete("shop", "turnover")
        await kit.settle()

        assert 2 * ORDERS == len(counted)
        assert {"cents": ORDERS} == (await kit.state.get("shop", "turnover")).value
