"""Real nodes whose disks hang or are slow. These tests mostly wait, so `make e2e` runs them."""

import asyncio
from pathlib import Path

import pytest

from crdtmesh.node.store_outages import STEP_ASIDE_S
from crdtmesh.sdk import CallError, Client, StorageFailed, sync
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.actors import Goods
from tests.e2e.cli import eventually
from tests.e2e.conftest import ACTORS, Nodes, hosted
from tests.e2e.disks import HANGS_MS, SlowDisks, is_ready, is_unready, needs_linux, probe
from tests.e2e.shop import are_the_voters, warns
from tests.e2e.watch import digests, value

pytestmark = needs_linux

BASKETS = [f"basket-{number}" for number in range(12)]


@pytest.fixture
def disks(tmp_path: Path) -> SlowDisks:
    return SlowDisks(tmp_path)


async def start(nodes: Nodes, disks: SlowDisks, names: str) -> list[LocalNode]:
    """Starts nodes with actors. The first one bootstraps the mesh."""
    for name in names:
        joined = (
            ("--join", nodes.started[0].gossip, "--discovery", "static") if nodes.started else ("--discovery", "none")
        )
        arguments, environment = (*joined, "--actors", ACTORS), disks.environment(name)
        node = LocalNode(name, nodes.folder, cluster=nodes.cluster, arguments=arguments, environment=environment)
        nodes.started.append(node)
        await node.start()
    assert await eventually(lambda: are_the_voters(*nodes.started))
    assert await eventually(lambda: hosted(nodes.started))
    return nodes.started


async def owners(client: Client) -> set[int]:
    """Writes to every basket, and returns the process ids of their nodes; 0 stands for a failed call."""

    async def owner(name: str) -> int:
        try:
            return (await client.invoke("test", name, "put", "x", parent="basket", returns=Goods, timeout=3)).node
        except CallError:
            return 0

    return set(await asyncio.gather(*map(owner, BASKETS)))


async def test_first_node_steps_aside_while_its_disk_hangs_and_resumes(nodes: Nodes, disks: SlowDisks) -> None:
    a, b, c = await start(nodes, disks, "abc")
    async with Client(b.grpc) as at_b, Client(a.grpc, timeout=60) as alone, Client(a.grpc, c.grpc) as mobile:

        async def runs_on(*expected: LocalNode, without: LocalNode | None = None) -> bool:
            found = await owners(at_b)
            return {node.pid for node in expected} <= found and found.isdisjoint((0, without.pid if without else 0))

        assert await eventually(lambda: runs_on(a))
        await mobile.counter("test", "moved").increment(1)
        disks.delay(HANGS_MS, a)

        with pytest.raises(StorageFailed) as hung:
            await alone.counter("test", "hung").increment(1)
        with pytest.raises(StorageFailed, match="node a cannot write to its store") as refused:
            await alone.counter("test", "refused").increment(1)
        assert ("unknown", "not_applied") == (hung.value.outcome, refused.value.outcome)
        assert (200, 503) == (await probe(a, "live"), await probe(a, "ready"))
        assert await warns(a, "overdue")
        assert await eventually(lambda: warns(b, "can't write to their disk or their database: 'a'"))
        assert await eventually(lambda: runs_on(without=a))
        assert 2 == await mobile.counter("test", "moved").increment(1)
        assert 3 == await asyncio.to_thread(increment_blocking, a.grpc, c.grpc)

        disks.delay(0, a)
        assert await eventually(lambda: is_ready(a))
        assert await eventually(lambda: runs_on(a))

    async def have_converged() -> bool:
        return 1 == len(await digests([a, b, c]))

    assert await eventually(have_converged)
    assert [1, None, 3] == [await value(b, key) for key in ("hung", "refused", "moved")]


def increment_blocking(*addresses: str) -> int:
    with sync.Client(*addresses) as client:
        return client.counter("test", "moved").increment(1)


@pytest.mark.parametrize("names", ["a", "abc"])
async def test_requests_wait_while_every_disk_hangs(nodes: Nodes, disks: SlowDisks, names: str) -> None:
    first, *_ = mesh = await start(nodes, disks, names)
    disks.delay(HANGS_MS, *mesh)
    async with Client(*(node.grpc for node in mesh), timeout=90) as client:
        hung = asyncio.create_task(client.counter("test", "hung").increment(1))
        for node in mesh:
            assert await eventually(lambda node=node: is_unready(node))
        await asyncio.sleep(STEP_ASIDE_S)
        waiting = asyncio.create_task(client.counter("test", "waiting").increment(1))
        await asyncio.sleep(1)
        disks.delay(0, *mesh)
        assert 1 == await waiting
        await asyncio.gather(hung, return_exceptions=True)
    for node in mesh:
        assert await eventually(lambda node=node: is_ready(node))
    assert 1 == await value(first, "hung")


async def test_disk_that_takes_a_second_for_each_sync_is_no_outage(nodes: Nodes, disks: SlowDisks) -> None:
    (node,) = await start(nodes, disks, "a")
    disks.delay(1_000, node)
    async with Client(node.grpc, timeout=60) as client:
        for number in range(12):  # enough for two of SQLite's checkpoints
            await client.register("test", f"large-{number}").set("x" * 900_000)
    assert "store.unreachable" not in node.log_path.read_text()


async def test_node_stops_while_its_disk_hangs(nodes: Nodes, disks: SlowDisks) -> None:
    a, *_ = await start(nodes, disks, "abc")
    disks.delay(HANGS_MS, a)
    async with Client(a.grpc, timeout=60) as client:
        with pytest.raises(StorageFailed):
            await client.counter("test", "hung").increment(1)
    assert 1 == await a.stop()
    assert "the disk does not answer" in a.log_tail(1)
