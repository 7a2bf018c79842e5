"""A retried stateless task ends as one run does, whichever calls and jobs it requests, replaces or cancels."""

import asyncio
import itertools
from datetime import timedelta

import pytest
from pydantic import BaseModel

from crdtmesh.sdk import Context, Retry, action, listens
from tests.kinds.shop import Account, booked, retry_dead_letters, shop, simulate, wait

pytestmark = pytest.mark.slow


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", ["control", "replaces its own", "replaces another", "cancels", "has fired"])
@pytest.mark.parametrize("start", ["send", "submit"])
def test_retry_with_a_call_id_repeats_no_effect(start, way):
    system, sent = shop()

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=3, backoff="20m", max_backoff="20m"))
        def order(self, ctx: Context):
            ctx.effect("mailer", "send", "receipt", keep=True)
            ctx.effect("account", "book", "charge", keep=True)
            if way == "cancels":
                ctx.cancel_call("reminder")
            call_id = "" if way in ("control", "cancels") else "reminder"
            ctx.effect("mailer", "send", "reminder", delay=5 if way == "has fired" else "1h", call_id=call_id)
            return ctx.forward("mailer", "flaky")

    async def scenario(cluster):
        if way not in ("control", "replaces its own"):
            await cluster.client().send("shop", "mailer", "send", "obsolete", delay="1h", call_id="reminder")
        await getattr(cluster.client(), start)("shop", "front", "order", delay=1)
        await cluster.advance("3h")
        return await booked(cluster)

    assert ["charge"] == simulate(system, scenario)
    assert ["receipt", "reminder"] == sent


@pytest.mark.sampled(1)
@pytest.mark.parametrize("retry", ["policy", "dead letter"])
@pytest.mark.parametrize("start", ["send", "submit", "publish"])
def test_submit_names_its_job_in_each_attempt(start, retry):
    system, sent = shop()
    ids = []

    @system.actor("front")
    class Front:
        @listens("orders")
        @action(retry=Retry(attempts=3 if retry == "policy" else 1))
        def order(self, ctx: Context):
            ids.append(ctx.submit("mailer", "send", "invoice"))
            return ctx.forward("mailer", "flaky")

    async def scenario(cluster):
        client = cluster.client()
        if start == "publish":
            await client.publish("shop", "orders", keep=True)
        else:
            await getattr(client, start)("shop", "front", "order", delay=1)
        await cluster.advance("20m")
        await retry_dead_letters(cluster)
        await client.job(ids[0]).result()

    simulate(system, scenario)
    assert len(ids) > 1
    assert 1 == len(set(ids))
    assert ["invoice"] == sent


@pytest.mark.long
@pytest.mark.parametrize("attempts", [2, pytest.param(3, marks=pytest.mark.long)])
def test_retry_that_sets_and_cancels_a_call_ends_as_one_run_does(attempts):
    """Each job makes up to three nested calls, which set the reminder "x" or "y", or cancel it ("-")."""
    system, sent = shop()
    plans = ["".join(steps) for length in (1, 2, 3) for steps in itertools.product("xy-", repeat=length)]
    names = [f"{time} {plan}" for plan in plans for time in ("delay", "fixed")]
    fixed = []

    @system.actor("reminders")
    class Reminders:
        @action
        def change(self, ctx: Context, name: str, step: str) -> None:
            when = {"at": fixed[0]} if name.startswith("fixed") else {"delay": "1h"}
            ctx.cancel_call(name) if step == "-" else ctx.effect(
                "mailer", "send", f"{name}: {step}", call_id=name, **when
            )

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=3))
        async def rebook(self, ctx: Context, name: str) -> None:
            for step in name.split()[1]:
                await ctx.actor(Reminders, "reminders").change(name, step)
            if ctx.attempt < attempts:
                raise ConnectionError

    async def scenario(cluster):
        fixed.append(cluster.now + timedelta(hours=1))
        for name in names:
            await cluster.client().submit("shop", "front", "rebook", name)
        await cluster.advance("2h")

    simulate(system, scenario)
    expected = [f"{name}: {name[-1]}" for name in names if name[-1] != "-"]
    assert sorted(expected) == sorted(sent)


def alarms(job):
    """Returns a system whose job runs `await job(attempt, alarms)` until that returns True, and what it has sent."""
    system, sent = shop()

    @system.actor("alarms")
    class Alarms:
        @action
        def arm(self, ctx: Context, name: str) -> None:
            ctx.effect("mailer", "send", name, delay=60, call_id=name)

        @action
        def clear(self, ctx: Context, name: str) -> None:
            ctx.cancel_call(name)

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=9, backoff=40, max_backoff=40))
        async def run(self, ctx: Context) -> None:
            if not await job(ctx.attempt, ctx.actor(Alarms, "alarms")):
                raise ConnectionError

    return system, sent


async def run_job(cluster, cancels=""):
    job = await cluster.client().submit("shop", "front", "run")
    await wait(2)
    if cancels:
        await cluster.client().cancel_call("shop", cancels)
    await cluster.advance("10m")
    await job.result()


