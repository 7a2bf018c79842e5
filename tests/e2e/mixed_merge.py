"""Nodes of two releases merge 10,000 counters and 10,000 rows that both sides have changed. `make e2e` runs it.

The sides run one at a time, which is a partition to them. So many changes travel as blocks of a repair, which this
release joins as columns and the previous one row by row.
"""

import asyncio

import pytest

from crdtmesh.sdk import Client, Operation
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.version import __version__
from tests.e2e.cli import eventually
from tests.e2e.conftest import linked, voting
from tests.e2e.watch import status
from tests.interop.released import PREVIOUS, unpack

TEST_TIMEOUT_S = 900
KEYS = 10_000


async def write(node, counter_step, row_operation):
    numbers = iter(range(KEYS))

    async def lane(client):
        for number in numbers:
            increment = Operation("increment", (counter_step + number,))
            await client.state.update("shop", f"count/{number}", "PNCounter", [increment], without_value=True)
            await client.state.update("shop", f"order/{number}", "Row", [row_operation(number)], without_value=True)

    async with Client(node.grpc, timeout=60) as client:
        await asyncio.gather(*(lane(client) for _ in range(64)))


async def values(node):
    async with Client(node.grpc, timeout=60) as client:
        return {entry.key: entry.value async for entry in client.state.list("shop", page_size=1_000)}


async def all_have(nodes, expected):
    return all([expected == await values(node) for node in nodes])


def entries(counter, row):
    return {f"count/{n}": counter(n) for n in range(KEYS)} | {f"order/{n}": row(n) for n in range(KEYS)}


@pytest.mark.parametrize("lone_release", ["current", "previous"])
async def test_both_releases_merge_many_changes_of_both_sides(nodes, lone_release):
    older = unpack(nodes.folder / "release", PREVIOUS)
    environments = {"a": older if lone_release == "previous" else {}, "b": older, "c": {}}
    cluster = nodes.started
    cluster += [
        LocalNode(name, nodes.folder, cluster=nodes.cluster, environment=environment, start_timeout_s=120)
        for name, environment in environments.items()
    ]
    for node in cluster:
        seeds = [f"--join={other.gossip}" for other in cluster if other is not node]
        node.arguments = ("--discovery=static", "--expected-nodes=3", *seeds)
    await asyncio.gather(*(node.start() for node in cluster))
    assert await eventually(lambda: linked(cluster), timeout_s=60)
    assert await eventually(lambda: voting(cluster), timeout_s=60)
    for node in cluster:
        is_current = (await status(node)).version == __version__
        assert (not environments[node.name]) == is_current, "the node runs the wrong release"

    lone, *pair = cluster
    await write(lone, 1, lambda n: Operation("insert", ({"status": "open", "price": n},)))
    created = entries(lambda n: 1 + n, lambda n: {"status": "open", "price": n})
    assert await eventually(lambda: all_have(cluster, created), timeout_s=120)

    await asyncio.gather(*(node.kill() for node in pair))
    await write(lone, 10, lambda n: Operation("update", ({"status": f"paid {n}"},)))
    await lone.kill()
    await asyncio.gather(*(node.start() for node in pair))
    await write(pair[lone_release == "previous"], 100, lambda n: Operation("update", ({"price": -n},)))
    await lone.start()

    merged = entries(lambda n: 111 + 3 * n, lambda n: {"status": f"paid {n}", "price": -n})
    assert await eventually(lambda: all_have(cluster, merged), timeout_s=180)

    await asyncio.gather(*(node.stop() for node in cluster))
    for node in cluster:
        await node.start()
        assert merged == await values(node), f"{node.name} has not stored the merge"
        await node.kill()
