"""An outbox call that two nodes relay is applied once, although the first node returns long after the call has run."""

from datetime import datetime, timedelta

import pytest

from crdtmesh.runtime.durable.calls.outbox_relay import OutboxRelay
from crdtmesh.sdk import Context, Retry, action, follows, listens
from tests.kinds.shop import Account, retry_dead_letters, shop, simulate, wait

pytestmark = pytest.mark.slow

WAYS = ["call", "named", "overdue", "message", "job", "refused job", "route of a projection", "cron"]


def ordering():
    system, _ = shop()
    errors = [ConnectionError()]

    @system.actor("order", state=dict, history="9d")
    class Order:
        @action
        def pay(self, ctx: Context, way: str) -> str:
            ctx.state["paid"] = way
            match way:
                case "call":
                    ctx.effect("ledger", "book", way, keep=True)
                case "named":
                    ctx.effect("ledger", "book", way, delay=300, call_id="pay")
                case "failing":
                    ctx.effect("clerk", "fail_once", way, keep=True)
                case "refused job":
                    ctx.submit("ledger", "book", way, answers="refused")  # a job's actor must be stateless
                case "cancel":
                    ctx.cancel_call("pay")
                case "overdue":
                    ctx.effect("ledger", "book", way, at=ctx.now - timedelta(hours=1))
                case "message":
                    ctx.broadcast("paid", way, keep=True)
                case "job":
                    ctx.submit("clerk", "pass_on", way, result_ttl=2)
            return way

        @action
        def refused(self, ctx: Context) -> None:
            ctx.effect("ledger", "book", "refused job", keep=True)

    @system.actor("view", state=dict)
    class View:
        @follows("order", from_start=True)
        def apply(self, ctx: Context, way: str) -> str:
            if way == "route of a projection":
                ctx.pipe("ledger", "book", way)
            return way

    @system.actor("clerk", concurrent=True)
    class Clerk:
        @action
        async def pass_on(self, ctx: Context, way: str) -> None:
            await ctx.actor("shop", "ledger").book(way)

        @action(retry=Retry(attempts=1))
        async def fail_once(self, ctx: Context, way: str) -> None:
            if errors:
                raise errors.pop()
            await self.pass_on(ctx, way)

    @system.actor("ledger", state=dict)
    class Ledger(Account):
        @listens("paid")
        @action
        def book(self, ctx: Context, item) -> None:
            super().book(ctx, item)

    return system


def booked_after_two_relays(way, monkeypatch, meanwhile=None, afterwards=None):
    """Returns the ledger's items. `meanwhile(client)` runs while the first relay's node is away."""
    cut, move = [], OutboxRelay._move

    async def scenario(cluster):
        def cut_and_move(relay, *arguments):
            """The first relay is on its node's disk, but reaches no peer."""
            if not cut:
                cut.append(relay._kernel.placement.node)
                cluster.partition(*cut)
            return move(relay, *arguments)

        monkeypatch.setattr(OutboxRelay, "_move", cut_and_move)
        if way == "cron":
            soon = cluster.now + timedelta(minutes=1)
            await cluster.client().schedule("shop", "ledger", "book", way, cron=f"{soon.minute} {soon.hour} * * *")
        else:
            await cluster.client().send("shop", "order", "pay", way, delay=1, operation_id="pay")
        while not cut:
            await wait(1)
        await wait(1)
        cluster.crash(*cut)
        await wait(30)
        client = cluster.client(next(name for name in cluster.names if name not in cut))
        if meanwhile:
            await meanwhile(client)
        await cluster.advance("20m")
        await client.send("shop", "ledger", "book", "later", delay=0)  # its write drops the first call's pin and id
        await wait(12)
        await cluster.recover()
        await wait(12)
        if afterwards:
            await afterwards(client)
        await cluster.settle()
        return sorted(await client.invoke("shop", "ledger", "items"))

    return simulate(ordering(), scenario, count=3)


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
def test_call_that_is_relayed_on_both_sides_is_applied_once(way, monkeypatch):
    assert sorted([way, "later"]) == booked_after_two_relays(way, monkeypatch)


async def drop_all(client):
    await client.drop_calls(*[each.id for each in await client.kept_calls()])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("remove", "others"),
    [
        pytest.param(lambda client: client.invoke("shop", "order", "pay", "cancel"), [], id="cancelled by a turn"),
        pytest.param(lambda client: client.invoke("shop", "order", "pay", "named"), ["named"], id="replaced"),
        pytest.param(lambda client: client.cancel_call("shop", "pay"), [], id="cancelled by a client"),
        pytest.param(drop_all, [], id="dropped"),
    ],
)
def test_call_that_is_relayed_on_both_sides_stays_removed(remove, others, monkeypatch):
    assert ["later", *others] == booked_after_two_relays("named", monkeypatch, remove)


def test_retry_of_a_dead_letter_runs_although_its_other_copy_was_dropped(monkeypatch):
    async def pause(client):
        await client.pause_calls("shop", "clerk")

    async def drop_copy_and_retry(client):
        phases = {each.phase: each.id for each in await client.kept_calls()}
        await client.drop_calls(phases.pop("waiting"))
        await client.resume_calls("shop", "clerk")
        await client.retry_calls(*phases.values())

    assert ["failing", "later"] == booked_after_two_relays("failing", monkeypatch, pause, drop_copy_and_retry)


def test_retried_submission_reports_its_second_failure():
    async def scenario(cluster):
        await cluster.client().invoke("shop", "order", "pay", "refused job")
        await cluster.advance("12m")
        await retry_dead_letters(cluster)
        return await cluster.client().invoke("shop", "ledger", "items")

    assert 2 * ["refused job"] == simulate(ordering(), scenario, count=3)


def test_operation_id_is_used_again_for_a_call_whose_fixed_time_has_just_passed():
    system, sent = shop()

    @system.actor("order", state=dict)
    class Order:
        @action
        def remind(self, ctx: Context, at: str) -> None:
            ctx.state["at"] = at
            ctx.effect("mailer", "send", "reminder", at=datetime.fromisoformat(at))

    async def scenario(cluster):
        at = (cluster.now + timedelta(seconds=630)).isoformat()
        for _ in range(2):
            await cluster.client().invoke("shop", "order", "remind", at, operation_id="remind")
            await cluster.advance(675)

    simulate(system, scenario, count=3)
    assert ["reminder", "reminder"] == sent


@pytest.mark.long
def test_occurrence_that_ran_under_a_wrong_clock_runs_again_at_its_time():
    system, sent = shop()

    async def scenario(cluster):
        minute = (cluster.now + timedelta(minutes=30)).minute
        await cluster.client().schedule("shop", "mailer", "send", "report", cron=f"{minute} * * * *")
        for name in cluster.names:
            cluster.skew(name, "5h")
        while not sent:
            await wait(1)
        await wait(2)
        await cluster.recover()
        await wait(65)
        for _ in range(5):
            await cluster.advance("1h")
            await wait(12)

    simulate(system, scenario, count=3)
    assert 1 + 5 == len(sent)