def test_each_attempt_postpones_its_watchdog():
    # Would be broken by hashing only the requested calls, so that a retry skips the replacement.

    async def job(attempt, alarm):
        await alarm.arm("stuck")
        if attempt == 5:
            await alarm.clear("stuck")
        return attempt == 5

    system, sent = alarms(job)
    simulate(system, run_job)
    assert [] == sent


def test_job_cancels_two_calls():
    # Would be broken by hashing only the requested calls, so that all turns that only cancel look alike.

    async def job(attempt, alarm):
        for step in (alarm.arm, alarm.clear):
            await step("a")
            await step("b")
        return True

    system, sent = alarms(job)
    simulate(system, run_job)
    assert [] == sent


def test_retry_does_not_restore_a_call_that_a_client_has_cancelled():
    # Would be broken by removing the held id of a stateless turn's outbox.

    async def job(attempt, alarm):
        await alarm.arm("visit")
        return attempt == 2

    system, sent = alarms(job)
    simulate(system, run_job, "visit")
    assert [] == sent


def test_retry_that_submits_other_jobs_runs_them():
    # Would be broken by identifying a submission by its place alone, or without the id that the handler chose.
    system, sent = shop()

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=3))
        def export(self, ctx: Context):
            ctx.submit("mailer", "send", f"page {ctx.attempt}")
            ctx.submit("mailer", "send", "sync", job_id=f"sync-{ctx.attempt}")
            return ctx.forward("mailer", "flaky")

    async def scenario(cluster):
        await cluster.client().submit("shop", "front", "export")
        await cluster.settle()

    simulate(system, scenario)
    assert ["page 1", "page 2", "page 3", "sync", "sync", "sync"] == sorted(sent)


def nested_calls(arguments, operation_id=""):
    """Runs a job whose attempts each book the next argument. Returns the bookings."""
    system, _ = shop()

    @system.actor("front")
    class Front:
        @action(retry=Retry())
        async def run(self, ctx: Context) -> None:
            await ctx.actor(Account, "account", operation_id=operation_id).book(arguments[ctx.attempt - 1])
            if ctx.attempt < len(arguments):
                raise ConnectionError

    async def scenario(cluster):
        await cluster.client().submit("shop", "front", "run")
        return await booked(cluster)

    return simulate(system, scenario)


def test_resumed_job_books_the_return_trip():
    # Would be broken by ignoring the order of every list, as another language would have to in order to match Python's
    # sets.
    trips = [["Oslo", "Rome"], ["Rome", "Oslo"]]
    assert trips == nested_calls(trips)


def test_ids_of_nested_calls_stay():
    # Would be broken by one canonical form for numbers. A host of the previous release may make the retry.
    system, _ = shop()
    ids = []

    @system.actor("scale")
    class Scale:
        @action
        def weigh(self, ctx: Context, value) -> None:
            ids.append(ctx.operation_id[-8:])

    @system.actor("front")
    class Front:
        @listens("parcels")
        async def run(self, ctx: Context) -> None:
            for value in (3.0, 1e-7):
                await ctx.actor(Scale, "scale").weigh(value)

    async def scenario(cluster):
        await cluster.client().publish("shop", "parcels", keep=True, operation_id="fixed")
        await cluster.settle()

    simulate(system, scenario)
    assert ["41386c1b", "acafa230"] == ids


class Parcel(BaseModel):
    tags: set[str]


@pytest.mark.long
@pytest.mark.parametrize(("forms", "unnamed_count"), [((3.0, 3), 1), ((Parcel(tags={"a"}), {"tags": ["a"]}), 2)])
def test_named_call_is_applied_once_in_any_form(forms, unnamed_count):
    """The second form is what a TypeScript host would send. Without a name, an object is not the same as a dict."""
    assert [1, unnamed_count] == [len(nested_calls(forms, name)) for name in ("weight", "")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("culprit", ["the job", "a power cut"])
def test_job_that_saw_three_crashes_is_kept_and_then_runs_once(culprit):
    """The node stores the same in both runs, so it cannot spare the healthy job and still stop the other."""
    system, starts = shop()
    crash = []

    @system.actor("worker")
    class Worker:
        @action
        async def run(self, ctx: Context) -> None:
            await ctx.actor(Account, "account").book("fee")
            starts.append(ctx.attempt)
            if culprit == "the job" and len(starts) <= 3:
                crash[0]()
            await asyncio.sleep(5)

    async def scenario(cluster):
        crash.append(lambda: cluster.crash("n1"))
        job = await cluster.client().submit("shop", "worker", "run")
        for count in (1, 2, 3):
            while len(starts) < count:
                await wait(1)
            cluster.crash("n1")
            await cluster.recover()
        dead = len(await cluster.dead_letters())
        await job.retry()
        await job.result()
        return dead, await booked(cluster)

    assert (1, ["fee"]) == simulate(system, scenario)
