"""The test kit runs actors as a node would, including calls between them."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.sdk import Context, ORSet, PNCounter, Refused, System, TwoPhaseSet, UWMap, Vote, action
from crdtmesh.sdk.errors import CallError, CallTimeout, HandlerError, UnknownAction, UnknownActor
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


@system.actor("clerk", "boss", state=dict, tags={"team": "red"})
class Clerk:
    @action
    async def init(self, ctx: Context[dict]) -> None:
        await asyncio.sleep(0)
        ctx.state["notes"] = [ctx.tags.get("team")]

    @action
    def note(self, ctx: Context[dict], text: str = "") -> list[str]:
        if text:
            ctx.state["notes"].append(text + ctx.metadata.get("suffix", ""))
        return ctx.state["notes"]

    @action
    async def ask_boss(self, ctx: Context[dict]) -> None:
        await ctx.actor(Clerk, "boss").call_back()

    @action
    def call_back(self, ctx: Context[dict]) -> None:
        ctx.effect("clerk", "note", "yes", metadata={"suffix": "!"})

    @action
    def count_down(self, ctx: Context[dict], left: int) -> None:
        if left:
            ctx.effect(ctx.actor, "count_down", left - 1)
        else:
            ctx.state["notes"].append("zero")

    @action
    def pass_to(self, ctx: Context[dict], action: str) -> None:
        return ctx.forward("boss", action)


@system.actor("guests", state=TwoPhaseSet)
class Guests:
    @action
    def do(self, ctx: Context[TwoPhaseSet], operation: str = "") -> list[str]:
        if operation:
            getattr(ctx.state, operation)("anna")
        return list(ctx.state)


@system.actor("poll", state=Vote)
class Poll:
    @action
    def agree(self, ctx: Context[Vote]) -> int:
        ctx.state.vote(True)
        return ctx.state.votes_for


@system.actor("shelf", state=UWMap)
class Shelf:
    @action
    def fill(self, ctx: Context[UWMap]) -> None:
        ctx.state["names", ORSet].add("milk")
        ctx.state["count", PNCounter].increment()

    @action
    def keys(self, ctx: Context[UWMap]) -> list[str]:
        return list(ctx.state)


async def test_init_runs_before_the_first_calls_and_sees_the_initial_tags(kit: ActorTestKit) -> None:
    clerk = kit.actor(Clerk, "clerk")
    assert [["red", "a"], ["red", "a", "b"]] == await asyncio.gather(clerk.note("a"), clerk.note("b"))


async def test_spawned_instance_is_found_by_its_name_alone(kit: ActorTestKit) -> None:
    await kit.actor(Stock, "milk").add(5)
    assert 6 == await kit.invoke("depot", "milk", "add", 1)


async def test_one_way_call_reaches_the_actor_that_waits_for_its_sender(kit: ActorTestKit) -> None:
    await kit.actor(Clerk, "clerk", timeout=2).ask_boss()
    assert ["red", "yes!"] == await kit.actor(Clerk, "clerk").note()


@pytest.mark.slow
async def test_long_chain_of_one_way_calls_ends_before_the_call_returns(kit: ActorTestKit) -> None:
    await kit.actor(Clerk, "clerk").count_down(600)
    assert ["red", "zero"] == await kit.actor(Clerk, "clerk").note()


@pytest.mark.parametrize(("target", "words"), [("nothing", "ran, and the call"), ("pass_to", "at most 32 pipes")])
async def test_failed_forward_has_an_unknown_outcome(kit: ActorTestKit, target: str, words: str) -> None:
    with pytest.raises(CallError, match=words) as failed:
        await kit.actor(Clerk, "clerk").pass_to(target)
    assert "unknown" == failed.value.outcome


async def test_states_follow_the_rules_of_their_data_types(kit: ActorTestKit) -> None:
    guests = kit.actor(Guests, "guests")
    for operation in ("add", "remove", "add"):
        await guests.do(operation)
    assert [] == await guests.do()
    assert [0, 1, 1] == [await kit.actor(Poll, "poll").agree() for _ in range(3)]
    with pytest.raises(CallError, match="PNCounter"):
        await kit.actor(Shelf, "shelf").fill()
    assert [] == await kit.actor(Shelf, "shelf").keys()


def test_kit_can_be_created_outside_an_event_loop() -> None:
    assert 5 == asyncio.run(ActorTestKit(system).actor(Stock, "milk").add(5))
