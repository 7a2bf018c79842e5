"""A node on an empty or restored disk does not repeat a job that it had finished, however often it restarts."""

import asyncio
import copy

import pytest

from crdtmesh.persistence.node_files import COPIED_RUNS, NEW_DISK, RUNS
from crdtmesh.sdk import Context, System, action
from tests.applications.machines import simulate

pytestmark = pytest.mark.slow

_OFFLINE_S = 30  # well past the grace period, after which a node runs its own jobs without a majority


def counting():
    system, runs = System("shop"), []

    @system.actor("clerk", concurrent=True)
    class Clerk:
        @action
        async def count(self, ctx: Context, name: str) -> int:
            await asyncio.sleep(8)
            runs.append(name)
            return runs.count(name)

    return system, runs


async def submit(cluster, node, name):
    return await cluster.client(node).submit("shop", "clerk", "count", name)


@pytest.mark.long
@pytest.mark.parametrize("disk", ["empty", "restored"])
@pytest.mark.parametrize("owner", ["n3", "n4"], ids=["voter", "non-voter"])
def test_finished_job_keeps_its_result(owner, disk):
    system, runs = counting()

    async def scenario(cluster):
        cluster.add("n4", votes=False)
        await cluster.wait(6)
        job = await submit(cluster, owner, "old")
        await cluster.wait(2)
        machine = cluster._simulation.machines[owner]
        image, files = copy.deepcopy((machine.disk.image, machine.disk.files))
        cluster.partition("n2")  # which keeps the outdated record
        await cluster.wait(15)
        assert ["old"] == runs

        await cluster.retire(owner)
        cluster.heal()
        cluster.partition(owner, "n2")
        if disk == "restored":
            machine.disk.image, machine.disk.files = image, {**files, COPIED_RUNS: files[RUNS]}
            cluster.restore(owner, votes=owner != "n4")
        else:
            cluster.add(owner, votes=owner != "n4", expected_nodes=3)
        await cluster.wait(_OFFLINE_S)
        cluster.restart(owner)
        await cluster.wait(_OFFLINE_S)
        assert ["old"] == runs
        cluster.heal()
        await cluster.wait(20)
        return await cluster.client("n1").job(job.id).result()

    assert 1 == simulate(scenario, system, spare=1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("owner", ["n3", "n4"], ids=["voter", "non-voter"])
def test_node_that_has_had_a_majority_runs_its_jobs_offline_after_a_restart(owner):
    system, runs = counting()

    async def scenario(cluster):
        cluster.add("n4", votes=False)
        await cluster.wait(6)
        await submit(cluster, owner, "new")
        await cluster.wait(2)
        for name in ("n1", "n2", "n3", "n4"):
            cluster.crash(name)
        cluster.restart(owner)
        await cluster.wait(_OFFLINE_S)
        return cluster._simulation.machines[owner].disk.files

    assert simulate(scenario, system, spare=1).get(NEW_DISK) is None
    assert ["new"] == runs
