"""Which nested calls a retry applies again: behind routes, in dead letters, and beside much other work."""

import asyncio
from collections import Counter
from dataclasses import dataclass

import pytest

from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.runtime.state import held_ids, state_lineage
from crdtmesh.sdk import Context, LWWMap, Retry, RetryAfter, System, action, applies, follows
from crdtmesh.testing import ActorTestKit

pytestmark = pytest.mark.slow

WINDOW = 8


class Shop:
    """`orders` takes items from `stock`, and then fails for the items in `declined`."""

    def __init__(self, *, state=dict, attempts=1, repeat_calls=False):
        self.system = system = System("shop")
        self.declined, self.taken = set(), Counter()
        self.checkpoint = 0
        shop, retry = self, Retry(attempts, backoff=1, repeat_calls=repeat_calls)

        @system.actor("stock", state=state)
        class Stock:
            @action
            def take(self, ctx: Context, item: str) -> None:
                shop.taken[item] += 1
                ctx.state["last"] = item

        @system.actor("orders")
        class Orders:
            @action(retry=retry)
            async def place(self, ctx: Context, item: str) -> None:
                await ctx.actor(Stock, "stock").take(item)
                if item in shop.declined:
                    raise ConnectionError("the bank is down")

            @action(retry=retry)
            async def import_rows(self, ctx: Context, count: int) -> None:
                # A batch is repeated as a whole, so a retry makes some of its calls again.
                for start in range(shop.checkpoint, count, 100):
                    if start and "import" in shop.declined and start + 100 >= count:
                        shop.declined.remove("import")
                        await ctx.actor(Stock, "stock").take(f"row {start}")
                        raise ConnectionError("the file server is down")
                    rows = range(start, start + 100)
                    await asyncio.gather(*[ctx.actor(Stock, "stock").take(f"row {row}") for row in rows])
                    shop.checkpoint = start + 100

            @action(retry=retry)
            async def call_back(self, ctx: Context, item: str) -> None:
                await ctx.actor(Orders, "orders").place(item)

        @system.actor("front")
        class Front:
            @action(retry=Retry(attempts, backoff=1))
            def place(self, ctx: Context, item: str):
                return ctx.forward("orders", "place")

            @action
            def call_back(self, ctx: Context, item: str):
                return ctx.forward("orders", "call_back")

        @system.actor("desk", state=dict)
        class Desk:
            @action(retry=Retry(attempts, backoff=1))
            def place(self, ctx: Context, item: str):
                return ctx.forward("orders", "place")

    def running(self):
        return ActorTestKit.running(self.system, timeout=120)


async def begin(kit, kind, item, actor="orders"):
    if kind == "job":
        await kit.submit("shop", actor, "place", item, job_id=item)
    else:
        await kit.send("shop", actor, "place", item, call_id=item, delay=0)
    await kit.advance("1m")


async def retry(kit, *names, force=False):
    await kit.retry_calls(*names, force=force)
    await kit.advance("1m")


