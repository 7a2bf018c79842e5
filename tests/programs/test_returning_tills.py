"""Ordinary programs at nodes that start or return. Each docstring names a tempting rule that would break one."""

import asyncio

import pytest

from tests.applications.machines import outcome
from tests.programs.tills import (
    RUNS,
    SHOP,
    SLOW_BYTES_PER_S,
    Tab,
    instant_requests,
    now,
    ordinary_requests,
    pauses,
    play,
    prepare_till,
    receipt,
    return_with_backlog,
    seconds,
)

pytestmark = pytest.mark.long


@pytest.mark.parametrize("how", ["restart", "partition"])
def test_offline_till_works(how):
    """Wrong: wait for the first catch-up, as a joining node does."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n3")
        cluster.partition("n3")
        if how == "restart":
            cluster.restart("n3")
            await cluster.wait(0.3)
            await cluster.until(lambda: cluster.is_ready("n3"))
        else:
            await cluster.wait(30)
        instant = instant_requests(client)
        del instant["stock"]  # a restarted node first takes its rights back
        assert max(await asyncio.gather(*[seconds(each()) for each in instant.values()])) < 1.5
        await cluster.wait(0 if how == "restart" else 1)
        assert max((await ordinary_requests(client)).values()) < (6 if how == "restart" else 0.5)
        assert "done" == await (await client.submit(SHOP, "printer", "work")).result(15)
        await cluster.wait(12)
        assert 1 == RUNS["printed"]

    play(scenario)


def test_offline_start_answers_short_requests():
    """Wrong: fail a request whose deadline passes while the first links are expected."""

    async def scenario(cluster):
        await prepare_till(cluster, "n3")
        cluster.partition("n3")
        cluster.stop("n3")
        await cluster.wait(5)
        await cluster.bring_back("n3")
        client = cluster.client("n3", timeout=1)
        await client.members(timeout=10)
        misspelt = outcome(client.invoke(SHOP, "tlil1", "sell"))
        found = await asyncio.gather(
            misspelt, client.spawn(SHOP, "till1", parent="till"), client.delete(SHOP, "paid", parent="tab")
        )
        assert "unknown_actor" == found[0].code

    play(scenario)


def test_updates_and_reads_never_wait_for_a_catch_up():
    """Wrong: hold every request of a node that is behind, or every spawn."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n3")
        cluster.partition("n3")
        await cluster.wait(20)
        await cluster.store("n1", 6, "_mesh")
        cluster.limit_links(SLOW_BYTES_PER_S)
        cluster.heal()
        assert max((await pauses(cluster, instant_requests(client), 30)).values()) < 1.5

    play(scenario)


def test_till_on_a_slow_line_sells_during_a_long_catch_up():
    """Wrong: wait for the whole catch-up instead of the directory."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n3")
        await return_with_backlog(cluster, 32)
        requests = {
            "receipt": receipt(client),
            "named call": lambda: client.send(SHOP, "printer", "work", delay=3_600, call_id="reminder"),
            "spawn": lambda: client.spawn(SHOP, "till1", parent="till"),
            "delete": lambda: client.delete(SHOP, "paid", parent="tab"),
        }
        assert max((await pauses(cluster, requests, 40)).values()) < 15
        assert cluster.backlog_megabytes("n3", SHOP) < 32

    play(scenario)


def test_till_on_a_slow_line_does_not_wait_for_a_huge_directory():
    """Wrong: wait for the directory without a limit."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n2")
        await return_with_backlog(cluster, 30, "_mesh", "n2")
        assert (await pauses(cluster, {"receipt": receipt(client)}, 85))["receipt"] < 70

    play(scenario, nodes=2)


@pytest.mark.parametrize(("up_s", "down_s", "limit_s"), [(8, 1, 80), (5, 13, 180)])
def test_till_on_a_flapping_line_sells(up_s, down_s, limit_s):
    """Wrong: renew the patience with each new link."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n2")
        await return_with_backlog(cluster, 40, "_mesh", "n2")

        async def flap():
            while True:
                await cluster.wait(up_s)
                cluster.partition("n2")
                await cluster.wait(down_s)
                cluster.heal()

        flapping = asyncio.ensure_future(flap())
        assert (await pauses(cluster, {"receipt": receipt(client)}, limit_s))["receipt"] < 70
        assert (await pauses(cluster, {"receipt": receipt(client)}, 30))["receipt"] < 8
        flapping.cancel()

    play(scenario, nodes=2)


def test_constant_writes_at_the_peers_do_not_prolong_the_wait():
    """Wrong: wait until the node has everything that its peers have now."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n3")
        await return_with_backlog(cluster, 1, "_mesh")

        async def write():
            for second in range(45):
                await asyncio.gather(cluster.store("n1", 0.2, "_mesh", f"busy{second}"), cluster.wait(1))

        writing = asyncio.ensure_future(write())
        await cluster.wait(30)
        assert (await pauses(cluster, {"receipt": receipt(client)}, 12))["receipt"] < 8
        await writing

    play(scenario)


