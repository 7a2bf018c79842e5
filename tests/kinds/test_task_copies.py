"""A task that both sides of a partition request is applied once, and neither side loses work."""

import asyncio
from datetime import timedelta

import pytest

from crdtmesh.sdk import Context, ORSet, RetryAfter, action, listens
from tests.kinds.shop import Account, booked, retry_dead_letters, shop, simulate, wait

pytestmark = pytest.mark.slow


def payroll(state, runs, fixed):
    system, _ = shop()

    @system.actor("payroll", state=state)
    class Payroll:
        @action
        def pay(self, ctx: Context, way: str) -> None:
            runs.append(way)
            if way == "call":
                ctx.effect("account", "book", way, keep=True)
            elif way == "fixed time":
                ctx.effect("account", "book", way, at=fixed[0])
            elif way == "named":
                ctx.effect("account", "book", way, delay=5, call_id="pay")
            elif way == "message":
                ctx.broadcast("paid", way, keep=True)
            elif way == "job":
                ctx.submit("clerk", "pass_on", way)
            elif way == "later job":
                ctx.submit("clerk", "pass_on", way, delay=3, result_ttl=2)
            else:
                ctx.effect("clerk", way, way, keep=True)

    @system.actor("clerk", concurrent=True)
    class Clerk:
        @listens("paid")
        @action
        def pass_on(self, ctx: Context, way: str) -> None:
            ctx.effect("account", "book", way, keep=True)

        @action
        async def nested(self, ctx: Context, way: str) -> None:
            await ctx.actor(Account, "account").book(way)

    return system


WAYS = sorted(["call", "fixed time", "named", "message", "job", "later job", "pass_on", "nested"])


@pytest.mark.long  # `test_repetitions.py` has the usual case
@pytest.mark.parametrize(("state", "fault"), [(None, "control"), (None, "cut"), (ORSet, "cut"), (None, "restarts")])
def test_work_that_both_sides_request_is_applied_once(state, fault):
    runs, fixed = [], []

    async def scenario(cluster):
        fixed.append(cluster.now + timedelta(seconds=30))
        for way in WAYS:
            await cluster.client("n1").send("shop", "payroll", "pay", way, delay=15)
        await wait(1)
        if fault != "control":
            cluster.partition("n1")
        await wait(45)
        await cluster.advance("30m")
        for name in cluster.names if fault == "restarts" else ():
            cluster.crash(name)
        await cluster.recover()
        await wait(12)
        await cluster.advance("2h")
        await retry_dead_letters(cluster)
        return sorted(await booked(cluster))

    assert WAYS == simulate(payroll(state, runs, fixed), scenario, count=3)
    assert len(WAYS) * (1 if fault == "control" else 2) == len(runs)


@pytest.mark.long
def test_tasks_in_flight_when_the_partition_begins_are_applied_once():
    """No node knows yet that the other side will run these tasks too. 1,100 later calls pass through the window."""
    system, _ = shop()
    cut = []

    @system.actor("till", unnamed=True)
    class Till:
        @action
        async def pay(self, ctx: Context, number: int) -> None:
            await asyncio.sleep(0.3)
            if cut:
                cut.pop()()
            ctx.effect("account", "book", number, keep=True)

        @action
        def rush(self, ctx: Context, first: int) -> None:
            for number in range(first, first + 550):
                ctx.effect("account", "book", number, keep=True)

    async def scenario(cluster):
        cut.append(lambda: cluster.partition("n1"))
        for number in range(9):
            await cluster.client(f"n{1 + number % 2}").send("shop", f"t{number}", "pay", number, parent="till", delay=0)
        await wait(30)
        for first in (9, 559):
            await cluster.client("n2").invoke("shop", "t0", "rush", first, parent="till")
        await cluster.advance("3m")
        await cluster.recover()
        await wait(12)
        return sorted(await booked(cluster))

    found = simulate(system, scenario, count=3)
    assert 1_109 == len(found)
    assert 1_109 == len(set(found))


def test_dead_letter_of_the_first_seconds_is_not_applied_again():
    """The task fails as its node is partitioned, and the majority finishes it."""
    system, _ = shop()
    cut = []

    @system.actor("till")
    class Till:
        @action
        async def pay(self, ctx: Context) -> None:
            if cut:
                cut.pop()(ctx.node_name)
                raise ConnectionError
            await ctx.actor(Account, "account").book("fee")

    async def scenario(cluster):
        cut.append(cluster.partition)
        await cluster.client().send("shop", "till", "pay", delay=1)
        await wait(25)
        await cluster.client().send("shop", "account", "book", "other", delay=0)
        await cluster.client("n2").send("shop", "account", "book", "other", delay=0)
        await cluster.advance("30m")
        await cluster.recover()
        await wait(10)
        await retry_dead_letters(cluster)
        return (await booked(cluster)).count("fee")

    assert 1 == simulate(system, scenario, count=3)


