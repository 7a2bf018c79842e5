"""The option `ttl` of a template, as an application sees it through the test kit."""

from datetime import timedelta

import pytest

from crdtmesh.common.durations import duration_ms
from crdtmesh.sdk import (
    BoundedCounter,
    Context,
    DefinitionError,
    ORSet,
    RetryAfter,
    System,
    action,
    follows,
    listens,
    timer,
)
from crdtmesh.testing import ActorTestKit

CART = {"parent": "cart"}
STATES = pytest.mark.parametrize(
    "options",
    [{"state": ORSet}, {"state": dict, "revisions": 2}, {"state": dict, "placement": "available"}],
    ids=["crdt", "single-writer", "available"],
)


def shop(seen=None, **options):
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> None:
            if isinstance(ctx.state, dict):
                ctx.state[item] = 1
            else:
                ctx.state.add(item)

        @action
        def items(self, ctx: Context) -> list[str]:
            return sorted(ctx.state)

        @timer(every=600)
        def remind(self, ctx: Context) -> None:
            if seen is not None:
                seen.append("reminder")

        @listens("offers")
        def offer(self, ctx: Context, text: str) -> None:
            if seen is not None:
                seen.append(text)

    system = System("shop")
    system.actor("cart", unnamed=True, **{"ttl": "1h", **options})(Cart)
    return system


async def names(kit):
    return [each.name for each in await kit.instances("shop", **CART)]


@STATES
@pytest.mark.slow
async def test_instance_ends_one_ttl_after_its_last_change_and_reads_do_not_count(options):
    seen = []
    async with ActorTestKit.running(shop(seen, **options)) as kit:
        await kit.invoke("shop", "ann", "put", "milk", **CART)
        await kit.advance("50m")
        await kit.invoke("shop", "ann", "put", "tea", **CART)
        await kit.advance("59m")
        assert ["milk", "tea"] == await kit.invoke("shop", "ann", "items", operation_id="read", **CART)
        assert ["ann"] == await names(kit)

        await kit.advance("65s")
        assert [] == await names(kit)
        assert [] == [entry async for entry in kit.state.list("shop", "")]
        seen.clear()
        await kit.publish("shop", "offers", "sale", keep=True)
        await kit.advance("1h")
        assert [] == seen

        await kit.invoke("shop", "ann", "put", "jam", **CART)
        await kit.publish("shop", "offers", "sale", keep=True)
        await kit.advance("11m")
        assert ["jam"] == await kit.invoke("shop", "ann", "items", **CART)
        assert ["sale", "reminder"] == seen


@STATES
@pytest.mark.slow
async def test_instance_without_a_state_ends_one_ttl_after_its_creation(options):
    async with ActorTestKit.running(shop(**options)) as kit:
        await kit.spawn("shop", "ann", **CART)
        await kit.invoke("shop", "bob", "items", **CART)
        await kit.advance("59m")
        await kit.invoke("shop", "bob", "items", **CART)
        assert ["ann", "bob"] == await names(kit)
        await kit.advance("65s")
        assert [] == await names(kit)


@STATES
@pytest.mark.slow
async def test_delayed_call_creates_an_expired_instance_again(options):
    async with ActorTestKit.running(shop(**options)) as kit:
        await kit.invoke("shop", "ann", "put", "milk", **CART)
        await kit.send("shop", "ann", "put", "tea", delay=5_400, **CART)
        await kit.advance("80m")
        assert [] == await names(kit)
        await kit.advance("20m")
        assert ["ann"] == await names(kit)
        assert ["tea"] == await kit.invoke("shop", "ann", "items", **CART)


@STATES
@pytest.mark.slow
async def test_deleted_instance_does_not_come_back(options):
    async with ActorTestKit.running(shop(**options)) as kit:
        await kit.invoke("shop", "ann", "put", "milk", **CART)
        await kit.delete("shop", "ann", **CART)
        await kit.advance("30s")
        assert [] == await names(kit)
        assert [] == [entry.key async for entry in kit.state.list("_mesh", "") if "ann" in entry.key]


