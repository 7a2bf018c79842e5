"""A retry that makes its request in another form writes once. One that means another request is not skipped."""

import asyncio
from dataclasses import field, make_dataclass

import pytest

from crdtmesh.sdk import Context, ORSet, Retry, action, listens
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import IgnoreFieldRequest
from tests.kinds.shop import booked, deploy, retry_dead_letters, shop, simulate, wait
from tests.programs.interrupted_jobs import FAULTS, Program, bookings, each_row

pytestmark = pytest.mark.slow


def bill(job):
    """The second run is on a release whose class has two more fields."""
    added = [("currency", str, "EUR"), ("notes", list, field(default_factory=list))]
    return make_dataclass("Bill", [("cents", int), *added * (job.runs > 1)])(500)


FORMS = {
    "added fields": bill,
    "number": lambda job: {"cents": 500.0 if job.runs == 1 else 500},
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", FAULTS)
def test_request_in_another_form_is_booked_once(fault):
    programs = {
        f"{name} at {target}": Program(
            each_row(lambda job, _, make=make: make(job), [0], through=target), [500], 1, "cents"
        )
        for name, make in FORMS.items()
        for target in ("account", "clerk")
    }

    assert {name: [500] for name in programs} == bookings(programs, fault)


def with_clerk():
    system, _ = shop()

    @system.actor("clerk")
    class Clerk:
        @action
        async def book(self, ctx: Context, item) -> None:
            await ctx.actor("shop", "account").book(item)

    @system.actor("tally", state=ORSet)
    class Tally:
        @action
        def book(self, ctx: Context, item) -> None:
            ctx.state.add(len(ctx.state))
            ctx.effect("account", "book", item, keep=True)

    return system


@pytest.mark.parametrize(("start", "target"), [("submit", "tally"), ("send", "account"), ("publish", "clerk")])
async def test_each_kind_of_task_recognizes_its_request(start, target):
    system = with_clerk()

    @system.actor("front")
    class Front:
        @listens("orders")
        @action(retry=Retry(attempts=2, backoff=30, repeat_calls=False))
        async def run(self, ctx: Context) -> None:
            await ctx.actor("shop", target).book(3.0 if ctx.attempt == 1 else 3)
            if ctx.attempt == 1:
                raise ConnectionError

    async with ActorTestKit.running(system) as kit:
        if start == "publish":
            await kit.publish("shop", "orders", keep=True)
        else:
            await getattr(kit, start)("shop", "front", "run", delay=1)
        await kit.advance("2m")

        assert 1 == len(await kit.invoke("shop", "account", "items"))


def release(*, has_tip, fails):
    system = with_clerk()
    bill_class = make_dataclass("Bill", [("cents", int), ("tip", int, field(default=0))][: 1 + has_tip])

    @system.actor("front")
    class Front:
        @action
        async def run(self, ctx: Context, bill: bill_class) -> None:
            await ctx.actor("shop", "clerk").book(bill.cents + getattr(bill, "tip", 0))
            if fails:
                raise ConnectionError

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("first_has_tip", "tip"), [(True, 0), (True, 50), (False, 50)])
def test_ignored_field_behind_a_stateless_actor_is_refused_if_it_changes_the_write(first_has_tip, tip):
    async def scenario(cluster):
        request = IgnoreFieldRequest(system="shop", actor="front", action="run", field="tip")
        await cluster.client().submit("shop", "front", "run", {"cents": 500, "tip": tip})
        await cluster.advance(10)
        if first_has_tip:
            await deploy(cluster, n1=release(has_tip=False, fails=False))
        await cluster.client().unary("Actors.IgnoreField", request, None)
        if not first_has_tip:
            await cluster.advance("2m")
            await deploy(cluster, n1=release(has_tip=True, fails=False))
        await retry_dead_letters(cluster)
        return await booked(cluster), [each.reason for each in await cluster.dead_letters()]

    items, reasons = simulate(release(has_tip=first_has_tip, fails=True), scenario)

    assert [500 + tip * first_has_tip] == items
    assert [True] * bool(tip) == ["another release" in each for each in reasons]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("target", ["account", "clerk"])
def test_stateful_retry_is_refused_if_its_state_has_changed_the_call(target):
    system = with_clerk()

    @system.actor("cart", state=dict)
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> None:
            ctx.state["item"] = item

        @action(retry=Retry(attempts=2, backoff=20))
        async def order(self, ctx: Context) -> None:
            await ctx.actor("shop", target).book(ctx.state["item"])
            if ctx.state["item"] == "tea":
                raise ConnectionError

    async def scenario(cluster):
        client = cluster.client()
        await client.invoke("shop", "cart", "put", "tea")
        await client.send("shop", "cart", "order", delay=0)
        await wait(3)
        await client.invoke("shop", "cart", "put", "jam")
        await cluster.advance("2m")
        [refused] = await cluster.dead_letters()
        assert "the caller's state has changed" in refused.reason
        await client.retry_calls(refused.id, force=True)
        assert ["tea"] == await booked(cluster)
        assert [] == await cluster.dead_letters()

    simulate(system, scenario)


def test_retry_waits_for_a_call_in_another_form_that_is_still_running():
    system, _ = shop()
    calls = []

    @system.actor("tally", state=ORSet)
    class Tally:
        @action
        async def add(self, ctx: Context, amount: float) -> int:
            await asyncio.sleep(3)
            ctx.state.add(len(ctx.state))
            return len(ctx.state)

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=2, backoff=0.5))
        async def run(self, ctx: Context) -> int:
            tally = ctx.actor("shop", "tally")
            if ctx.attempt == 1:
                calls.append(asyncio.ensure_future(tally.add(3.0)))
                await asyncio.sleep(1)
                raise ConnectionError
            return await tally.add(3)

    async def scenario(cluster):
        return await (await cluster.client().submit("shop", "front", "run")).result()

    assert 1 == simulate(system, scenario)


@pytest.mark.long
def test_retry_after_a_deletion_does_not_reach_a_new_instance():
    system, _ = shop()

    @system.actor("wallet", unnamed=True, state=dict)
    class Wallet:
        @action
        def deposit(self, ctx: Context) -> None:
            ctx.state["cents"] = 100

        @action
        def close(self, ctx: Context) -> int:
            ctx.delete()
            return ctx.state.get("cents", 0)

    async def scenario(cluster):
        wallet, paid = {"parent": "wallet"}, []
        for operation_id in ("first", "first", "second"):
            await cluster.client().invoke("shop", "ann", "deposit", operation_id=operation_id, **wallet)
            paid.append(await cluster.client().invoke("shop", "ann", "close", **wallet))
            await wait(30)
        return paid

    assert [100, 0, 100] == simulate(system, scenario, count=3)
