"""Calls reach a single-writer actor through a voter while the link to its node is down."""

import asyncio

import pytest

from crdtmesh.common.call_metadata import RELAY_METADATA
from crdtmesh.sdk import Context, System, action
from tests.applications.machines import simulate

pytestmark = pytest.mark.slow

system = System("shop")


@system.actor("till", state=dict)
class Till:
    @action
    async def ring(self, ctx: Context, number: int) -> None:
        ctx.state.setdefault("sales", []).append(number)

    @action
    def report(self, ctx: Context) -> list:
        return [ctx.node_name, ctx.state.get("sales", []), RELAY_METADATA in ctx.metadata]


def test_calls_keep_their_order_while_the_link_to_the_owner_fails_and_returns():
    async def scenario(cluster):
        owner, *_ = await cluster.client("n1").invoke("shop", "till", "report")
        caller, voter = (name for name in cluster.names if name != owner)
        client, count = cluster.client(caller), 0
        with cluster.broken_link(caller, owner):
            await cluster.wait(20)
            for node in cluster.names:
                forged = {RELAY_METADATA: voter}
                assert [owner, [], False] == await cluster.client(node).invoke(
                    "shop", "till", "report", metadata=forged
                )
            cluster.delay_links(150)  # so that a direct call is faster than a relayed one
        for count in range(120):
            await client.send("shop", "till", "ring", count)
            await asyncio.sleep(0.06)
        assert [owner, [*range(count + 1)], False] == await client.invoke("shop", "till", "report")

    simulate(scenario, system)
