"""Retries of a job whose nested call differs in its time or its class, or finds no host."""

import asyncio
from dataclasses import field, make_dataclass

import pytest

from crdtmesh.sdk import CallError, Context, Retry, System, action
from crdtmesh.testing import ActorTestKit, simulated

pytestmark = pytest.mark.slow

Parcel = make_dataclass("Parcel", [("number", str)])
Shipment = make_dataclass("Shipment", [("number", str), ("insurance", int, field(default=0))])

ARGUMENTS = {
    "time": lambda ctx, runs: {"at": ctx.now},
    "milliseconds": lambda ctx, runs: {"at": int(ctx.now.timestamp() * 1_000)},
    "class": lambda ctx, runs: (Parcel if runs == 1 else Shipment)("p1"),
}


def shop(make, through, name=""):
    system, attempts = System("shop"), []

    @system.actor("ledger", state=dict)
    class Ledger:
        @action
        def book(self, ctx: Context, item: dict) -> None:
            ctx.state["count"] = ctx.state.get("count", 0) + 1

    @system.actor("clerk")
    class Clerk:
        @action
        async def call(self, ctx: Context, item: dict) -> None:
            await ctx.actor("shop", "ledger").book(item)

        @action
        def forward(self, ctx: Context, item: dict) -> None:
            ctx.forward("ledger", "book")

        @action
        def effect(self, ctx: Context, item: dict) -> None:
            ctx.effect("ledger", "book", item, delay=0)

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=5, backoff=20))
        async def run(self, ctx: Context) -> None:
            attempts.append(ctx.attempt)
            actor = ctx.actor("shop", "ledger" if through == "book" else "clerk", operation_id=name)
            await getattr(actor, through)(make(ctx, len(attempts)))
            if len(attempts) == 1:
                raise ConnectionError

    return system, attempts


@pytest.mark.parametrize("through", ["book", "call", "forward"])
@pytest.mark.parametrize("argument", ARGUMENTS)
async def test_ambiguous_retry_is_a_dead_letter_at_once_and_a_forced_retry_skips_the_call(argument, through):
    system, attempts = shop(ARGUMENTS[argument], through)
    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "front", "run")
        await kit.advance("5m")
        (letter,) = await kit.kept_calls()
        assert "action 'book'" in letter.reason
        assert [1, 2] == attempts

        await kit.retry_calls(letter.id, force=True)
        await kit.advance("1m")
        assert ([], {"count": 1}) == (await kit.kept_calls(), await kit.invoke("shop", "ledger", "get"))


@pytest.mark.parametrize("through", ["book", "call", "forward", "effect"])
async def test_name_covers_what_a_stateless_actor_requests(through):
    system, attempts = shop(ARGUMENTS["time"], through, "booking")
    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "front", "run")
        await kit.advance("5m")
        assert ([], {"count": 1}) == (await kit.kept_calls(), await kit.invoke("shop", "ledger", "get"))
    assert [1, 2] == attempts


def billing(*, has_ledger):
    system = System("shop")

    class Ledger:
        @action
        def book(self, ctx: Context) -> int:
            ctx.state["count"] = ctx.state.get("count", 0) + 1
            return ctx.state["count"]

    @system.actor("clerk")
    class Clerk:
        @action
        async def bill(self, ctx: Context) -> int:
            return await ctx.actor("shop", "ledger").book()

    @system.actor("front")
    class Front:
        @action
        async def bill(self, ctx: Context) -> int:
            try:
                return await ctx.actor("shop", "clerk").bill()
            except CallError:
                raise RuntimeError("billing failed") from None

    if has_ledger:
        system.actor("ledger", state=dict)(Ledger)
    return system


@pytest.mark.parametrize(("actor", "absent_s"), [("clerk", 3), ("clerk", 20), ("front", 20)])
@pytest.mark.parametrize("restarts_node", [False, True])
def test_job_outlasts_the_absence_of_the_host_that_it_calls(actor, absent_s, restarts_node):
    @simulated(billing(has_ledger=True), seeds=[1], count=1)
    async def run(cluster):
        assert 1 == await cluster.client().invoke("shop", "clerk", "bill")
        cluster.restart("n1.host", billing(has_ledger=False))
        await asyncio.sleep(3)
        if restarts_node:
            cluster.crash("n1")
            await cluster.recover()
        job = await cluster.client().submit("shop", actor, "bill")
        for _ in range(absent_s):
            await asyncio.sleep(1)
        cluster.restart("n1.host", billing(has_ledger=True))
        await cluster.advance("1m")
        assert 2 == await job.result()

    run()
