"""Ordinary programs with short timeouts, expiring states and repeated spawns. Each docstring names a wrong rule."""

import asyncio

import pytest

from crdtmesh.sdk import Context, PNCounter, System, action
from tests.applications.machines import outcome, simulate
from tests.programs.tills import SHOP, Tab, client_at, failures, look_up_nobody, play, prepare_till

pytestmark = pytest.mark.long

site = System("site")


class Hits:
    @action
    def hit(self, ctx: Context) -> int:
        ctx.state.increment(1)
        return ctx.state.value


site.actor("quota", state=PNCounter, write="majority")(Hits)
site.actor("visit", state=PNCounter, unnamed=True, ttl="30s")(Hits)
site.actor("page", state=PNCounter, unnamed=True)(Hits)


def delay_links_of(cluster, node, delay_ms):
    network, paths = cluster._simulation.network, cluster._disruptions._paths([node])
    queued_ns = network.queued_ns

    def delayed_ns(source, destination, *rest):
        return queued_ns(source, destination, *rest) + (delay_ms * 1_000_000 if (source, destination) in paths else 0)

    network.queued_ns = delayed_ns


@pytest.mark.parametrize("fault", ["long round trip", "brief partition"])
def test_majority_actor_starts_again_after_its_expiry(fault):
    """Wrong: take a node without a lease for offline, and refuse the turn's change without a read."""

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.counter("site", "quota", ttl=20).increment(5)
        cluster.stop("n3")
        await cluster.wait(3)
        if fault == "long round trip":
            cluster.delay_links(1_200)
        await cluster.wait(16)
        if fault == "brief partition":
            cluster.partition("n1")
            asyncio.get_running_loop().call_later(3.5, cluster.heal)
        await cluster.wait(2.5)
        assert 1 == await client.invoke("site", "quota", "hit")

    simulate(scenario, site)


@pytest.mark.parametrize("third_voter", ["crashed", "slow"])
def test_short_requests_succeed_at_a_restarted_node_with_a_majority(third_voter):
    """Wrong: spend a request's whole timeout on a further peer that is not known to have anything more."""

    async def scenario(cluster):
        cluster.stop("n2.host")
        cluster.stop("n3.host")
        await cluster.wait(2)
        await prepare_till(cluster, "n1")
        cluster.stop("n1")
        await cluster.wait(2)
        if third_voter == "crashed":
            cluster.crash("n3")
        else:
            delay_links_of(cluster, "n3", 600)
        await cluster.bring_back("n1")
        client = await client_at(cluster, "n1", 1)
        requests = [
            lambda number: client.actor(Tab, f"open{number}").add(),
            lambda number: client.delete(SHOP, f"paid{number}", parent="tab"),
            lambda _: client.counter(SHOP, "hits", ttl=0.2, write="majority").increment(),
            lambda _: client.spawn(SHOP, "fridge", parent="sensor"),
            lambda _: look_up_nobody(client),
        ]
        assert [0] * len(requests) == await asyncio.gather(*[failures(cluster, each, 16, 0.5) for each in requests])

    play(scenario)


def test_repeated_spawn_at_an_idle_node_without_a_host_has_no_effect():
    """Wrong: write known records again while an unused lease wakes. That defeats a deletion, and prolongs a ttl."""

    async def scenario(cluster):
        office, gateway = cluster.client("n1"), cluster.client("n3")
        cluster.stop("n3.host")
        await cluster.wait(50)
        await office.spawn("site", "ann", parent="visit")
        await office.spawn("site", "home", parent="page")
        await cluster.wait(20)
        cluster.delay_links(30)
        await gateway.spawn("site", "ann", parent="visit")
        await gateway.spawn("site", "home", parent="page")
        await office.delete("site", "home")
        await cluster.wait(18)
        assert [[], []] == [await office.instances("site", parent=parent) for parent in ("visit", "page")]

    simulate(scenario, site)


def test_repeated_spawn_at_an_offline_start_does_not_undo_a_later_deletion():
    """Wrong: write a known record again although no peer can receive it."""

    async def scenario(cluster):
        office, till = cluster.client("n1"), await prepare_till(cluster, "n3")
        cluster.partition("n3")
        await cluster.bring_back("n3")
        await till.spawn(SHOP, "till1", parent="till")
        await cluster.wait(15)
        await office.delete(SHOP, "till1")
        cluster.heal()
        await cluster.wait(15)
        assert [] == await office.instances(SHOP, parent="till")

    play(scenario)


def test_repeated_spawn_after_a_wake_away_from_the_network_does_not_undo_a_later_deletion():
    """Wrong: write a known record again because the links from before the sleep still exist."""

    async def scenario(cluster):
        office, till = cluster.client("n1"), await prepare_till(cluster, "n3")
        cluster.suspend("n3", 20)
        cluster.partition("n3")
        await cluster.wait(20.2)
        await till.spawn(SHOP, "till1", parent="till")
        await cluster.wait(20)
        await office.delete(SHOP, "till1")
        cluster.heal()
        await cluster.wait(15)
        assert [] == await office.instances(SHOP, parent="till")

    play(scenario)


def test_one_way_call_of_an_unknown_actor_is_refused_at_an_idle_node():
    """Wrong: acknowledge a one-way call while it is held, so that its caller never gets the refusal."""

    async def scenario(cluster):
        cluster.stop("n3.host")
        await cluster.wait(65)
        cluster.delay_links(5)
        error = await outcome(cluster.client("n3").send(SHOP, "nobody", "sell"))
        assert "unknown_actor" == error.code

    play(scenario)


def test_job_ends_promptly_at_a_restarted_node_whose_peer_has_just_crashed():
    """Wrong: hold stored work for as long as gossip shows a peer without a link."""

    async def scenario(cluster):
        cluster.stop("n3")
        await cluster.wait(2)
        cluster.crash("n2")
        await cluster.bring_back("n3")
        client = await client_at(cluster, "n3", 2)

        async def run_job(_):
            job = await client.submit(SHOP, "printer", "work")
            await job.result(2)

        assert 0 == await failures(cluster, run_job, 12, 0.5)

    play(scenario)
