"""Ordinary programs on slow lines and with absent peers. Each docstring names a rule that would break one."""

import asyncio

import pytest

from crdtmesh.sdk import System
from tests.applications.machines import outcome, simulate
from tests.programs.tills import (
    RUNS,
    SHOP,
    SLOW_BYTES_PER_S,
    Order,
    Scales,
    add_till,
    client_at,
    failures,
    look_up_nobody,
    packed,
    play,
    prepare_till,
    return_with_backlog,
    samples,
    seconds,
    spawn_and_sell,
)

pytestmark = pytest.mark.long


def test_till_on_a_line_with_a_long_round_trip_works():
    """Begin a new hold whenever the lease lapses. With a round trip of 1.6 s, it lapses twice a second for ever."""

    async def scenario(cluster):
        client = await add_till(cluster, "n2")
        cluster.stop("n1.host")
        await client.spawn(SHOP, "fridge", parent="sensor")
        await cluster.wait(10)
        cluster.delay_links(750)
        samples.clear()
        failed = await failures(cluster, lambda _: client.publish(SHOP, "receipts", keep=True), 20, every_s=3)
        assert failed <= 1
        assert len(samples) > 45

    play(scenario, nodes=1, spare=1)


def test_lapse_of_the_lease_does_not_wait_for_the_whole_backlog():
    """Wrong: take a node whose lease has lapsed for behind, whichever data it lacks."""

    async def scenario(cluster):
        await add_till(cluster, "n2")
        client = await client_at(cluster, "n2", 2)
        cluster.limit_links(1_000_000)
        await cluster.store("n1", 30, SHOP)
        cluster.partition("n2")
        await cluster.wait(2.2)
        cluster.heal()
        requests = spawn_and_sell(client), lambda _: look_up_nobody(client)
        found = await asyncio.gather(*[failures(cluster, each, 25) for each in requests])
        assert max(found) <= 5

    play(scenario, nodes=1, spare=1)


def test_deletions_on_a_slow_line_do_not_hang_the_node():
    """Wrong: read an entry with what is left of a timeout, even if that is one nanosecond."""

    async def scenario(cluster):
        await add_till(cluster, "n2")
        await return_with_backlog(cluster, 15, node="n2")
        client = await client_at(cluster, "n2", 2)
        assert await failures(cluster, lambda number: client.delete(SHOP, f"paid{number}", parent="tab"), 40, 0.25) <= 4

    play(scenario, nodes=1, spare=1)


def test_till_on_a_slow_line_drops_its_own_dead_letter():
    """Wrong: let dropping wait for all data, without a limit."""

    async def scenario(cluster):
        client = await add_till(cluster, "n2")
        await client.send(SHOP, "printer", "jam", delay=0.1)
        await cluster.wait(5)
        (letter,) = [row for row in await client.kept_calls() if row.phase == "given up"]
        await return_with_backlog(cluster, 15, node="n2")
        await cluster.wait(15)
        assert [True] == await client.drop_calls(letter.id)

    play(scenario, nodes=1, spare=1)


def test_restarted_office_retries_a_dead_letter_while_a_till_uploads():
    """Wrong: let retrying wait for all data of every source, without a limit."""

    async def scenario(cluster):
        await add_till(cluster, "n4")
        client = cluster.client("n1")
        await client.send(SHOP, "printer", "jam", delay=0.1)
        await cluster.wait(5)
        (letter,) = [row for row in await client.kept_calls() if row.phase == "given up"]
        cluster.partition("n4")
        await cluster.wait(20)
        await cluster.store("n4", 20, SHOP)
        cluster.limit_links(SLOW_BYTES_PER_S)
        cluster.heal()
        await cluster.wait(8)
        cluster.stop("n1")
        await cluster.wait(2)
        await cluster.bring_back("n1")
        await cluster.wait(15)
        assert [True] == await client.retry_calls(letter.id)

    play(scenario, spare=1)


@pytest.mark.parametrize("how", ["offline", "another till has just lost power", "its only till is off"])
def test_spawn_before_each_call_is_quick_after_a_restart(how):
    """Wrong: hold the `spawn` of a known name. The service allows 2 s, and its client has the default timeout."""

    async def scenario(cluster):
        await add_till(cluster, till)
        client = cluster.client("n1")
        cluster.stop("n1")
        await cluster.wait(3)
        cluster.partition("n1") if how == "offline" else cluster.crash(till)
        await cluster.bring_back("n1")
        await client.members()
        assert await seconds(spawn_and_sell(client)(0)) < 1

    nodes, till = (1, "n2") if how == "its only till is off" else (3, "n4")
    play(scenario, nodes=nodes, spare=1)


