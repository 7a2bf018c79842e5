"""A second cluster of the same name does not replace the first one's state."""

import asyncio
from unittest import mock

import pytest

from crdtmesh.replication.quorum.mesh_use import UNDECIDED, USED, MeshUse
from crdtmesh.sdk import CallError
from tests.applications.machines import outcome, simulate
from tests.programs.second_cluster import meet, system

pytestmark = pytest.mark.slow


def test_clusters_stay_apart_if_both_have_single_writer_state():
    async def scenario(cluster):
        book = await meet(cluster, 5)
        assert [1_000, 5] == [await book("n1"), await book("n3")]
        warnings = [each for node in ("n1", "n3") for each in (await cluster.client(node).status()).warnings]
        assert any("belongs to another cluster" in each for each in warnings)

    simulate(scenario, system, nodes=2, spare=2)


def book(cluster, node, cents=0):
    return cluster.client(node, timeout=20).invoke("shop", "ledger", "book", cents)


async def polled(cluster, call):
    """Returns a call's result or error. It polls, because the simulation would skip an idle wait."""
    task = asyncio.ensure_future(outcome(call))
    await cluster.until(task.done)
    return task.result()


async def greet(cluster, new):
    """Lets new nodes form their own cluster, and returns when one has accepted a hello from n1 or n2."""
    await book(cluster, "n1", 1_000)
    cluster.partition(*new)
    cluster.add(*new)
    await cluster.wait(25)
    cluster.delay_links(20)
    cluster.heal()
    while not any({"n1", "n2"} & cluster.latest[name]._bootstrapper.hellos.keys() for name in new):
        await cluster.wait(0.01)


@pytest.mark.long
@pytest.mark.parametrize("new", [("n3", "n4"), ("n3", "n4", "n5")])
def test_first_write_during_a_merge_builds_on_the_other_clusters_value(new):
    async def scenario(cluster):
        await greet(cluster, new)
        assert 1_005 == await polled(cluster, book(cluster, "n3", 5))
        await cluster.wait(10)
        assert [{}] * len(new) == [cluster.latest[name].engine.replica.bootstrap.merging.sources for name in new]

    simulate(scenario, system, nodes=2, spare=len(new))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("end", ["the link returns", "the operator gives up"])
def test_cluster_decides_nothing_after_an_interrupted_merge(end):
    async def scenario(cluster):
        await greet(cluster, ("n3", "n4"))
        cluster.partition("n3", "n4")
        await cluster.wait(1)
        cluster.restart("n4")
        await cluster.wait(15)
        assert isinstance(await polled(cluster, book(cluster, "n4", 5)), CallError)
        (warning,) = [each for each in (await cluster.client("n4").status()).warnings if "begun to merge" in each]
        if end == "the link returns":
            cluster.heal()
            await cluster.wait(20)
            assert 1_007 == await polled(cluster, book(cluster, "n3", 7))
        else:
            await cluster.client("n4").remove_member("n1" if "'n1'" in warning else "n2", force=True)
            await cluster.wait(5)
            assert 7 == await polled(cluster, book(cluster, "n3", 7))

    simulate(scenario, system, nodes=2, spare=2)


@pytest.mark.stand_in
def test_store_with_values_but_without_a_flag_counts_as_used():
    async def scenario(cluster):
        with mock.patch.object(MeshUse, "record"):  # stored data: 2.0.0 wrote no flags
            await book(cluster, "n1", 1_000)
        assert UNDECIDED == cluster.latest["n1"].engine.replica.bootstrap.use.level
        await cluster.bring_back("n1")
        await cluster.wait(2)
        assert [USED, USED] == [cluster.latest[name].engine.replica.bootstrap.use.level for name in ("n1", "n2")]

    simulate(scenario, system, nodes=2)
