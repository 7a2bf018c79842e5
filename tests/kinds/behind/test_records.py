"""Rows and streams in situations that `twins` does not draw: offline, on a very slow line, and across stops."""

import asyncio
import random
from datetime import UTC, datetime

import pytest

from crdtmesh.sdk import CallError, Record
from tests.applications.machines import outcome, simulate
from tests.kinds.behind.actors import SHOP
from tests.kinds.behind.states import other, timed

pytestmark = pytest.mark.slow

NODES = ("n1", "n2", "n3")
SOLD = datetime(2001, 1, 1, tzinfo=UTC)


def sales(cluster, node, **options):
    return cluster.client(node).stream(SHOP, "sales", **options)


async def values(stream):
    return [record.value async for record in stream.read()]


def following(stream, cursor=""):
    """Returns the list that a new follower fills, and its task."""
    found = []

    async def follow():
        async for batch in stream.follow(cursor):
            found.extend(record.value for record in batch.records)

    return found, asyncio.ensure_future(follow())


async def night(cluster, length, **skews):
    for name in NODES:
        cluster.crash(name)
    await cluster.advance(length)
    for name in NODES:
        cluster.restart(name)
    for name, ahead in skews.items():
        cluster.skew(name, ahead)
    await cluster.advance("4m")


def test_node_that_starts_offline_accepts_rows_appends_and_trims():
    async def story(cluster):
        await cluster.client("n1").table(SHOP, "bills", write="all").insert({"id": 1})
        await sales(cluster, "n1", write="all").append("old", at=SOLD)
        cluster.crash("n3")
        cluster.partition("n3")
        await cluster.bring_back("n3")
        bills = cluster.client("n3").table(SHOP, "bills")
        followed, task = following(sales(cluster, "n3"), "now")
        await cluster.wait(0.1)
        await sales(cluster, "n3").append("while the follower waits")

        assert 2 == await bills.insert_many([{"id": 2}, {"id": 3}])
        await bills.update(1, paid=True)
        assert await bills.delete(2)
        assert 1 == await sales(cluster, "n3").trim(before=cluster.now.replace(year=2002))
        await cluster.wait(15)
        assert ["while the follower waits"] == followed
        task.cancel()

    simulate(story, other)


def test_bill_of_a_few_rows_does_not_wait_for_a_slow_catch_up():
    async def story(cluster):
        cluster.stop("n3")
        await cluster.wait(15)
        await cluster.store("n1", 1, SHOP)
        with cluster.line("n3", 32_000):
            await cluster.bring_back("n3")
            await cluster.wait(3)
            lines = cluster.client("n3").table(SHOP, "lines")
            changed, took_s = await timed(lines.insert_many({"id": number} for number in range(3)))

            assert 3 == changed
            assert took_s < 3
            assert cluster.backlog_megabytes("n3", SHOP) < 0.5

    simulate(story, other)


@pytest.mark.long
def test_follower_keeps_the_order_of_a_node_that_sends_its_backlog_slowly():
    async def story(cluster):
        dice, (followed, task) = random.Random(1), following(sales(cluster, "n1"))
        cluster.partition("n3")
        await cluster.wait(20)
        for number in range(20):
            await sales(cluster, "n3").append([number, dice.randbytes(50_000)])
        with cluster.line("n3", 32_000):
            cluster.heal()
            for number in range(20, 45):
                await sales(cluster, "n3").append([number, b""])
                await cluster.wait(2)
        await cluster.wait(5)

        assert list(range(45)) == [number for number, _ in followed]
        task.cancel()

    simulate(story, other)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("level", ["majority", "all"])
def test_deletion_at_a_level_finds_an_entry_that_two_returning_nodes_lack(level):
    async def story(cluster):
        for name in ("n2", "n3"):
            cluster.stop(name)
        await cluster.wait(15)
        await cluster.store("n1", 2, SHOP)
        names = [f"sold-{number}" for number in range(16)]
        for name in names:
            await cluster.client("n1").counter(SHOP, name).increment()
        cluster.limit_links(500_000)
        cluster.restart("n2")
        await cluster.bring_back("n3")
        state = cluster.client("n3", timeout=30).state

        assert all(await asyncio.gather(*[state.delete(SHOP, name, "PNCounter", write=level) for name in names]))

    simulate(story, other)


def test_late_retry_at_a_majority_waits_for_its_records():
    async def story(cluster):
        def pay(**options):
            return sales(cluster, "n3", **options).append_many([Record("paid", at=SOLD)], operation_id="bill-7")

        cluster.partition("n3")
        await pay()
        await cluster.advance("30m")
        failure = await outcome(pay(write="majority"))
        assert isinstance(failure, CallError)
        assert "unknown" == failure.outcome
        cluster.heal()
        await cluster.until(lambda: cluster.is_linked("n3"))

        assert not await pay(write="all")
        assert ["paid"] == await values(sales(cluster, "n1"))

    simulate(story, other)


@pytest.mark.long
def test_stop_counts_toward_retention_as_far_as_two_clocks_confirm_it_and_up_to_a_week():
    async def story(cluster):
        await sales(cluster, "n1", retention="2d").append(1)
        await cluster.advance("4m")
        await night(cluster, "1h", n1="5d")
        await night(cluster, "8d", n1=0)
        await night(cluster, "1d")
        assert [1] == await values(sales(cluster, "n1"))
        await night(cluster, "1d", n2="-5d")
        assert [] == await values(sales(cluster, "n1"))

    simulate(story, other)


def test_stop_does_not_count_beside_a_node_of_the_previous_release():
    async def story(cluster):
        for name in NODES:
            cluster.latest[name].engine.replica.use_gate(lambda: False)
        await sales(cluster, "n1", retention="2d").append(1)
        await cluster.advance("4m")
        await night(cluster, "3d")

        assert [1] == await values(sales(cluster, "n1"))

    simulate(story, other)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("delay_s", [0, 0.7])
def test_retry_in_the_first_second_of_a_node_that_has_lost_its_disk_is_applied_once(delay_s):
    async def story(cluster):
        def sell():
            return cluster.client("n3", timeout=30).counter(SHOP, "sold").increment(operation_id="sale-7")

        await cluster.fill(2)
        await sell()
        await cluster.wait(1)
        cluster.crash("n3")
        cluster.replace_disk("n3")
        cluster.restart("n3")
        await cluster.wait(delay_s)
        while isinstance(await outcome(sell()), CallError):
            await cluster.wait(0.05)
        await cluster.wait(10)

        assert 1 == (await cluster.client("n1").state.get(SHOP, "sold")).value

    simulate(story, other)


def test_step_of_all_clocks_within_a_run_removes_nothing():
    async def story(cluster):
        await sales(cluster, "n1", retention="2d").append(1)
        await cluster.advance("4m")
        for name in NODES:
            cluster.skew(name, "5d")
        await cluster.advance("10m")

        assert [1] == await values(sales(cluster, "n1"))

    simulate(story, other)
