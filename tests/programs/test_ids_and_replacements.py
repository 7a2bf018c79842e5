"""Ordinary programs that meet the refusals of shared ids, missing results and replaced calls.

Each must pass on the previous release too (`python -m tests.previous --ordinary`), so use only that release's API.
"""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import Context, Retry, action
from crdtmesh.testing import simulated
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.programs.orders import meter, outcome, read_late, shop, wait

# The partitions begin after 3 s, and the majority notices them within 2.5 s. An earlier call may end as `unknown`.
NOTICED_S = 6


def run(system, scenario, count=1):
    simulated(system, seeds=[1], count=count)(scenario)()


def test_durable_call_may_repeat_a_call_of_the_same_action():
    async def scenario(cluster):
        await cluster.client().invoke("shop", "order", "pay", operation_id="pay-7")
        await cluster.client().send("shop", "order", "pay", delay=0, operation_id="pay-7")
        assert ({"paid": 1}, []) == await outcome(cluster)

    run(shop()[0], scenario)


@pytest.mark.parametrize("is_typed", [False, True])
def test_job_that_ignores_a_large_result_finishes_after_an_exception(is_typed):
    system, order = shop()

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=3))
        async def run(self, ctx: Context) -> None:
            if is_typed:
                with contextlib.suppress(UnreadableAnswer):
                    await ctx.client.actor(order, "order", operation_id="invoice-7").invoice()
            else:
                await ctx.client.invoke("shop", "order", "invoice", operation_id="invoice-7", returns=None)
            assert ctx.attempt > 1, "the mail server is down"

    async def scenario(cluster):
        await cluster.client().submit("shop", "front", "run")
        assert ({"invoices": 1}, []) == await outcome(cluster)

    run(system, scenario)


def test_retry_of_an_action_that_returns_nothing_may_ask_for_a_type():
    async def scenario(cluster):
        for _ in range(2):
            assert await cluster.client().invoke("shop", "order", "pay", operation_id="7", returns=int | None) is None

    run(shop()[0], scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("node", ["n1", "n2"])
def test_replaced_call_that_the_majority_has_finished_is_no_dead_letter(node):
    async def scenario(cluster):
        await read_late(cluster)
        cluster.partition(node)
        await wait(120)
        await cluster.recover()
        assert ({"paid": 1}, []) == await outcome(cluster)

    run(meter(NOTICED_S, 0), scenario, 3)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_call_that_replaces_itself_in_a_partition_and_writes_after_it_pays_once(node):
    async def scenario(cluster):
        await read_late(cluster)
        cluster.partition(node)
        await wait(40)
        cluster.heal()
        await wait(40)
        assert ({"paid": 1}, []) == await outcome(cluster)

    run(meter(NOTICED_S, 50, slow_at=node), scenario, 3)


def test_replaced_reminder_that_fails_is_no_dead_letter():
    system, _ = shop()

    @system.actor("mail")
    class Mail:
        @action
        async def remind(self, ctx: Context, is_new: bool) -> None:
            await asyncio.sleep(5)
            assert is_new, "its work has ended, because the order has been paid"

    async def scenario(cluster):
        await cluster.client().send("shop", "mail", "remind", False, delay=0, call_id="remind-7")
        await wait(2)
        await cluster.client().send("shop", "mail", "remind", True, delay=30, call_id="remind-7")
        assert [] == (await outcome(cluster))[1]

    run(system, scenario)
