"""Delays, expiry and call ids of per-node actors, at nodes whose clocks are wrong or are set."""

from datetime import timedelta

import pytest

from crdtmesh.sdk import Context, System, action
from tests.applications.machines import simulate

pytestmark = pytest.mark.slow

system = System("farm")


@system.actor("valve", per_node=True, state=dict)
class Valve:
    @action
    def open(self, ctx: Context) -> None:
        ctx.effect("valve", "close", delay="2m", call_id="close")

    @action
    def open_all(self, ctx: Context) -> None:
        for node in ("n1", "n2"):
            ctx.effect("valve", "close", delay="2m", call_id="close", node=node)

    @action
    def keep_open(self, ctx: Context) -> None:
        ctx.cancel_call("close")

    @action
    def close(self, ctx: Context) -> None:
        ctx.state["closed"] = ctx.state.get("closed", 0) + 1

    @action
    def closed(self, ctx: Context) -> int:
        return ctx.state.get("closed", 0)


def call(cluster, node, name):
    return cluster.client(node).invoke("farm", "valve", name, node=node)


def test_delays_end_after_their_time_although_the_clock_is_set_back_but_a_time_of_day_waits():
    async def scenario(cluster):
        client = cluster.client("n1")
        await call(cluster, "n1", "open")
        await client.send("farm", "valve", "close", node="n1", delay="2m")
        await client.send("farm", "valve", "close", node="n1", at=cluster.now + timedelta(minutes=2))
        cluster.skew("n1", "-1d")
        await cluster.advance(110)
        assert 0 == await call(cluster, "n1", "closed")
        await cluster.advance(20)
        assert 2 == await call(cluster, "n1", "closed")
        cluster.skew("n1", 0)
        await cluster.advance(20)
        assert 3 == await call(cluster, "n1", "closed")

    simulate(scenario, system, nodes=1)


@pytest.mark.parametrize("skew", ["-2h", pytest.param("2h", marks=pytest.mark.long)])
def test_wrong_clock_keeps_its_correction_for_expiring_calls_in_a_partition(skew):
    async def scenario(cluster):
        cluster.skew("n3", skew)
        await cluster.wait(10)
        cluster.partition("n3")
        await cluster.wait(70)
        for node in ("n1", "n3"):
            await cluster.client("n3").send("farm", "valve", "close", node=node, expires="10m")
        await cluster.wait(5)
        assert 1 == await call(cluster, "n3", "closed")
        cluster.heal()
        await cluster.wait(30)
        assert 1 == await call(cluster, "n1", "closed")

    simulate(scenario, system)


def test_instances_of_a_per_node_actor_replace_and_cancel_only_their_own_calls():
    async def scenario(cluster):
        steps = [
            ([("n1", "open"), ("n2", "open"), ("n2", "open")], [1, 1]),
            ([("n1", "open_all")], [2, 2]),
            ([("n1", "open"), ("n2", "open"), ("n1", "keep_open")], [2, 3]),
        ]
        for calls, closed in steps:
            for node, name in calls:
                await call(cluster, node, name)
                await cluster.wait(1)
            await cluster.advance("3m")
            assert closed == [await call(cluster, node, "closed") for node in ("n1", "n2")]

    simulate(scenario, system, nodes=2)
