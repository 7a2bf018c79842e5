"""The example in three languages keeps selling on three nodes through a partition and a crash."""

import shutil

import aiohttp
import pytest

from crdtmesh.trial.cluster import Cluster
from tests.e2e.cli import eventually
from tests.e2e.conftest import linked
from tests.node_warnings import assert_no_warnings
from tests.sdks.toolchains import ROOT, SDKS, require, run


@pytest.fixture
async def cluster(tmp_path, monkeypatch):
    require("go")
    require("npm")
    built = shutil.ignore_patterns("node_modules", "dist", "build")
    shutil.copytree(SDKS, tmp_path / "sdks", ignore=built)
    example = shutil.copytree(ROOT / "examples/canteen", tmp_path / "examples/canteen", ignore=built)
    run("make", "hosts", folder=example)
    monkeypatch.chdir(example)
    made = Cluster(tmp_path, 3, arguments=("--config", "crdtmesh.toml"))
    try:
        await made.start()
        yield made
    finally:
        await made.stop()


async def request(node, method, path, body=None, *, key=None):
    headers = {"Idempotency-Key": key} if key else {}
    async with aiohttp.request(method, f"http://{node.http}/v1/{path}", json=body, headers=headers) as response:
        return await response.json() if response.ok else response.status


async def sell(node, dish, key):
    return await request(node, "POST", "orders", {"dish": dish}, key=key)


async def sell_once_listed(node, dish, key):
    async def attempt():
        reply = await sell(node, dish, key)
        return reply != 404 and reply

    return await eventually(attempt)


@pytest.mark.long
async def test_canteen_counts_each_sale_once_through_a_partition_and_a_crash(cluster):
    north, south, west = nodes = list(cluster.nodes.values())
    assert await eventually(lambda: linked(nodes))
    assert 400 == await request(north, "PUT", "dishes/soup", {})
    assert {"name": "soup", "priceCents": 450} == await request(north, "PUT", "dishes/soup", {"priceCents": 450})
    assert {"number": "west-1", "priceCents": 450} == await sell_once_listed(west, "soup", "a")
    await assert_no_warnings([node.log_path for node in nodes], [node.grpc for node in nodes])

    async def is_partitioned():
        return not await linked([west, north])

    cluster.set_cables_of("west", is_cut=True)
    assert await eventually(is_partitioned)
    assert {"name": "pie", "priceCents": 300} == await request(west, "PUT", "dishes/pie", {"priceCents": 300})
    assert {"number": "west-2", "priceCents": 300} == await sell(west, "pie", "b")
    assert {"number": "north-1", "priceCents": 450} == await sell(north, "soup", "c")

    await west.end(kindly=False)
    await cluster.start_node("west")
    assert {"number": "west-2", "priceCents": 300} == await sell(west, "pie", "b")  # a retry
    assert {"number": "west-3", "priceCents": 450} == await sell(west, "soup", "d")
    assert 404 == await sell(south, "pie", "e")

    await cluster.heal()
    assert {"number": "south-1", "priceCents": 300} == await sell_once_listed(south, "pie", "e")
    summary = {"centsByDish": {"soup": 1350, "pie": 600}, "ticketsByTill": {"north": 1, "south": 1, "west": 3}}

    async def have_converged():
        return [summary] * 3 == [await request(node, "GET", "sales") for node in nodes]

    assert await eventually(have_converged)
