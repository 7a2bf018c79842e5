"""A call with another action's id, a result that was not stored, and a replaced call's write are not lost silently."""

import pytest

from crdtmesh.wire.payloads import UnreadableAnswer
from tests.kinds.shop import simulate
from tests.programs.orders import meter, outcome, read_late, shop, wait

pytestmark = pytest.mark.slow


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", ["call", "durable call"])
def test_durable_call_with_the_id_of_another_action_becomes_a_dead_letter(first):
    async def scenario(cluster):
        client = cluster.client()
        if first == "call":
            await client.invoke("shop", "order", "reserve", operation_id="order-7")
        else:
            await client.send("shop", "order", "reserve", delay=1, operation_id="order-7")
        await client.send("shop", "order", "pay", delay=2, operation_id="order-7")
        return await outcome(cluster)

    state, (reason,) = simulate(shop()[0], scenario, count=3)
    assert {"reserved": True} == state
    assert "belongs to a call of 'reserve'" in reason


def test_retry_that_asks_for_a_result_which_is_not_stored_raises():
    async def scenario(cluster):
        await cluster.client().invoke("shop", "order", "invoice", operation_id="invoice-7", returns=str)
        with pytest.raises(UnreadableAnswer, match="not stored"):
            await cluster.client().invoke("shop", "order", "invoice", operation_id="invoice-7", returns=str)
        return await outcome(cluster)

    assert ({"invoices": 1}, []) == simulate(shop()[0], scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("sleeps_s", [(0, 20), (20, 5)], ids=["replaced before the pause", "replaced after it"])
def test_lost_write_of_a_replaced_call_is_a_dead_letter_that_can_be_retried(sleeps_s):
    async def scenario(cluster):
        await read_late(cluster)
        cluster.pause("n2", 5)
        await wait(40)
        (letter,) = await cluster.dead_letters()
        await cluster.client().retry_calls(letter.id)
        await wait(40)
        return await outcome(cluster), len(await cluster.client().kept_calls())

    assert (({"paid": 1}, []), 1) == simulate(meter(*sleeps_s), scenario, count=2)
