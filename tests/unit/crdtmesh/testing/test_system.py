"""`ActorTestKit.running`: durable work on the production runtime, with a clock that the test advances."""

import asyncio
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest

from crdtmesh.sdk import (
    BoundedCounter,
    CallError,
    CallTimeout,
    Context,
    InsufficientRights,
    ORSet,
    PNCounter,
    Refused,
    Retry,
    System,
    UnknownActor,
    UnknownJob,
    action,
    applies,
    follows,
    listens,
    timer,
)
from crdtmesh.testing import ActorTestKit, NotSettled

NEW_YEAR = datetime(2030, 1, 1, tzinfo=UTC)

system = System("app")
runs: list[object] = []


@pytest.fixture(autouse=True)
def _clear_runs():
    runs.clear()


@dataclass
class Balance:
    total: int = 0


@dataclass
class Added:
    amount: int


@system.actor("account", state=Balance, history="90d")
class Account:
    @action
    def add(self, ctx: Context[Balance], amount: int) -> None:
        runs.append("add")
        ctx.emit(Added(amount))

    @applies
    def added(self, balance: Balance, event: Added) -> None:
        balance.total += event.amount

    @action
    def total(self, ctx: Context[Balance]) -> int:
        return ctx.state.total


@system.actor("audit", state=Balance)
class Audit:
    @follows("account")
    def count(self, ctx: Context[Balance], event: Added) -> None:
        ctx.state.total += event.amount

    @action
    def total(self, ctx: Context[Balance]) -> int:
        return ctx.state.total


@system.actor("counter", state=PNCounter)
class Counter:
    @listens("sales")
    def add(self, ctx: Context[PNCounter], amount: int) -> int:
        ctx.state.increment(amount)
        return ctx.state.value


@system.actor("guests", state=ORSet)
class Guests:
    @action
    def greet_once(self, ctx: Context[ORSet[str]], name: str) -> None:
        if name not in ctx.state:
            ctx.state.add(name)
            ctx.effect("account", "add", 1, keep=True)


@system.actor("stock", state=BoundedCounter)
class Stock:
    @action
    def take(self, ctx: Context[BoundedCounter]) -> None:
        ctx.state.decrement(1)


@system.actor("worker")
class Worker:
    @action
    def start(self, ctx: Context) -> None:
        ctx.effect("worker", "record", "plain")
        ctx.effect("worker", "record", "durable", keep=True)
        ctx.submit("worker", "in_thread")
        ctx.broadcast("sales", 5, keep=True, answers="record")

    @action
    def record(self, ctx: Context, value: str | int) -> None:
        runs.append(value)

    @action
    def in_thread(self, ctx: Context) -> None:
        time.sleep(0.02)
        runs.append("job")

    @action
    async def deposit(self, ctx: Context) -> None:
        runs.append(ctx.operation_id)
        await ctx.actor(Account, "account").add(7)

    @action(retry=Retry(attempts=3, backoff="10m", max_backoff="1h"))
    def fail(self, ctx: Context) -> None:
        runs.append(ctx.attempt)
        raise ConnectionError("no route")

    @action
    async def hang(self, ctx: Context) -> None:
        await asyncio.Event().wait()


async def test_settle_runs_every_kind_of_effect_without_moving_the_clock():
    async with ActorTestKit.running(system, now=NEW_YEAR) as kit:
        await kit.actor(Worker, "worker").start()
        await kit.settle()
        assert [5, "durable", "job", "plain"] == sorted(runs, key=str)
        assert NEW_YEAR == kit.now


@pytest.mark.parametrize("method", ["send", "submit"])
async def test_delayed_work_runs_exactly_at_its_due_time(method):
    async with ActorTestKit.running(system) as kit:
        await getattr(kit, method)("app", "worker", "record", "due", delay=3 * 86_400)
        await kit.advance(timedelta(days=3, milliseconds=-1))
        assert [] == runs
        await kit.advance(0.001)
        assert ["due"] == runs


@pytest.mark.parametrize("method", ["send", "submit"])
async def test_failing_work_is_retried_with_its_backoff_and_becomes_a_dead_letter(method):
    async with ActorTestKit.running(system) as kit:
        await getattr(kit, method)("app", "worker", "fail", delay=1)
        await kit.advance("7m")
        assert [1] == runs
        await kit.advance("24m")
        assert [1, 2, 3] == runs
        (letter,) = await kit.dead_letters()
        assert "no route" in letter.reason


@pytest.mark.slow
async def test_advancing_runs_every_occurrence_of_schedules_and_timers():
    timed = System("timed")

    @timed.actor("reports", state=dict)
    class Reports:
        @timer(cron="0 6 * * *")
        def daily(self, ctx: Context) -> None:
            runs.append(ctx.metadata["crdtmesh.tick"][:13])

        @timer(every=1_800)
        def poll(self, ctx: Context) -> None:
            runs.append("poll")

    async with ActorTestKit.running(timed, now=NEW_YEAR) as kit:
        await kit.advance("2d")
    assert ["2030-01-01T06", "2030-01-02T06"] == [each for each in runs if each != "poll"]
    assert 96 == runs.count("poll")


async def test_client_schedule_starts_at_the_time_of_the_kit():
    async with ActorTestKit.running(system, now=datetime(2020, 1, 1, tzinfo=UTC)) as kit:
        await kit.schedule("app", "worker", "record", "tick", cron="@every 2s")
        await kit.advance(10)
    assert ["tick"] * 5 == runs


