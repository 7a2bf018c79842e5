"""A nested call reaches a stateless actor, which pipes to a ledger. Its caller then fails once, and is retried."""

import pytest

from crdtmesh.sdk import Context, Retry, System, action
from crdtmesh.testing import ActorTestKit

pytestmark = pytest.mark.slow


async def booked(kind, *, prices=(5, 5), repeat_calls=False):
    system, quotes = System("shop"), iter(prices)

    @system.actor("ledger", state=dict)
    class Ledger:
        @action
        def book(self, ctx: Context, cents: int) -> None:
            ctx.state.setdefault("booked", []).append(cents)

    @system.actor("pricing")
    class Pricing:
        @action
        def bill(self, ctx: Context) -> int:
            return ctx.pipe("ledger", "book", next(quotes))

    @system.actor("orders")
    class Orders:
        @action(retry=Retry(attempts=2, backoff="1h", repeat_calls=repeat_calls))
        async def place(self, ctx: Context) -> None:
            await ctx.actor(Pricing, "pricing").bill()
            if ctx.attempt == 1:
                raise ConnectionError("the mail server is down")

    async with ActorTestKit.running(system, timeout=120) as kit:
        await (kit.submit if kind == "job" else kit.send)("shop", "orders", "place", delay=0)
        await kit.advance("2h")

        assert [] == await kit.kept_calls()
        return (await kit.invoke("shop", "ledger", "get"))["booked"]


@pytest.mark.parametrize("kind", ["durable call", "job"])
async def test_route_behind_a_nested_call_is_applied_once_in_a_late_retry(kind):
    assert [5] == await booked(kind)


async def test_route_behind_a_nested_call_is_a_new_call_if_it_pipes_another_result():
    assert [5, 7] == await booked("job", prices=(5, 7))


async def test_route_behind_a_nested_call_is_applied_again_with_repeat_calls():
    assert [5, 5] == await booked("job", repeat_calls=True)


@pytest.mark.parametrize("declared_by", ["front", "checkout"])
async def test_saga_behind_a_nested_call_and_a_forward_reserves_again_with_repeat_calls(declared_by):
    system, outages = System("shop"), ["bank"]
    policies = {declared_by: Retry(repeat_calls=True)}

    @system.actor("seats", state=dict)
    class Seats:
        @action
        def add(self, ctx: Context, count: int) -> None:
            ctx.state["reserved"] = ctx.state.get("reserved", 0) + count

    @system.actor("checkout")
    class Checkout:
        @action(retry=policies.get("checkout"))
        async def buy(self, ctx: Context) -> None:
            await ctx.actor(Seats, "seats").add(1)
            if outages:
                await ctx.actor(Seats, "seats").add(-1)
                raise ConnectionError(f"the {outages.pop()} is down")

    @system.actor("front")
    class Front:
        @action(retry=policies.get("front"))
        def buy(self, ctx: Context) -> None:
            return ctx.forward("checkout", "buy")

    @system.actor("orders")
    class Orders:
        @action(retry=Retry(attempts=2))
        async def place(self, ctx: Context) -> None:
            await ctx.actor(Front, "front").buy()

    async with ActorTestKit.running(system, timeout=120) as kit:
        await kit.submit("shop", "orders", "place")
        await kit.advance("1m")

        assert {"reserved": 1} == await kit.invoke("shop", "seats", "get")
