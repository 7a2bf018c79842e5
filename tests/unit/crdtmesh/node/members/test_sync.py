"""`Client.sync` on the simulated cluster."""

import asyncio

import pytest

from crdtmesh.sdk import MembersMissing
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import RemoveMemberRequest, SyncRequest

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::crdtmesh.testing.SimulationWarning")]


async def write_offline(cluster, node):
    cluster.partition(node)
    await cluster.client(node).set("race", "passings").add(node)
    await cluster.advance(30)


async def passings(client):
    return set(await client.set("race", "passings").get())


async def missing(client):
    with pytest.raises(MembersMissing) as raised:
        await client.sync(timeout=5)
    assert "not_applied" == raised.value.outcome
    return raised.value


@simulated(count=1, seeds=1)
async def test_only_member_is_complete_at_once(cluster):
    await cluster.client().sync(timeout=1)


@pytest.mark.long
@pytest.mark.parametrize("away", ["n2", "n5"])
@simulated(count=5, seeds=1, voters_max=3)
async def test_sync_names_an_absent_member_and_has_its_writes_when_it_returns(cluster, away):
    office, left_at = cluster.client("n1"), cluster.now
    await write_offline(cluster, away)
    error = await missing(office)
    (member,) = error.missing
    assert away == member.name
    assert abs(member.heard_at_ms / 1000 - left_at.timestamp()) < 10
    assert f"{away} was last heard at 2030-01-01 " in str(error)

    waiting = asyncio.create_task(office.sync(timeout=120))
    await cluster.advance(5)
    cluster.heal()
    await waiting
    assert {away} == await passings(office)


@simulated(count=3, seeds=2)
async def test_members_need_not_be_present_at_the_same_time(cluster):
    office = cluster.client("n1")
    for node in ("n2", "n3"):
        await cluster.client(node).set("race", "passings").add(node)
    cluster.stop("n3")
    await cluster.advance(10)
    first = await office.unary("Cluster.Sync", SyncRequest(wait_ms=3_000))
    assert ["n1", "n2"] == first.done
    cluster.stop("n2")
    await cluster.advance(10)
    cluster.restart("n3")
    second = await office.unary("Cluster.Sync", SyncRequest(token=first.token), 60)
    assert second.complete
    assert {"n2", "n3"} == await passings(office)
    assert ["n2"] == [member.name for member in (await missing(office)).missing]


@simulated(count=3, seeds=2)
async def test_restarted_node_knows_which_member_is_missing(cluster):
    await write_offline(cluster, "n3")
    cluster.restart("n1")
    assert "n3" in [member.name for member in (await missing(cluster.client("n1"))).missing]


@simulated(count=3, seeds=2)
async def test_steady_writes_do_not_prolong_a_sync(cluster):
    async def count():
        while True:
            await cluster.client("n2").counter("race", "laps").increment()

    writer = asyncio.create_task(count())
    await cluster.advance(0.1)
    await cluster.client("n1").sync(timeout=2)
    writer.cancel()


@simulated(count=3, seeds=1)
async def test_removal_of_the_missing_member_ends_the_wait(cluster):
    office = cluster.client("n1")
    cluster.crash("n3")
    await cluster.advance("2m")
    waiting = asyncio.create_task(office.sync(timeout=60))
    await cluster.advance(5)
    assert not waiting.done()
    await office.unary("Cluster.RemoveMember", RemoveMemberRequest(name="n3"))
    await waiting


@pytest.mark.sampled(1)
@pytest.mark.parametrize("token", ["-", "0-0", "x-1", "é-²", "a-" + "9" * 5000])
@simulated(count=3, seeds=1)
async def test_foreign_token_begins_a_new_sync(cluster, token):
    await cluster.client("n1").sync()
    await write_offline(cluster, "n3")
    response = await cluster.client("n1").unary("Cluster.Sync", SyncRequest(token=token, wait_ms=2_000))
    assert ["n3"] == [member.name for member in response.missing]