@pytest.mark.slow
async def test_advancing_skips_the_periodic_checks_of_waiting_work():
    async with ActorTestKit.running(system) as kit:
        await kit.submit("app", "worker", "record", "job", delay=30 * 86_400)
        await kit.send("app", "worker", "record", "call", delay=30 * 86_400)
        await kit.advance("10d")
        assert kit._node.engine.counters.turns < 1_500  # a real node checks once a second


@pytest.mark.parametrize(("deliver_twice", "count"), [(False, 1), (True, 2)])
async def test_duplicate_updates_a_crdt_twice_and_a_single_writer_state_once(deliver_twice, count):
    async with ActorTestKit.running(system, deliver_twice=deliver_twice) as kit:
        await kit.send("app", "account", "add", 3, delay=0)
        await kit.publish("app", "sales", 1, keep=True)
        await kit.settle()
        assert ["add"] * count == runs
        assert 3 == await kit.actor(Account, "account").total()
        assert 3 == await kit.actor(Audit, "audit").total()
        assert count == await kit.actor(Counter, "counter").add(0)


async def test_duplicate_job_keeps_its_operation_id_and_applies_its_nested_call_once():
    async with ActorTestKit.running(system, deliver_twice=True) as kit:
        await kit.submit("app", "worker", "deposit", job_id="pay-1")
        await kit.settle()
        assert ["pay-1", "add", "pay-1"] == runs
        assert 7 == await kit.actor(Account, "account").total()


async def test_handler_that_ignores_its_duplicate_keeps_its_effects():
    async with ActorTestKit.running(system, deliver_twice=True) as kit:
        await kit.send("app", "guests", "greet_once", "ada", delay=0)
        await kit.settle()
        assert 1 == await kit.actor(Account, "account").total()


async def test_hanging_job_is_named_and_can_reach_its_timeout():
    async with ActorTestKit.running(system) as kit:
        job = await kit.submit("app", "worker", "hang", timeout="1h")
        with pytest.raises(CallTimeout, match="still running"):
            await job.result(timeout=0.05)
        kit.timeout = 0.05
        with pytest.raises(NotSettled, match="hang of app/worker"):
            await kit.settle()
        await kit.advance("61m", wait=False)
        assert "failed" == (await job.status()).phase


async def test_refusals_do_not_wait_for_the_clock():
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(UnknownActor):
            await kit.invoke("app", "nobody", "record")
        with pytest.raises(UnknownJob):
            await kit.job("nothing").status()
        with pytest.raises(InsufficientRights):
            await kit.actor(Stock, "stock").take()
        with pytest.raises(CallError, match=r"crdtmesh\.embedded"):
            await kit.members()


async def test_unread_subscription_does_not_keep_the_kit_from_settling():
    async with ActorTestKit.running(system) as kit:
        await kit.create_subscription("app", "news", "reader")
        await kit.publish("app", "news", "hello", keep=True)
        messages = kit.subscribe("app", "news", name="reader")
        assert "hello" == (await anext(messages)).value
        await kit.settle()
        await messages.aclose()


async def test_live_copy_follows_changes_while_the_clock_stands_still():
    async with ActorTestKit.running(system) as kit, kit.live("app") as copy:
        for count in (1, 2, 3):
            await kit.send("app", "counter", "add", 1, delay=0)
            await kit.settle()
            assert count == copy["counter"]
        await copy.sync()


async def test_kit_leaves_no_task_behind():
    before = asyncio.all_tasks()
    async with ActorTestKit.running(system) as kit:
        await (await kit.submit("app", "worker", "deposit")).result()
        await kit.submit("app", "worker", "hang")
    assert set() == asyncio.all_tasks() - before


@pytest.mark.parametrize("duration", [-1, float("nan"), "soon", timedelta(days=-1)])
async def test_invalid_duration_is_refused(duration):
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(ValueError, match="expected"):
            await kit.advance(duration)


async def test_instance_with_an_init_action_exists_only_after_a_successful_call():
    library = System("library")

    @library.actor("copies", unnamed=True, state=BoundedCounter)
    class Copies:
        @action
        def init(self, ctx):
            ctx.state.increment(3)

        @action
        def lend(self, ctx, count: int) -> int:
            ctx.state.decrement(count)
            return ctx.state.value

    async with ActorTestKit.running(library) as kit:
        existing = kit.actor(Copies, "emma", existing=True)
        with pytest.raises(InsufficientRights):
            await kit.actor(Copies, "emma").lend(4)
        with pytest.raises(Refused, match="does not exist"):
            await existing.lend(1)
        assert 2 == await kit.actor(Copies, "emma").lend(1)
        assert 1 == await existing.lend(1)


@pytest.mark.parametrize("iterations", range(8))
async def test_clock_waits_for_a_failure_in_whichever_loop_iteration_it_arrives(iterations):
    flaky = System("flaky")

    @flaky.actor("worker")
    class Flaky:
        @action(retry=Retry(attempts=2, backoff="10s"))
        async def fail(self, ctx):
            runs.append(ctx.attempt)
            for _ in range(iterations):
                await asyncio.sleep(0)
            raise ConnectionError("no route")

    async with ActorTestKit.running(flaky) as kit:
        await kit.submit(Flaky.fail, delay=1)
        await kit.advance("11s")
        assert [1, 2] == runs
