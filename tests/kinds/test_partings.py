"""Work that two nodes request is applied once, however they have parted, and its records end afterwards."""

import asyncio
from unittest import mock

import pytest

from crdtmesh.runtime.durable.tasks.finished_tasks import FinishedTasks
from crdtmesh.sdk import Context, Retry, action
from tests.applications.machines import simulate
from tests.kinds.shop import booked, shop

pytestmark = pytest.mark.slow

FEES = [f"fee{number}" for number in range(6)]
system, _ = shop()


@system.actor("desk", unnamed=True)
class Desk:
    @action
    def pay(self, ctx: Context, fee: str) -> None:
        ctx.effect("account", "book", fee, keep=True)

    @action
    def lend(self, ctx: Context, fee: str) -> None:
        ctx.effect("account", "book", fee, delay=7_200, call_id=fee)

    @action
    def postpone(self, ctx: Context, fee: str) -> None:
        ctx.effect("account", "book", f"late {fee}", delay=10_000, call_id=fee)

    @action(retry=Retry(attempts=5, backoff=60, max_backoff=60))
    def lend_and_mail(self, ctx: Context, fee: str) -> None:
        self.lend(ctx, fee)
        ctx.forward("gate", "enter" if ctx.attempt > 1 else "fail")


@system.actor("gate")
class Gate:
    @action
    def enter(self, ctx: Context, fee: str) -> None: ...

    @action
    def fail(self, ctx: Context, fee: str) -> None:
        raise ConnectionError


async def ask(cluster, node, name, delay_s=0):
    for fee in FEES:
        await cluster.client(node).send("shop", fee, name, fee, parent="desk", delay=delay_s)
    await cluster.wait(3)


async def pass_time(cluster, duration):
    """The account has other work afterwards, so that it drops its old ids."""
    await cluster.advance(duration)
    for _ in range(3):
        await cluster.client("n1").send("shop", "account", "book", "", delay=0)
        await cluster.wait(1)


async def bookings(cluster):
    return sorted(filter(None, await booked(cluster)))


def records(cluster):
    return len(cluster.latest["n1"].engine.runtime.finished_tasks)


async def postpone_by_client(cluster):
    for fee in FEES:
        await cluster.client("n1").send("shop", "account", "book", f"late {fee}", delay=10_000, call_id=fee)


async def postpone_by_task(cluster):
    await ask(cluster, "n1", "postpone")


async def cancel(cluster):
    assert all(await asyncio.gather(*[cluster.client("n1").cancel_call("shop", fee) for fee in FEES]))


POSTPONED = [f"late {fee}" for fee in FEES]


@pytest.mark.long
@pytest.mark.parametrize(
    ("change", "expected"), [(postpone_by_client, POSTPONED), (postpone_by_task, POSTPONED), (cancel, [])]
)
def test_call_that_one_side_has_changed_does_not_return_from_the_other(change, expected):
    async def scenario(cluster):
        await ask(cluster, "n3", "lend", 20)
        cluster.partition("n3")
        await cluster.wait(40)
        await change(cluster)
        await pass_time(cluster, "20m")
        cluster.heal()
        await cluster.wait(20)
        await pass_time(cluster, "4h")
        return await bookings(cluster)

    assert expected == simulate(scenario, system)


@pytest.mark.sampled(1)
@pytest.mark.stand_in
@pytest.mark.parametrize("change", [postpone_by_client, postpone_by_task])
def test_retried_parent_leaves_a_replacement_alone_before_the_record_has_arrived(change):
    async def scenario(cluster):
        await ask(cluster, "n1", "lend_and_mail")
        with mock.patch.object(FinishedTasks, "record_cancelled"):
            await change(cluster)
        await cluster.advance("4h")
        return await bookings(cluster)

    assert POSTPONED == simulate(scenario, system, nodes=1)


@pytest.mark.long
def test_backlog_of_a_till_runs_after_it_was_offline_for_longer_than_a_record_lasts():
    async def scenario(cluster):
        cluster.partition("n3")
        await cluster.wait(20)
        await ask(cluster, "n3", "pay")
        cluster.crash("n3")
        await pass_time(cluster, "35d")
        await cluster.recover()
        return await bookings(cluster)

    assert FEES == simulate(scenario, system)


@pytest.mark.long
@pytest.mark.parametrize("leaves", [False, True], ids=["returns", "leaves"])
def test_status_names_a_parted_member_until_its_records_have_gone(leaves):
    async def parted(cluster):
        return (await cluster.client("n1").status()).standing.parted

    async def minutes(cluster, count):
        for _ in range(count):
            await cluster.advance("1m")
            await cluster.wait(1)

    async def scenario(cluster):
        await ask(cluster, "n3", "pay", 20)
        cluster.partition("n3")
        await cluster.wait(40)
        await minutes(cluster, 3)
        assert "n3" in await parted(cluster)
        assert records(cluster) >= len(FEES)
        await cluster.recover()
        if leaves:
            await cluster.client("n3").leave()
            await cluster.retire("n3")
        await minutes(cluster, 16)
        assert () == await parted(cluster)
        assert 0 == records(cluster)

    simulate(scenario, system)
