"""An instance that starts again, after an expiry or after `ctx.delete()`, as an application sees it in both kits."""

import asyncio

import pytest

from crdtmesh.sdk import CallError, Context, LWWMap, ORSet, Refused, RetryAfter, System, action, listens, timer
from crdtmesh.testing import ActorTestKit

CART = {"parent": "cart"}
KITS = pytest.mark.parametrize("kit_of", [ActorTestKit, pytest.param(ActorTestKit.running, marks=pytest.mark.slow)])
STATES = pytest.mark.parametrize(
    "options",
    [{"state": LWWMap}, {"state": dict}, {"state": dict, "placement": "available"}],
    ids=["crdt", "single-writer", "available"],
)


class Shop:
    """Carts that begin with a bag. `seen` lists the runs of their timers, subscribers and closing handlers."""

    def __init__(self, *, timer_s=600, **options):
        self.seen = seen = []
        self.outages = outages = []
        self.gate = gate = asyncio.Event()
        self.system = System("shop")

        @self.system.actor("cart", **{"unnamed": True, "state": dict, **options})
        class Cart:
            is_used = False

            @action
            def init(self, ctx: Context) -> None:
                if "bag" not in ctx.state:
                    ctx.state["bag"] = 1

            @action
            def put(self, ctx: Context, item: str) -> list[str]:
                self.is_used = True
                ctx.state[item] = 1
                return sorted(ctx.state)

            @action
            def items(self, ctx: Context) -> list[str]:
                return sorted(ctx.state)

            @action
            def used(self, ctx: Context) -> bool:
                return self.is_used

            @action
            def refuse(self, ctx: Context) -> None:
                raise Refused("closed")

            @action
            async def close(self, ctx: Context, how: str = "") -> list[str]:
                items = sorted(ctx.state)
                seen.append("close")
                ctx.delete()
                ctx.state = None
                if how == "fails":
                    raise Refused("unpaid")
                if how == "waits":
                    await gate.wait()
                if how == "sends":
                    ctx.effect("warehouse", "ship", items, keep=True)
                return ctx.pipe("warehouse", "ship", items) if how == "pipes" else items

            @timer(every=timer_s)
            def remind(self, ctx: Context) -> None:
                seen.append("reminder")

            @listens("offers")
            def offer(self, ctx: Context, text: str) -> None:
                seen.append(text)

        @self.system.actor("warehouse", state=dict)
        class Warehouse:
            @action
            def ship(self, ctx: Context, items: list[str]) -> None:
                if outages:
                    raise outages[0]
                ctx.state.setdefault("orders", []).append(items)


async def call(kit, name, argument=None, **options):
    return await kit.invoke("shop", "ann", name, argument, **{**CART, **options})


async def names(kit):
    return [each.name for each in await kit.instances("shop", **CART)]


async def read_until_expired(kit):
    """Keeps the activation of a cart with a ttl of 12 s alive, until its state is hidden and not yet removed."""
    await call(kit, "put", "milk")
    for _ in range(2):
        await kit.advance("5s")
        await call(kit, "items")
    await kit.advance("3s")


# --- after an expiry


@STATES
@pytest.mark.slow
async def test_call_just_after_the_ttl_runs_init(options):
    async with ActorTestKit.running(Shop(ttl="12s", **options).system) as kit:
        await read_until_expired(kit)
        assert ["bag", "tea"] == await call(kit, "put", "tea")
        await kit.advance("8s")
        assert ["ann"] == await names(kit)
        assert ["bag", "tea"] == await call(kit, "items")


@STATES
@pytest.mark.slow
@pytest.mark.parametrize("is_active", [True, False])
async def test_failed_call_just_after_the_ttl_stores_nothing(options, is_active):
    async with ActorTestKit.running(Shop(ttl="12s", **options).system) as kit:
        if is_active:
            await read_until_expired(kit)
        else:
            await call(kit, "put", "milk")
            await kit.advance("13s")
        with pytest.raises(Refused):
            await call(kit, "refuse")
        await kit.advance("6s")
        assert [] == await names(kit)


@STATES
@pytest.mark.slow
async def test_timer_does_not_start_an_expired_instance_again(options):
    async with ActorTestKit.running(Shop(ttl="5s", timer_s=0.5, **options).system) as kit:
        await call(kit, "put", "milk")
        await kit.advance("9s")
        assert [] == await names(kit)


# --- ctx.delete()


@KITS
async def test_call_after_a_deletion_starts_a_new_instance(kit_of):
    async with kit_of(Shop().system) as kit:
        for item in ("milk", "tea"):
            assert not await call(kit, "used")
            await call(kit, "put", item)
            assert ["bag", item] == await call(kit, "close")


@KITS
async def test_turn_that_fails_deletes_nothing(kit_of):
    async with kit_of(Shop().system) as kit:
        await call(kit, "put", "milk")
        with pytest.raises(Refused):
            await call(kit, "close", "fails")
        assert ["bag", "milk"] == await call(kit, "items")


