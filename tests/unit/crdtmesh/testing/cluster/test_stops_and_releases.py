"""Work that meets a stopping node, a host of an older release, or a night without a majority."""

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from crdtmesh.sdk import CallError, Context, GCounter, System, action, listens, timer
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


async def book(ctx):
    await ctx.actor("shop", "account").book("tea")


async def book_through_clerk(ctx):
    await ctx.actor("shop", "clerk").book("tea")


async def count_by_client(ctx):
    await ctx.client.counter("shop", "sales").increment(1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("step", "end", "items"),
    [(book, "done", ["tea"]), (book_through_clerk, "done", ["tea"]), (count_by_client, "draining", None)],
)
def test_turn_of_a_stopping_node_finishes_its_nested_calls(step, end, items):
    system, ends = System("shop"), []

    @system.actor("account", state=dict)
    class Account:
        @action
        def book(self, ctx: Context, item: str) -> None:
            ctx.state.setdefault("items", []).append(item)

    @system.actor("clerk")
    class Clerk:
        @action
        async def book(self, ctx: Context, item: str) -> None:
            await ctx.actor("shop", "account").book(item)

    @system.actor("front")
    class Front:
        @action
        async def run(self, ctx: Context) -> None:
            await asyncio.sleep(1.5)
            try:
                await step(ctx)
                ends.append("done")
            except CallError as error:
                ends.append(error.code)

    @simulated(system, count=1, seeds=1)
    async def stop(cluster):
        await cluster.client().send("shop", "front", "run")
        await asyncio.sleep(0.5)
        cluster.stop("n1")
        await asyncio.sleep(10)
        await cluster.recover()
        assert [end] == ends
        assert items == (await cluster.client().invoke("shop", "account", "get") or {}).get("items")

    stop()


@dataclass
class OldAlarm:
    number: int


@dataclass
class NewAlarm:
    number: int
    severity: str = "low"


def release(alarm_class, state, handled):
    system = System("shop")

    @system.actor("alarms", state=state)
    class Alarms:
        @listens("alarms", in_order=True)
        def ordered(self, ctx: Context, alarm: alarm_class) -> None:
            handled.append(alarm.number)

        @listens("notes")
        def note(self, ctx: Context, alarm: alarm_class) -> None:
            handled.append(alarm.number)

    return system


async def request(client, way, alarm):
    if way == "call":
        await client.send("shop", "alarms", "note", alarm, delay=0)
    else:
        await client.publish("shop", "alarms" if way == "ordered message" else "notes", alarm, keep=True)


@pytest.mark.long
@pytest.mark.parametrize("way", ["call", "message", "ordered message"])
@pytest.mark.parametrize("state", [GCounter, None], ids=["CRDT", "stateless"])
def test_work_finds_the_one_host_that_can_read_it(state, way):
    handled = []
    old, new = (release(each, state, handled) for each in (OldAlarm, NewAlarm))

    @simulated(old, count=3, seeds=1)
    async def roll_out(cluster):
        for upgraded in ("n1", "n2", "n3"):
            handled.clear()
            cluster.restart(f"{upgraded}.host", new)
            await cluster.advance(3)
            for number in range(20):
                await request(cluster.client(), way, NewAlarm(number))
            await asyncio.sleep(4)  # less than one pause between retries
            assert list(range(20)) == (handled if way == "ordered message" else sorted(handled))
            cluster.restart(f"{upgraded}.host", old)
        assert [] == await cluster.dead_letters()

    roll_out()


@pytest.mark.parametrize(("state", "upgraded"), [(GCounter, ["n2"]), (dict, ["n1", "n2", "n3"])])
def test_work_that_no_host_can_read_waits_for_a_release(state, upgraded):
    handled = []

    @simulated(release(OldAlarm, state, handled), count=3, seeds=1)
    async def roll_out(cluster):
        await request(cluster.client(), "call", NewAlarm(7))
        await asyncio.sleep(20)
        assert ([], []) == (handled, await cluster.dead_letters())
        for name in upgraded:
            cluster.restart(f"{name}.host", release(NewAlarm, state, handled))
        await cluster.advance(15)
        assert [7] == handled

    roll_out()


@pytest.mark.long
def test_occurrence_waits_for_a_majority_through_a_simulated_night():
    system, runs = System("farm"), []

    @system.actor("report")
    class Report:
        @timer(cron="0 22 * * *")
        def send(self, ctx: Context) -> None:
            runs.append(ctx.now)

    @simulated(system, count=4, seeds=1, now=datetime(2030, 1, 1, 18, tzinfo=UTC))
    async def night(cluster):
        await cluster.advance("1m")
        cluster.stop("n3")
        cluster.stop("n4")
        await cluster.advance("14h")
        assert [] == runs
        await cluster.recover()
        await cluster.advance("2h")
        assert 1 == len(runs)

    night()
