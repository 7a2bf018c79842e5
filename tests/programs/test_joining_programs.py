"""The most ordinary program that meets a new node's wait for its data. It must pass on the previous release too."""

import asyncio
import os

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode

ACTORS = """
from crdtmesh.sdk import System, action

system = System("shop")

@system.actor("order", state=dict)
class Order:
    @action
    def add(self, ctx):
        ctx.state["lines"] = ctx.state.get("lines", 0) + 1
        return ctx.state["lines"]

system.actor("cart", state=dict, write="local", placement="available")(Order)

@system.actor("front")
class Front:
    @action
    def add(self, ctx):
        return ctx.forward("order", "add")
"""


async def test_second_node_votes_and_serves_as_soon_as_it_has_started_and_later_offline(tmp_path):
    (tmp_path / "shop.py").write_text(ACTORS)
    environment = {"PYTHONPATH": os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])}
    arguments = ("--discovery", "none", "--actors", "shop:system")
    old = LocalNode("old", tmp_path, cluster="growing", arguments=arguments, environment=environment)
    arguments += ("--join", old.gossip)
    new = LocalNode("new", tmp_path, cluster="growing", arguments=arguments, environment=environment)
    try:
        await old.start()
        async with Client(old.grpc) as client:
            assert 1 == await client.invoke("shop", "order", "add")
        await new.start()
        async with Client(new.grpc) as client:
            assert ["new", "old"] == sorted((await client.status()).majority.voters)
            assert 2 == await client.invoke("shop", "order", "add")
            assert 3 == await client.invoke("shop", "front", "add")
            job = await client.submit("shop", "front", "add")
            assert 4 == await job.result()
            assert 1 == await client.invoke("shop", "cart", "add")

        await new.stop()
        await old.stop()
        await new.start()
        async with Client(new.grpc, timeout=60) as client:
            assert 2 == await client.invoke("shop", "cart", "add")
            await client.publish("shop", "sales", 1, keep=True)
    finally:
        await asyncio.gather(old.kill(), new.kill())
