"""The warning about durable work that a task requests without a majority."""

import pytest

from crdtmesh.sdk import Context, ORSet, System, action
from crdtmesh.testing.cluster.runs import play

pytestmark = pytest.mark.slow


def payroll(state):
    system = System("shop")

    @system.actor("account", state=dict)
    class Account:
        @action
        def book(self, ctx: Context, cents: int) -> int:
            ctx.state["cents"] = ctx.state.get("cents", 0) + cents
            return ctx.state["cents"]

    @system.actor("payroll", state=state)
    class Payroll:
        @action
        def pay(self, ctx: Context, cents: int) -> None:
            ctx.effect("account", "book", cents, keep=True)

    return system


@pytest.mark.parametrize(
    ("state", "is_partitioned", "count"), [(None, True, 1), (ORSet, True, 1), (dict, True, 0), (None, False, 0)]
)
def test_node_warns_once_if_tasks_that_need_no_majority_request_durable_calls_offline(state, is_partitioned, count):
    async def test(cluster):
        client = cluster.client("n1")
        for cents in (1, 10):
            await client.send("shop", "payroll", "pay", cents, delay=15)
        await cluster.advance(1)
        if is_partitioned:
            cluster.partition("n1")
        await cluster.advance(25)
        await cluster.recover()
        assert 11 == await client.invoke("shop", "account", "book", 0)

    run = play(test, [payroll(state)], 1)

    assert run.error is None
    assert count == sum("actor.offline_effect actor=shop/payroll" in line for line in run.log)
