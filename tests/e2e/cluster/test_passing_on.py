"""Updates reach all nodes when nodes batch and forward them."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked
from tests.e2e.watch import value


async def add(node: LocalNode, *, write: str | None = None) -> None:
    async with Client(node.grpc) as client:
        await client.state.update("test", "stock", "PNCounter", Operation("increment", (1,)), write=write)


async def test_updates_reach_all_nodes_within_a_few_intervals(nodes: Nodes) -> None:
    option = ("--push-interval-ms", "300")
    first = await nodes.start("a", *option)
    mesh = [first, *[await nodes.start(name, *option, join=first) for name in "bcd"]]
    assert await eventually(lambda: linked(mesh))
    for node in mesh:
        await add(node)
        await add(node, write="majority")

    async def has_all() -> bool:
        return [8] * 4 == [await value(node, "stock") for node in mesh]

    assert await eventually(has_all)
