"""The test kit runs actors as a node would, including calls between them."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.sdk import Context, ORSet, PNCounter, Refused, System, action
from crdtmesh.sdk.errors import CallTimeout, HandlerError, UnknownAction, UnknownActor
from crdtmesh.testing import ActorTestKit

system = System("depot")


@system.actor("stock", unnamed=True, state=dict[str, int])
class Stock:
    @action
    def add(self, ctx: Context[dict[str, int]], count: int) -> int:
        left = ctx.state["left"] = ctx.state.get("left", 0) + count
        if left < 0:
            raise Refused("sold_out", left=left - count)
        return left


@system.actor("log", state=ORSet)
class Log:
    @action
    def note(self, ctx: Context[ORSet[str]], line: str) -> list[str]:
        if line:
            ctx.state.add(line)
        return sorted(ctx.state)


@system.actor("order", unnamed=True, state=PNCounter)
class Order:
    @action
    async def place(self, ctx: Context[PNCounter], item: str, count: int) -> int:
        ctx.state.increment(count)
        ctx.effect("log", "note", f"{ctx.actor}: {item}")
        ctx.broadcast("placed", item)
        return await ctx.actor(Stock, item).add(-count)

    @action
    def count(self, ctx: Context[PNCounter]) -> int:
        ctx.effect(ctx.actor, "count", parent="order", delay=60)
        return ctx.state.value

    @action
    async def ask_itself(self, ctx: Context[PNCounter]) -> int:
        return await ctx.actor(Order, ctx.actor).count()

    @action
    async def wait(self, ctx: Context[PNCounter]) -> None:
        await asyncio.sleep(30)

    @action
    def log(self, ctx: Context[PNCounter], line: str) -> str:
        return ctx.pipe("log", "note", line)


@pytest.fixture
async def kit() -> ActorTestKit:
    return ActorTestKit(system)


async def test_an_actor_waits_for_another_one(kit: ActorTestKit) -> None:
    await kit.actor(Stock, "milk").add(5)
    assert 3 == await kit.actor(Order, "anna").place("milk", 2)
    assert 2 == await kit.actor(Order, "anna").count()
    assert ["anna: milk"] == await kit.actor(Log, "log").note("")
    assert [("placed", "", "milk"), ("anna", "count", None)] == kit.asked


async def test_a_turn_that_fails_leaves_nothing(kit: ActorTestKit) -> None:
    with pytest.raises(Refused) as refused:
        await kit.actor(Order, "anna").place("milk", 2)
    assert ("sold_out", {"left": 0}) == (refused.value.reason, refused.value.values)
    assert 0 == await kit.actor(Order, "anna").count()
    assert [] == await kit.actor(Log, "log").note("")


async def test_a_pipe_is_answered_by_the_other_actor(kit: ActorTestKit) -> None:
    assert ["late"] == await kit.invoke("depot", "anna", "log", "late", parent="order")


async def test_failures_match_those_of_a_node(kit: ActorTestKit) -> None:
    with pytest.raises(UnknownActor):
        await kit.invoke("depot", "nobody", "do")
    with pytest.raises(UnknownAction, match="did you mean 'note'"):
        await kit.invoke("depot", "log", "nota")
    with pytest.raises(HandlerError, match="waits for this call"):
        await kit.actor(Order, "anna").ask_itself()
    with pytest.raises(CallTimeout):
        await kit.actor(Order, "anna", timeout=0.01).wait()
    assert 0 == await kit.actor(Order, "anna").count()