async def reasons(kit):
    return {letter.id: letter.reason for letter in await kit.dead_letters()}


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", WINDOW)
    monkeypatch.setattr(operation_ids, "OPERATION_IDS_PER_KEY_MAX", WINDOW)
    monkeypatch.setattr(operation_ids, "PRUNE_EVERY", 2)
    monkeypatch.setattr(operation_ids, "HOLDS_MAX", 4 * WINDOW)
    monkeypatch.setattr(held_ids, "HELD_MAX", 2 * WINDOW)
    monkeypatch.setattr(held_ids, "_LONG_JOB_HOLDS", WINDOW // 2)


ORIGINS = [("call", "orders"), ("job", "orders"), ("call", "front"), ("job", "front"), ("call", "desk")]


@pytest.mark.parametrize(("kind", "actor"), ORIGINS)
@pytest.mark.parametrize("repeat_calls", [False, True])
async def test_each_attempt_after_an_exception_repeats_calls_only_if_declared(kind, actor, repeat_calls):
    shop = Shop(attempts=2, repeat_calls=repeat_calls)
    shop.declined.add("seat")
    async with shop.running() as kit:
        await begin(kit, kind, "seat", actor)
        assert (2 if repeat_calls else 1) == shop.taken["seat"]

        await retry(kit, "seat")
        await retry(kit, "seat")
        assert (6 if repeat_calls else 1) == shop.taken["seat"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("state", [dict, LWWMap])
@pytest.mark.parametrize("actor", ["orders", "front"])
async def test_finished_jobs_do_not_displace_the_id_of_an_open_job(state, actor, small_limits):
    shop = Shop(state=state)
    shop.declined.add("piano")
    async with shop.running() as kit:
        await begin(kit, "job", "piano", actor)
        for number in range(5 * WINDOW):
            await begin(kit, "job", f"milk {number}")
        shop.declined.clear()
        await retry(kit, "piano")

        assert {} == await reasons(kit)
    assert 1 == shop.taken["piano"]


@pytest.mark.parametrize("state", [dict, LWWMap])
async def test_long_job_resumes_and_displaces_no_other_work(state, small_limits, monkeypatch):
    monkeypatch.setattr(operation_ids, "JOB_HOLDS_MAX", WINDOW)
    shop, count = Shop(state=state), 200
    shop.declined |= {"piano", "harp", "import"}
    async with shop.running() as kit:
        await begin(kit, "call", "piano")
        await begin(kit, "job", "harp")
        await kit.advance("1h")
        await kit.submit("shop", "orders", "import_rows", count, job_id="import")
        await kit.advance("1h")
        assert {"piano", "harp", "import"} == (await reasons(kit)).keys()

        shop.declined.clear()
        await retry(kit, "import", "piano", "harp")
        assert {} == await reasons(kit)
    assert count + 2 == len(shop.taken)
    assert {1} == set(shop.taken.values())


async def test_routed_job_may_call_its_own_actor():
    shop = Shop()
    async with shop.running() as kit:
        await kit.submit("shop", "front", "call_back", "milk")
        await kit.advance("1m")

        assert {} == await reasons(kit)
    assert 1 == shop.taken["milk"]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("kind", "actor"), ORIGINS)
async def test_nested_call_of_a_dead_letter_whose_hold_was_displaced_runs_only_if_forced(kind, actor, small_limits):
    shop = Shop()
    items = [f"item {number}" for number in range(2 * WINDOW + 2)]
    shop.declined.update(items)
    async with shop.running() as kit:
        for item in items:
            await begin(kit, kind, item, actor)
        shop.declined.clear()
        await retry(kit, *items)

        refused = await reasons(kit)
        assert set(items[:2]) == refused.keys()
        assert all("may have applied" in reason and "--force" in reason for reason in refused.values())
        assert {1} == set(shop.taken.values())

        await retry(kit, *refused, force=True)
        assert {} == await reasons(kit)
    assert [2, 2, 1] == [shop.taken[item] for item in items[:3]]


@pytest.mark.parametrize("repeat_calls", [False, True])
async def test_displaced_holds_refuse_neither_later_dead_letters_nor_declared_repeats(repeat_calls, small_limits):
    shop = Shop(repeat_calls=repeat_calls)
    items = [f"item {number}" for number in range(2 * WINDOW + 1)]
    shop.declined.update(items)
    async with shop.running() as kit:
        for item in items:
            await begin(kit, "call", item)
        shop.declined.clear()
        retried = items[0] if repeat_calls else items[-1]
        await retry(kit, retried)

        assert retried not in await reasons(kit)


async def test_quota_with_repeat_calls_is_asked_again_after_retry_after():
    system, sent = System("shop"), []

    @system.actor("quota", state=dict)
    class Quota:
        @action
        def take(self, ctx: Context) -> bool:
            hour = f"{ctx.now:%Y-%m-%d %H}"
            ctx.state = {hour: ctx.state.get(hour, 0) + 1}
            return ctx.state[hour] <= 2

    @system.actor("mailer")
    class Mailer:
        @action(retry=Retry(repeat_calls=True))
        async def mail(self, ctx: Context, letter: int) -> None:
            if not await ctx.actor(Quota, "quota").take():
                raise RetryAfter("1h")
            sent.append(letter)

    async with ActorTestKit.running(system) as kit:
        for letter in range(5):
            await kit.send("shop", "mailer", "mail", letter, delay=0)
        await kit.advance("3h")

    assert list(range(5)) == sorted(sent)


@dataclass
class Sold:
    item: str


def shipping(taken, outages, *, is_durable):
    """A projection takes each sold item from the stock, and then fails during an outage."""
    system = System("shop")

    @system.actor("order", state=dict, history="30d")
    class Order:
        @action
        def sell(self, ctx: Context, item: str) -> None:
            ctx.emit(Sold(item))

        @applies
        def sold(self, state: dict, event: Sold) -> None:
            state["item"] = event.item

    @system.actor("stock", state=dict)
    class Stock:
        @action
        def take(self, ctx: Context, item: str) -> None:
            taken[item] += 1

    @system.actor("shipping", state=dict)
    class Shipping:
        @follows("order")
        async def sold(self, ctx: Context, event: Sold) -> None:
            if is_durable:
                ctx.effect("stock", "take", event.item, keep=True)
            else:
                await ctx.actor(Stock, "stock").take(event.item)
            if outages:
                raise ConnectionError("the mail server is down")
            ctx.state[event.item] = "shipped"

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_durable", [False, True])
async def test_event_that_is_stuck_beyond_the_window_writes_once(is_durable):
    taken, outages = Counter(), ["mail"]
    async with ActorTestKit.running(shipping(taken, outages, is_durable=is_durable), timeout=120) as kit:
        await kit.invoke("shop", "order", "sell", "milk")
        await kit.advance("25m")
        outages.clear()
        await kit.advance("1m")

        assert {"milk": "shipped"} == await kit.invoke("shop", "shipping", "get")
    assert {"milk": 1} == taken


async def test_rebuild_makes_the_nested_calls_of_all_events_again():
    taken = Counter()
    async with ActorTestKit.running(shipping(taken, [], is_durable=False), timeout=120) as kit:
        for item in ("milk", "tea"):
            await kit.invoke("shop", "order", "sell", item)
        await kit.advance("1m")
        for count in (2, 3):
            await kit.delete("shop", "shipping")
            await kit.advance("1m")

            assert {"milk": count, "tea": count} == taken