@pytest.mark.parametrize("voters", [1, 3])
def test_office_does_not_wait_for_a_returning_till(voters):
    """Wrong: take every new link for a source."""

    async def scenario(cluster):
        till = f"n{voters + 1}"
        cluster.add(till, votes=False)
        client = await prepare_till(cluster, "n1")
        await cluster.wait(6)
        cluster.partition(till)
        await cluster.wait(20)
        await cluster.store(till, 6, "_mesh")
        cluster.limit_links(SLOW_BYTES_PER_S)
        cluster.heal()
        await cluster.until(lambda: cluster.is_linked(till))
        await cluster.wait(1)
        assert await seconds(client.spawn(SHOP, "till1", parent="till")) < 0.5
        assert await seconds(client.publish(SHOP, "receipts", keep=True)) < 0.5

    play(scenario, nodes=voters, spare=1)


@pytest.mark.parametrize("till", ["off", "slow"])
def test_only_voter_restarts_without_its_till(till):
    """Wrong: wait for all non-voters."""

    async def scenario(cluster):
        cluster.add("n2", votes=False)
        client = await prepare_till(cluster, "n1")
        await cluster.wait(6)
        cluster.stop("n1")
        await cluster.wait(3)
        if till == "off":
            cluster.stop("n2")
        else:
            await cluster.store("n2", 8, "_mesh")
        cluster.limit_links(SLOW_BYTES_PER_S)
        await cluster.bring_back("n1")
        assert await seconds(client.publish(SHOP, "receipts", keep=True)) < 8
        assert await seconds(client.spawn(SHOP, "till1", parent="till")) < 1

    play(scenario, nodes=1, spare=1)


def test_survivor_of_two_voters_does_not_wait_for_its_peers_catch_up():
    """Wrong: take a node without a lease for behind."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n1")
        await return_with_backlog(cluster, 12, "_mesh", "n2")
        requests = {"receipt": receipt(client), "spawn": lambda: client.spawn(SHOP, "till1", parent="till")}
        assert max((await pauses(cluster, requests, 30)).values()) < 10

    play(scenario, nodes=2)


def test_rolling_restart():
    """Wrong: make readiness, or the return of the actors, depend on all voters."""

    async def scenario(cluster):
        client, names = await prepare_till(cluster, "n1"), [f"account{number}" for number in range(6)]
        for name in cluster.names:
            cluster.stop(name)
            await cluster.wait(2)
            assert await seconds(cluster.bring_back(name)) < 3
            client = cluster.client(name)
            assert max((await ordinary_requests(client)).values()) < 3
            counts = await asyncio.gather(*[client.invoke(SHOP, each, "add", parent="account") for each in names])
        assert [3] * 6 == counts
        assert 4 == await client.actor(Tab, "open").add()

    play(scenario)


@pytest.mark.parametrize("order", ["together", "each when the last is ready"])
def test_morning_start(order):
    """Wrong: let a node be ready only when it has caught up, or cede its actors to peers that cede them too."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n1")
        for name in cluster.names:
            cluster.stop(name)
        await cluster.advance("10h")
        began, RUNS["tidy"] = now(), 0
        if order == "together":
            await asyncio.gather(*[cluster.bring_back(name) for name in cluster.names])
        for name in cluster.names if order != "together" else ():
            await cluster.bring_back(name)
        await ordinary_requests(client)
        assert 1 == await client.invoke(SHOP, "ann", "add", parent="account")
        assert now() - began < 12
        await cluster.wait(8)
        assert RUNS["tidy"]
        assert 1 == RUNS["printed"]

    play(scenario)


def test_first_node_of_a_new_cluster_serves_its_clients():
    """Wrong: take an empty node that expects peers for incomplete."""

    async def scenario(cluster):
        for name in cluster.names:
            cluster.crash(name)
            cluster.replace_disk(name)
        cluster.restart("n1")
        await cluster.wait(6)
        client = cluster.client("n1")
        assert max((await ordinary_requests(client)).values()) < 1
        await cluster.recover()
        RUNS["tidy"] = 0
        await cluster.wait(12)
        assert 2 == await client.actor(Tab, "open").add()
        assert RUNS["tidy"]

    play(scenario)


@pytest.mark.parametrize(("spare", "limit_s"), [(0, 6), (1, 130)], ids=["alone", "with a join list"])
def test_single_node_runs_its_timers(spare, limit_s):
    """Wrong: hold the timers of an empty node until it has met a peer."""

    async def scenario(cluster):
        await cluster.until(lambda: RUNS["tidy"], limit_s)

    play(scenario, nodes=1, spare=spare)


def test_two_tills_that_are_offline_together_see_a_dead_letter():
    """Wrong: postpone a dead letter whenever a peer may have carried its call away."""

    async def scenario(cluster):
        cluster.add("n4", votes=False)
        await cluster.wait(5)
        cluster.partition("n3", "n4")
        await cluster.wait(20)
        client = cluster.client("n3")
        await client.send(SHOP, "printer", "jam", delay=0.1)
        await cluster.wait(15)
        assert ["given up"] == [row.phase for row in await client.kept_calls() if row.action == "jam"]

    play(scenario, spare=1)