@KITS
async def test_later_turns_in_flight_are_undone_by_a_deletion(kit_of):
    shop = Shop()
    async with kit_of(shop.system) as kit:
        await call(kit, "put", "milk")
        calls = [asyncio.ensure_future(each) for each in (call(kit, "close", "waits"), call(kit, "put", "tea"))]
        while "close" not in shop.seen:  # noqa: ASYNC110 - both calls are sent in the same loop iteration
            await asyncio.sleep(0)
        shop.gate.set()
        assert ["bag", "milk"] == await calls[0]
        with pytest.raises(CallError, match="deleted the instance") as undone:
            await calls[1]
        assert "undone" == undone.value.code
        assert ["bag"] == await call(kit, "items")


@KITS
async def test_calls_that_are_queued_after_a_deletion_do_not_start(kit_of):
    shop = Shop()
    async with kit_of(shop.system) as kit:
        await call(kit, "put", "milk")
        clicks = asyncio.gather(*[call(kit, "close", "waits") for _ in range(3)], return_exceptions=True)
        while "close" not in shop.seen:  # noqa: ASYNC110 - all calls are sent in the same loop iteration
            await asyncio.sleep(0)
        await kit.invoke("shop", "warehouse", "ship", [])  # on a busy machine, the later clicks are still in transit
        shop.gate.set()
        _, *later = await clicks
        assert ["undone", "undone"] == [error.code for error in later]
        assert ["close"] == shop.seen
        assert ["bag", "tea"] == await call(kit, "put", "tea")


@pytest.mark.slow
@pytest.mark.parametrize("ttl", [None, "1h"])
async def test_record_timers_and_subscriptions_are_gone_when_the_caller_gets_its_reply(ttl):
    shop = Shop(ttl=ttl, timer_s=60)
    async with ActorTestKit.running(shop.system) as kit:
        await call(kit, "put", "milk")
        await call(kit, "close")
        assert [] == await names(kit)
        await kit.publish("shop", "offers", "sale", keep=True)
        await kit.advance("2m")
        assert ["close"] == shop.seen
        await call(kit, "put", "tea")
        await kit.publish("shop", "offers", "sale", keep=True)
        await kit.advance("90s")
        assert ["close", "sale", "reminder"] == shop.seen
        assert ["ann"] == await names(kit)


@pytest.mark.slow
async def test_deletion_as_the_first_call_leaves_no_instance():
    async with ActorTestKit.running(Shop().system) as kit:
        assert ["bag"] == await call(kit, "close")
        assert [] == await names(kit)


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"existing": True}, {"parent": ""}], ids=["plain", "existing", "bare name"])
async def test_retry_of_a_deletion_gets_its_result_and_creates_nothing(options):
    shop = Shop()
    async with ActorTestKit.running(shop.system) as kit:
        await call(kit, "put", "milk")
        for _ in range(3):
            assert ["bag", "milk"] == await call(kit, "close", operation_id="close-1", **options)
            await kit.advance("1m")
        assert ["close"] == shop.seen
        assert [] == await names(kit)


@pytest.mark.slow
async def test_retry_of_a_deletion_spares_a_successor_even_after_another_has_expired():
    async with ActorTestKit.running(Shop(ttl="1m").system) as kit:
        await call(kit, "put", "milk")
        await call(kit, "close", operation_id="close-1")
        await kit.advance("1m")
        await call(kit, "put", "tea")
        await kit.advance("2m")
        await call(kit, "put", "jam")
        assert ["bag", "milk"] == await call(kit, "close", operation_id="close-1")
        assert ["bag", "jam"] == await call(kit, "items")


@pytest.mark.slow
async def test_instance_that_a_read_creates_after_a_deletion_stays():
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict)
    class Cart:
        @action
        def items(self, ctx: Context) -> None: ...

        @action
        def close(self, ctx: Context) -> None:
            ctx.delete()

    async with ActorTestKit.running(system) as kit:
        await call(kit, "close", operation_id="close-1")
        await call(kit, "items")
        await kit.advance("1m")
        assert ["ann"] == await names(kit)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["sends", "pipes"])
async def test_effects_of_a_durable_deletion_happen_once_although_their_target_is_away(how):
    shop = Shop()
    shop.outages.append(RetryAfter("15m"))
    async with ActorTestKit.running(shop.system) as kit:
        await call(kit, "put", "milk")
        await kit.send("shop", "ann", "close", how, call_id="close", existing=True, **CART)
        await kit.advance("14m")
        assert [] == await names(kit)
        shop.outages.clear()
        await kit.advance("2m")
        assert ["close"] == shop.seen
        assert {"orders": [["bag", "milk"]]} == await kit.invoke("shop", "warehouse", "get")


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"unnamed": False}, "not an instance"),
        ({"state": None}, "no single-writer state"),
        ({"state": ORSet}, "no single-writer state"),
        ({"placement": "available"}, "without a majority"),
        ({"write": "local"}, "without a majority"),
        ({"history": "1d"}, "history"),
    ],
)
async def test_deletion_names_why_an_actor_cannot_delete_itself(options, cause):
    system = System("shop")

    @system.actor("cart", **{"unnamed": True, "state": dict, **options})
    class Cart:
        @action
        def close(self, ctx: Context) -> None:
            ctx.delete()

    address = {"actor": "ann", **CART} if options.get("unnamed", True) else {"actor": "cart"}
    with pytest.raises(CallError, match=f"TypeError: ctx.delete: .*{cause}"):
        await ActorTestKit(system).invoke("shop", action="close", **address)
