"""The outcome of a handler that fails by its nested call, through both test kits."""

import asyncio

import pytest

from crdtmesh.sdk import CallError, Context, Retry, System, action
from crdtmesh.testing import ActorTestKit

system = System("shop")


@system.actor("bank", state=dict)
class Bank:
    @action
    def debit(self, ctx: Context) -> None:
        """Writes, and then fails with an unknown outcome."""
        ctx.state["debits"] = ctx.state.get("debits", 0) + 1
        return ctx.forward("printer", "jam")


@system.actor("printer")
class Printer:
    @action
    def jam(self, ctx: Context) -> None:
        raise RuntimeError("out of paper")


@system.actor("checkout")
class Checkout:
    attempts = 0

    @action(retry=Retry(attempts=2, backoff=1))
    async def uncaught(self, ctx: Context) -> None:
        Checkout.attempts += 1
        await ctx.actor("shop", "bank").debit()

    @action
    async def in_group(self, ctx: Context) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self.uncaught(ctx))

    @action
    async def caught(self, ctx: Context) -> None:
        try:
            await self.uncaught(ctx)
        except CallError as error:
            raise ValueError("declined") from error

    @action
    async def unwritten(self, ctx: Context) -> None:
        await ctx.actor("shop", "printer").jam()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "outcome"),
    [("uncaught", "unknown"), ("in_group", "unknown"), ("caught", "not_applied"), ("unwritten", "not_applied")],
)
async def test_caller_gets_only_an_uncaught_unknown_outcome(name, outcome):
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError) as raised:
            await kit.invoke("shop", "checkout", name)

    assert "handler_error" == raised.value.code
    assert outcome == raised.value.outcome


async def test_kit_without_a_node_reports_the_unknown_outcome_too():
    async with ActorTestKit(system) as kit:
        with pytest.raises(CallError) as raised:
            await kit.invoke("shop", "checkout", "uncaught")

    assert "unknown" == raised.value.outcome


@pytest.mark.slow
async def test_durable_call_gets_only_the_attempts_of_its_policy(monkeypatch):
    monkeypatch.setattr(Checkout, "attempts", 0)
    async with ActorTestKit.running(system) as kit:
        await kit.send("shop", "checkout", "uncaught", delay=1)
        await kit.advance("5m")
        (call,) = await kit.kept_calls()

    assert "given up" == call.phase
    assert 2 == Checkout.attempts
