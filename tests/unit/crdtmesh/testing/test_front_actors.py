"""Retries of work whose nested call a stateless actor passes on by a pipe or forward."""

import pytest
from google.protobuf.empty_pb2 import Empty

from crdtmesh.sdk import Context, ORSet, Retry, RetryAfter, System, action, follows
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.payloads import NULL

pytestmark = pytest.mark.slow


def with_front_actor():
    """Returns a system whose actor `front` passes calls on to the action `run` of `target`."""
    system = System("shop")

    @system.actor("front")
    class Front:
        @action
        def forwarding(self, ctx: Context, argument: str):
            return ctx.forward("target", "run")

        @action
        def piping(self, ctx: Context, argument: str):
            return ctx.pipe("target", "run", argument)

        @action
        def chaining(self, ctx: Context, argument: str):
            return ctx.forward("front", "forwarding")

    return system


@pytest.mark.parametrize(("route", "state"), [("forwarding", dict), ("piping", ORSet), ("chaining", dict)])
async def test_read_runs_again_with_the_same_id(route, state):
    system, ids, shipped = with_front_actor(), [], []

    @system.actor("target", state=state)
    class Accounts:
        @action
        def run(self, ctx: Context, order: str) -> bool:
            ids.append(ctx.operation_id)
            return len(ids) == 3

    @system.actor("shipping")
    class Shipping:
        @action
        async def ship(self, ctx: Context) -> None:
            if not await getattr(ctx.actor("shop", "front"), route)("o1"):
                raise RetryAfter("10s")
            shipped.append("o1")

    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "shipping", "ship")
        await kit.advance("1m")

    assert ["o1"] == shipped
    assert ids[0]
    assert [ids[0]] * 3 == ids


@pytest.mark.parametrize("nothing", [None, NULL, Empty()], ids=["None", "null", "Empty"])
async def test_route_without_a_result_runs_once(nothing):
    system, mails = with_front_actor(), []

    @system.actor("target", state=dict)
    class Mailer:
        @action
        def run(self, ctx: Context, text: str):
            mails.append(text)
            return nothing

    @system.actor("refunds")
    class Refunds:
        @action(retry=Retry(attempts=2))
        async def refund(self, ctx: Context) -> int:
            await ctx.actor("shop", "front").forwarding("sorry")
            if ctx.attempt == 1:
                raise ConnectionError
            return ctx.attempt

    async with ActorTestKit.running(system) as kit:
        job = await kit.submit("shop", "refunds", "refund")
        await kit.advance("1m")
        assert 2 == await job.result()

    assert ["sorry"] == mails


@pytest.mark.parametrize(
    ("route", "repeat_calls", "seat", "warning_count"),
    [("forwarding", None, "free", 1), ("chaining", None, "free", 1), ("forwarding", True, "taken", 0)],
)
async def test_skipped_route_is_logged_and_repeat_calls_applies_it(route, repeat_calls, seat, warning_count, caplog):
    system = with_front_actor()

    @system.actor("target", state=dict)
    class Seats:
        @action
        def run(self, ctx: Context, status: str) -> str:
            ctx.state["seat"] = status
            return status

    @system.actor("checkout")
    class Checkout:
        @action(retry=Retry(attempts=2, repeat_calls=repeat_calls))
        async def buy(self, ctx: Context) -> str:
            mark = getattr(ctx.actor("shop", "front"), route)
            result = await mark("taken")
            if ctx.attempt == 1:
                await mark("free")
                raise ConnectionError
            return result

    async with ActorTestKit.running(system) as kit:
        job = await kit.submit("shop", "checkout", "buy")
        await kit.advance("1m")
        assert "taken" == await job.result()
        assert {"seat": seat} == await kit.invoke("shop", "target", "get")

    assert warning_count == sum("turn.retried_call" in str(vars(record)) for record in caplog.records)


@pytest.mark.long
@pytest.mark.parametrize(("called", "name"), [("target", "run"), ("front", "forwarding")])
async def test_failing_event_keeps_its_first_result_and_says_so(called, name, caplog):
    system = with_front_actor()

    @system.actor("target", state=dict)
    class Quota:
        @action
        def run(self, ctx: Context, item: str) -> int:
            ctx.state["asked"] = ctx.state.get("asked", 0) + 1
            return ctx.state["asked"]

    @system.actor("orders", state=dict, history="1d")
    class Orders:
        @action
        def place(self, ctx: Context, item: str) -> None:
            ctx.state["last"] = item

    @system.actor("shipping", state=dict)
    class Shipping:
        @follows("orders", from_start=True)
        async def ship(self, ctx: Context, item: str) -> None:
            await getattr(ctx.actor("shop", called), name)(item)
            raise ConnectionError("the quota is used up")

    async with ActorTestKit.running(system, timeout=120) as kit:
        await kit.invoke("shop", "orders", "place", "tea")
        await kit.advance("25m")

        assert {"asked": 1} == await kit.invoke("shop", "target", "get")
    first, *_, last = [str(record.fields) for record in caplog.records if record.msg == "call.failed"]
    assert "ctx.client" not in first
    assert f"first result of {name!r} of actor shop/{called}" in last
    assert "call through ctx.client" in last