@pytest.mark.slow
async def test_message_that_waits_at_the_expiry_is_still_delivered():
    attempts = []
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict, ttl=10)
    class Cart:
        @listens("offers")
        def offer(self, ctx: Context, text: str) -> None:
            attempts.append(text)
            if len(attempts) == 1:
                raise RetryAfter(60)
            ctx.state[text] = 1

    async with ActorTestKit.running(system) as kit:
        await kit.spawn("shop", "ann", **CART)
        await kit.publish("shop", "offers", "sale", keep=True)
        await kit.advance("30s")
        assert [] == await names(kit)
        await kit.advance("35s")
        assert ["sale", "sale"] == attempts
        assert ["ann"] == await names(kit)


@pytest.mark.parametrize("ttl", ["90s", 90, timedelta(seconds=90)])
def test_ttl_is_a_text_a_number_of_seconds_or_a_timedelta(ttl):
    assert 90_000 == duration_ms(shop(state=dict, ttl=ttl).actors["cart"].settings["crdtmesh.ttl"])


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"state": dict, "history": "1d"}, "history"),
        ({}, "no state"),
        ({"state": BoundedCounter}, "BoundedCounter"),
        ({"state": "BoundedCounter"}, "BoundedCounter"),
        ({"state": dict, "ttl": 0}, "1 ms or more"),
        ({"state": dict, "ttl": "soon"}, "length of time"),
    ],
)
def test_ttl_is_refused_for_a_template_that_cannot_expire(options, cause):
    with pytest.raises(DefinitionError, match=cause):
        shop(**options)


def test_ttl_is_refused_for_a_named_actor_and_a_projection():
    class Audit:
        @follows("cart")
        def count(self, ctx: Context, event) -> None:
            pass

    with pytest.raises(DefinitionError, match="unnamed=True"):
        System("shop").actor("audit", state=dict, ttl=5)
    with pytest.raises(DefinitionError, match="@follows"):
        System("shop").actor("audit", state=dict, unnamed=True, ttl=5)(Audit)


def checkout(outages, charges):
    """Returns a shop whose carts pipe their items to a warehouse, which raises the first of `outages`."""
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict, ttl="1m")
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> None:
            ctx.state[item] = 1

        @action
        def check_out(self, ctx: Context) -> list[str]:
            items = sorted(ctx.state)
            charges.append(items)
            ctx.state.clear()
            ctx.state["paid"] = 1
            return ctx.pipe("warehouse", "ship", items)

        @action
        def items(self, ctx: Context) -> list[str]:
            return sorted(ctx.state)

    @system.actor("till", state=dict)
    class Till:
        @action
        def close(self, ctx: Context) -> None:
            return ctx.forward("ann", "check_out", parent="cart")

    @system.actor("warehouse", state=dict)
    class Warehouse:
        @action
        def ship(self, ctx: Context, items: list[str]) -> None:
            if outages:
                raise outages[0]
            ctx.state.setdefault("orders", []).append(items)

    return system


@pytest.mark.slow
@pytest.mark.parametrize("error", [RetryAfter("20m"), ConnectionError("down")], ids=["postponed", "dead letter"])
@pytest.mark.parametrize(
    ("call", "options"), [(("ann", "check_out"), CART), (("till", "close"), {})], ids=["pin", "hold"]
)
async def test_expired_state_stays_hidden_until_the_work_that_it_has_applied_has_ended(call, options, error):
    outages, charges = [error], []
    async with ActorTestKit.running(checkout(outages, charges)) as kit:
        await kit.invoke("shop", "ann", "put", "milk", **CART)
        await kit.send("shop", *call, call_id="check-out", **options)
        await kit.advance("19m")
        assert [] == await kit.invoke("shop", "ann", "items", **CART)
        outages.clear()
        for row in await kit.dead_letters():
            await kit.retry_calls(row.id)
        await kit.advance("15m")
        assert [["milk"]] == charges
        assert {"orders": [["milk"]]} == await kit.invoke("shop", "warehouse", "get")
        assert [] == await names(kit)