def test_offline_node_runs_its_work_and_loses_none():
    # Would be broken by waiting for a majority; discarding all that the offline side requested; taking a dropped copy
    # for a success.
    system, sent = shop()

    @system.actor("till", state=ORSet)
    class Till:
        @action
        def sell(self, ctx: Context, item: str) -> None:
            ctx.state.add(item)

        @action
        def close(self, ctx: Context) -> None:
            ctx.effect("mailer", "send", "report", keep=True)
            ctx.effect("clerk", "file", keep=True)
            for item in sorted(ctx.state):
                ctx.effect("account", "book", item, keep=True)

    @system.actor("clerk")
    class Clerk:
        @action
        def file(self, ctx: Context) -> None:
            assert "healed" in sent
            ctx.effect("account", "book", "filed", keep=True)

    async def scenario(cluster):
        await cluster.client("n1").send("shop", "till", "close", delay=15)
        await wait(1)
        cluster.partition("n1")
        await cluster.client("n1").invoke("shop", "till", "sell", "tea")
        await cluster.client("n2").invoke("shop", "till", "sell", "jam")
        await wait(30)
        reports = sent.count("report")
        await cluster.recover()
        await wait(12)
        sent.append("healed")
        first, second = await cluster.dead_letters()
        await cluster.client().drop_calls(first.id)
        await cluster.client().retry_calls(second.id)
        return reports, sorted(await booked(cluster))

    assert (2, ["filed", "jam", "tea"]) == simulate(system, scenario, count=3)


def test_operation_id_is_used_again_while_a_member_is_away():
    # Would be broken by remembering a call's operation id for longer; deriving a job's id from the operation id, or
    # without its place.
    system, sent = shop()

    @system.actor("front")
    class Front:
        @listens("closing")
        def close(self, ctx: Context) -> None:
            ctx.effect("mailer", "send", "fee", keep=True)
            ctx.submit("mailer", "send", "report")
            ctx.submit("mailer", "send", "report")

    async def scenario(cluster):
        for node in ("n1", "n2"):
            await cluster.client(node).publish("shop", "closing", keep=True, operation_id="daily")
            await wait(2)
            cluster.stop("n3")
            await wait(8)
            await cluster.advance("1h")

    simulate(system, scenario, count=3)
    assert ["fee"] * 2 + ["report"] * 4 == sorted(sent)


@pytest.mark.long
@pytest.mark.parametrize("call_id", ["", "poll"])
def test_chain_of_calls_outlives_a_partition(call_id):
    # Would be broken by discarding a copy that has replaced the other side's next step.
    system, _ = shop()

    @system.actor("poller")
    class Poller:
        @action
        async def poll(self, ctx: Context, step: int) -> None:
            await asyncio.sleep(1.5)
            ctx.effect("account", "book", step, keep=True)
            if step < 19:
                ctx.effect("poller", "poll", step + 1, delay=0.1, call_id=call_id)

    async def scenario(cluster):
        await cluster.client("n1").send("shop", "poller", "poll", 0, delay=3)
        await wait(1)
        cluster.partition("n1")
        await wait(20)
        cluster.heal()
        await wait(45)
        return sorted(await booked(cluster))

    assert list(range(20)) == simulate(system, scenario, count=3)


def test_copies_that_are_unfinished_when_the_partition_ends_write_nothing():
    """The partitioned node has a running call, and a job whose result has expired on the other side."""
    system, _ = shop()
    is_late, running = [], []

    @system.actor("front", "clerk", concurrent=True)
    class Clerk:
        @action
        def start(self, ctx: Context) -> None:
            ctx.effect("clerk", "charge", "call", keep=True)
            ctx.submit("clerk", "charge", "job", result_ttl=60)
            ctx.submit("mailer", "send", "report", answers="sent")

        @action
        async def charge(self, ctx: Context, way: str) -> None:
            if ctx.node_name == "n1" and not is_late:
                raise RetryAfter(1)
            if ctx.node_name == "n1":
                running.append(way)
                await asyncio.sleep(4)
            await ctx.actor(Account, "account").book(way)

        @action
        def sent(self, ctx: Context) -> None:
            ctx.effect("account", "book", "reply", keep=True)

    async def scenario(cluster):
        await cluster.client("n1").send("shop", "front", "start", delay=8)
        await wait(1)
        cluster.partition("n1")
        await wait(20)
        cluster.crash("n1")
        await cluster.advance("20m")
        await cluster.client("n2").send("shop", "account", "book", "other", delay=0)  # drops the ids of ended work
        await wait(2)
        is_late.append(True)
        for name in cluster.names:
            cluster.restart(name)
        while "call" not in running:
            await wait(1)
        cluster.heal()
        await wait(10)
        return sorted(await booked(cluster)), await cluster.client().kept_calls()

    assert (["call", "job", "other", "reply"], []) == simulate(system, scenario, count=3)


