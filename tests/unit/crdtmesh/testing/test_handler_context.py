"""The clock and the clients of a handler, in both test kits and in a context that a test creates."""

import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone

import pytest

from crdtmesh.sdk import CallError, Context, FWWRegister, LWWMap, LWWRegister, MVRegister, System, action
from crdtmesh.testing import ActorTestKit, Replicas
from crdtmesh.wire.payloads import PayloadError

NEW_YEAR = datetime(2030, 1, 1, tzinfo=UTC)

system = System("shop")


@dataclass
class Bill:
    cents: int = 0


@system.actor("order", state=Bill, unnamed=True)
class Order:
    @action
    def charge(self, ctx: Context[Bill], cents: int) -> None:
        ctx.state.cents += cents

    @action
    def subscribe(self, ctx: Context[Bill]) -> None:
        ctx.state.cents += 1
        ctx.effect(Order.subscribe, at=ctx.now + timedelta(days=30), call_id="next")


@system.actor("report")
class Report:
    @action
    async def total(self, ctx: Context) -> list[int]:
        async with ctx.client as client, client.live("shop", parent="order") as orders:
            (row,) = orders.sql('SELECT sum(cents) AS cents FROM "order"')
        return [len(await ctx.client.instances("shop", parent="order")), row["cents"]]

    @action
    def total_in_thread(self, ctx: Context) -> list[object]:
        with ctx.blocking_client as client, client.live("shop", parent="order", of=Bill) as orders:
            cents = sum(order.cents for order in orders.values())
        return [len(ctx.blocking_client.state.list("shop", parent="order")), cents, ctx.now.isoformat()]

    @action
    def forgot_async(self, ctx: Context) -> None:
        _ = ctx.client

    @action
    def time(self, ctx: Context) -> datetime:
        return ctx.now


@system.actor("tickets", state=LWWMap)
class Tickets:
    @action
    def issue(self, ctx: Context[LWWMap[int]]) -> str:
        number = ctx.state[ctx.node_name] = ctx.state.get(ctx.node_name, 0) + 1
        return f"{ctx.node_name}-{number}"


async def test_handler_gets_the_name_of_its_replica_or_kit():
    async with Replicas(system, Tickets) as replicas:
        assert ["n1-1", "n2-1", "n1-2"] == [await replicas.at(name).issue() for name in ("n1", "n2", "n1")]
    assert "till-1" == await ActorTestKit(system, node_name="till").actor(Tickets, "tickets").issue()
    assert "till-1" == Tickets().issue(Context(LWWMap(), node_name="till"))


@pytest.mark.slow
async def test_handler_gets_the_name_that_its_node_sends():
    async with ActorTestKit.running(system) as kit:
        assert "kit-1" == await kit.actor(Tickets, "tickets").issue()


@pytest.mark.slow
async def test_actor_that_reschedules_itself_follows_the_clock_of_the_kit():
    async with ActorTestKit.running(system, now=NEW_YEAR) as kit:
        await kit.actor(Order, "ann").subscribe()
        await kit.advance("31d")
        assert {"cents": 2} == (await kit.state.get("shop", "ann", parent="order")).value
        assert NEW_YEAR + timedelta(days=31) == await kit.actor(Report, "report").time()


@pytest.mark.slow
async def test_handlers_list_and_query_the_instances_of_the_kit():
    async with ActorTestKit.running(system, now=NEW_YEAR) as kit:
        await kit.actor(Order, "ann").charge(5)
        await kit.actor(Order, "bob").charge(7)
        assert [2, 12] == await kit.actor(Report, "report").total()
        job = await kit.submit("shop", "report", "total_in_thread")
        assert [2, 12, NEW_YEAR.isoformat()] == await job.result()


@pytest.mark.parametrize("name", ["forgot_async", "total_in_thread"])
async def test_synchronous_action_on_the_event_loop_is_refused_a_client(name):
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError, match="async def"):
            await kit.invoke("shop", "report", name)


async def test_tests_without_a_node_have_the_real_time_and_no_client():
    report = ActorTestKit(system).actor(Report, "report")
    assert datetime.now(UTC) <= await report.time() <= Context(None).now
    with pytest.raises(CallError, match=r"ActorTestKit\.running"):
        await report.total()
    with pytest.raises(RuntimeError, match=r"ActorTestKit\.running"):
        await Report().total(Context(None))


def test_bare_context_takes_effects_to_its_own_instance_at_its_own_time():
    ctx = Context(Bill(), now=NEW_YEAR.astimezone(timezone(timedelta(hours=2))))
    Order().subscribe(ctx)
    ctx.effect(ctx.actor, "charge", 5)
    ctx.cancel_call("next")
    first, second, _ = (each.request for each in ctx.asks.workflow.effects)
    assert ("subscribe", "charge") == (first.action_name, second.action_name)
    assert (NEW_YEAR + timedelta(days=30)).timestamp() * 1_000 == first.scheduled_to
    assert UTC is ctx.now.tzinfo


def test_bare_context_refuses_a_time_without_a_zone():
    with pytest.raises(ValueError, match="time zone"):
        Context(None, now=NEW_YEAR.replace(tzinfo=None))


def test_typed_map_of_a_test_holds_and_checks_objects():
    state = LWWMap[Bill]({"ann": Bill(1)})
    state["ann"].cents += 1
    state["bob"] = Bill(5)
    assert {"ann": Bill(2), "bob": Bill(5)} == state.value
    with pytest.raises(PayloadError, match="expected an integer"):
        state["eve"] = Bill("five")


def test_typed_registers_of_a_test_hold_objects():
    assert Bill(1) == LWWRegister[Bill](value=Bill(1)).value
    assert Bill(1) == FWWRegister[Bill](Bill(1)).value
    assert (Bill(1), Bill(2)) == MVRegister[Bill]([Bill(1), Bill(2)]).value
    assert LWWRegister[Bill]().value is None


@pytest.mark.slow
def test_typed_map_holds_objects_in_a_program_that_imports_nothing_else():
    program = """
import dataclasses
from crdtmesh.sdk import LWWMap
Bill = dataclasses.make_dataclass("Bill", [("cents", int)])
assert Bill(1) == LWWMap[Bill]({"ann": Bill(1)})["ann"]
"""
    assert 0 == subprocess.run([sys.executable, "-c", program], check=False).returncode