def test_laptop_that_wakes_away_from_its_network_works():
    """Wrong: take a link from before a sleep for a source, and fail requests instead of holding them."""

    async def scenario(cluster):
        await add_till(cluster, "n2")
        cluster.suspend("n2", 100)
        await cluster.wait(1)
        cluster.partition("n2")
        await cluster.wait(99.1)
        client = await client_at(cluster, "n2", 1)
        requests = (
            spawn_and_sell(client),
            lambda _: look_up_nobody(client),
            lambda _: client.delete(SHOP, "paid", parent="till"),
        )
        assert [0, 0, 0] == await asyncio.gather(*[failures(cluster, each, 20, 0.25) for each in requests])

    play(scenario, nodes=1, spare=1)


def test_single_node_with_a_full_disk_knows_its_actors():
    """Wrong: take a suspended lease for a catch-up, although the node has no peer."""

    async def scenario(cluster):
        client = await prepare_till(cluster, "n1")
        cluster._simulation.machines["n1"].disk.is_full = True
        await outcome(client.counter(SHOP, "sales").increment())
        await cluster.wait(10)
        assert await seconds(look_up_nobody(client)) < 1

    play(scenario, nodes=1)


@pytest.mark.parametrize("peer", ["another till", "the office"])
def test_till_on_a_slow_line_keeps_its_stateless_actors(peer):
    """Wrong: cede all actors, also those that need no majority, to a peer behind the saturated line."""

    async def scenario(cluster):
        await add_till(cluster, "n4")
        if peer == "another till":
            cluster.partition("n3", "n4")
            await cluster.wait(40)
        cluster.stop("n4")
        await cluster.wait(3)
        await cluster.store("n3", 12, SHOP)
        await cluster.wait(2)
        cluster.limit_links(SLOW_BYTES_PER_S)
        await cluster.bring_back("n4")
        await cluster.wait(12)
        client = await client_at(cluster, "n4", 0.5)
        failed = await failures(
            cluster, lambda number: client.invoke(SHOP, f"scales{number}", "weigh", parent="scales"), 60, 0.25
        )
        assert cluster.backlog_megabytes("n4", SHOP) < 12
        assert failed <= (40 if peer == "another till" else 48)  # the others belong to a peer in any case

    play(scenario, spare=1)


def test_node_that_has_joined_over_a_slow_line_takes_its_actors():
    """Wrong: keep a computed `cedes` until somebody asks for the standing again. A system without timers never does."""
    plain = System(SHOP)
    plain.actor("scales", unnamed=True)(type("Scales", (), {"weigh": Scales.weigh}))

    async def scenario(cluster):
        await cluster.store("n1", 4, SHOP)
        cluster.limit_links(SLOW_BYTES_PER_S)
        cluster.add("n2")
        await cluster.wait(3)
        await cluster.until(lambda: cluster.is_ready("n2"))
        await cluster.wait(30)
        client = cluster.client("n1")
        assert {"n1", "n2"} == {
            await client.invoke(SHOP, f"scales{number}", "weigh", parent="scales") for number in range(20)
        }

    simulate(scenario, plain, nodes=1, spare=1)


def test_till_that_is_installed_offline_runs_its_timers():
    """Wrong: hold the first turns of an empty non-voter until it has met a peer, even without `expected_nodes`."""

    async def scenario(cluster):
        cluster.stop("n1")
        await cluster.wait(5)
        RUNS.clear()
        cluster.add("n2", votes=False)
        await cluster.until(lambda: RUNS["tidy"], 135)

    play(scenario, nodes=1, spare=1)


def test_returning_till_does_not_hold_up_the_outbox_of_a_restarted_office_node():
    """Wrong: take every run that was unknown before a till's link for that till's."""

    async def scenario(cluster):
        await add_till(cluster, "n4")
        cluster.stop("n4.host")
        await cluster.wait(5)
        cluster.partition("n4")
        await cluster.wait(20)
        await cluster.store("n4", 15, SHOP)
        cluster.limit_links(SLOW_BYTES_PER_S)
        cluster.heal()
        await cluster.wait(12)
        cluster.stop("n2")
        await cluster.wait(2)
        await cluster.bring_back("n2")
        await cluster.wait(6)
        packed.clear()
        for number in range(12):
            await cluster.client("n2").actor(Order, f"order{number}").place()
        await cluster.wait(5)
        assert 12 == len(set(packed))

    play(scenario, spare=1)