@pytest.mark.parametrize("is_by_client", [True, False])
def test_derived_job_id_is_used_again_after_its_result_has_expired(is_by_client):
    system, sent = shop()
    ids = []

    @system.actor("front", "clerk")
    class Clerk:
        @action
        def start(self, ctx: Context) -> None:
            ids.append(ctx.submit("clerk", "charge", result_ttl=5))
            if not is_by_client:
                ctx.effect("front", "resubmit", ids[0], delay=15)

        @action
        def resubmit(self, ctx: Context, job: str) -> None:
            ctx.submit("clerk", "charge", job_id=job, result_ttl=5)

        @action
        async def charge(self, ctx: Context) -> None:
            await ctx.actor(Account, "account").book("fee")
            ctx.effect("mailer", "send", "receipt", keep=True)

    async def scenario(cluster):
        await cluster.client().send("shop", "front", "start", delay=0)
        await cluster.advance(20)
        if is_by_client:
            await cluster.client().submit("shop", "clerk", "charge", job_id=ids[0], result_ttl=5)
        return await booked(cluster)

    assert ["fee", "fee"] == simulate(system, scenario)
    assert ["receipt", "receipt"] == sent


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source", ["state", "reply"])
def test_derived_job_id_is_used_again_by_its_own_chain_from_a_state_or_reply(source):
    system, sent = shop()

    @system.actor("front")
    class Front:
        @action
        def start(self, ctx: Context) -> None:
            job = ctx.submit("mailer", "send", "report", result_ttl=5)
            ctx.effect("desk", "save", job, keep=True)
            ctx.effect("desk" if source == "state" else "front", "resubmit", delay=15)

        @action
        async def resubmit(self, ctx: Context) -> None:
            ctx.submit("mailer", "send", "second report", job_id=await ctx.actor("shop", "desk").job())

    @system.actor("desk", state=ORSet)
    class Desk:
        @action
        def save(self, ctx: Context, job: str) -> None:
            ctx.state.add(job)

        @action
        def job(self, ctx: Context) -> str:
            return min(ctx.state)

        @action
        def resubmit(self, ctx: Context) -> None:
            ctx.submit("mailer", "send", "second report", job_id=min(ctx.state))

    async def scenario(cluster):
        await cluster.client().send("shop", "front", "start", delay=0)
        await cluster.advance(30)

    simulate(system, scenario)
    assert ["report", "second report"] == sent


@pytest.mark.long
@pytest.mark.parametrize("delay", [None, pytest.param(40, marks=pytest.mark.long)])
def test_job_that_reuses_a_derived_id_survives_the_return_of_an_unfinished_copy(delay):
    """Without a delay, the two jobs have the same call entry."""
    system, sent = shop()
    ids, is_late = [], []

    @system.actor("clerk")
    class Clerk:
        @action
        def start(self, ctx: Context) -> None:
            ids.append(ctx.submit("clerk", "work", "report", result_ttl=2))

        @action
        def work(self, ctx: Context, text: str) -> None:
            if not is_late and (ctx.node_name == "n1" or text == "second report"):
                raise RetryAfter(2)
            sent.append(text)

    async def scenario(cluster):
        await cluster.client("n1").send("shop", "clerk", "start", delay=5)
        await wait(1)
        cluster.partition("n1")
        await wait(25)
        assert 2 == len(ids)
        await cluster.client("n2").submit("shop", "clerk", "work", "second report", job_id=ids[0], delay=delay)
        cluster.heal()
        await wait(12)
        is_late.append(True)
        await cluster.advance(40)
        return await cluster.client().kept_calls()

    assert [] == simulate(system, scenario, count=3)
    assert ["report", "second report"] == sent


@pytest.mark.parametrize("state", [dict, ORSet])
def test_operation_id_is_used_again_for_a_call_with_a_fixed_time_in_the_past(state):
    system, _ = shop()
    deadline = []

    @system.actor("front", state=state)
    class Front:
        @action
        def remind(self, ctx: Context) -> None:
            ctx.effect("account", "book", "fee", at=deadline[0])

    async def scenario(cluster):
        deadline.append(cluster.now + timedelta(seconds=5))
        for _ in range(3):
            await cluster.client().invoke("shop", "front", "remind", operation_id="daily")
            await cluster.advance("1h")
        return await booked(cluster)

    assert ["fee"] * 3 == simulate(system, scenario)
