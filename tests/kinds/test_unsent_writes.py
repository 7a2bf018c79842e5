"""A node does not leave with writes that only it has, says so when it stops, and names the members that are absent."""

import asyncio
from unittest import mock

import pytest

from crdtmesh.node import handover
from crdtmesh.node.node import Node
from crdtmesh.sdk import CallError, System, timer
from crdtmesh.sdk.errors import InvalidRequest
from tests.applications.machines import simulate
from tests.kinds.shop import shop

pytestmark = pytest.mark.slow

system, _ = shop()

WRITES = {
    "entry": lambda client: client.counter("shop", "sales").increment(1),
    "delayed call": lambda client: client.send("shop", "account", "book", "fee", delay=7_200),
}


@pytest.fixture
def warned():
    """Returns a function that counts the warnings about unsent writes."""
    with mock.patch.object(handover, "logs") as logs:
        yield lambda: sum(call.args[2] == "state.not_handed_over" for call in logs.event.call_args_list)


async def leave(cluster, name, **options):
    """Polls for the reply, because the simulation would skip an idle wait."""
    leaving = asyncio.ensure_future(cluster.client(name, timeout=60).leave(**options))
    await cluster.until(leaving.done)
    await leaving


async def restart(cluster, name, **settings):
    await cluster.retire(name)
    cluster.absent.discard(name)
    cluster._settings[name].update(settings)
    cluster.start(name)
    await cluster.wait(15)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("write", "votes", "wait_s", "restarts"),
    [("entry", True, 0, False), ("entry", False, 40, True), ("delayed call", True, 40, False)],
)
def test_isolated_node_refuses_to_leave_until_a_peer_has_its_writes(write, votes, wait_s, restarts, warned):
    async def scenario(cluster):
        if not votes:
            await restart(cluster, "n3", votes=False)
        cluster.partition("n3")
        await cluster.wait(wait_s)
        await WRITES[write](cluster.client("n3"))
        if restarts:
            await restart(cluster, "n3")
            assert 1 == warned()
        client = cluster.client("n3", timeout=60)
        with pytest.raises(InvalidRequest, match=r"no other node is known to have.*keeps serving.*n1, n2.*--force"):
            await leave(cluster, "n3")
        await client.counter("shop", "later").increment(1)
        await cluster.recover()
        await cluster.until(lambda: cluster.is_linked("n3"))
        await leave(cluster, "n3")
        await cluster.wait(5)
        assert 1 == await cluster.client("n1").counter("shop", "later").get()
        assert () == (await cluster.client("n1").status()).absent
        assert restarts == warned()

    simulate(scenario, system)


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_isolated_node_refuses_to_leave_although_its_peers_once_had_all_its_writes(restarts):
    async def scenario(cluster):
        await WRITES["entry"](cluster.client("n3"))
        await cluster.wait(30)
        cluster.partition("n3")
        await cluster.wait(200)
        if restarts:
            await restart(cluster, "n3")
        with pytest.raises(InvalidRequest, match=r"keeps serving.*n1, n2.*--force"):
            await leave(cluster, "n3")
        await cluster.recover()
        await cluster.until(lambda: cluster.is_linked("n3"))
        await leave(cluster, "n3")

    simulate(scenario, system)


def test_forced_leave_accepts_the_loss_and_logs_it(warned):
    async def scenario(cluster):
        cluster.partition("n3")
        await WRITES["entry"](cluster.client("n3"))
        await leave(cluster, "n3", force=True)
        await cluster.retire("n3")
        assert 1 == warned()

    simulate(scenario, system)


async def lose_peers_during_the_drain(cluster):
    """Lets n3 leave, isolates it in its drain, and writes there. Returns the pending `leave`."""
    drain, is_draining = Node.drain, asyncio.Event()

    async def slowly(node, **options):
        if not node.is_draining:
            is_draining.set()
            await asyncio.sleep(3)
        await drain(node, **options)

    with mock.patch.object(Node, "drain", slowly):
        leaving = asyncio.ensure_future(cluster.client("n3", timeout=600).leave())
        await cluster.until(is_draining.is_set)
    cluster.partition("n3")
    await WRITES["entry"](cluster.client("n3"))
    return leaving


def test_node_stays_a_member_if_its_peers_are_lost_during_the_drain():
    async def scenario(cluster):
        node = cluster.latest["n3"]
        with mock.patch.object(node, "request_stop") as request_stop:
            leaving = await lose_peers_during_the_drain(cluster)
            await cluster.until(leaving.done)
            with pytest.raises(InvalidRequest, match="remains a member"):
                await leaving
        assert "remains a member" in node.failure
        request_stop.assert_called_once()
        cluster.crash("n3")  # the simulation takes an exit with a failure for an error
        await cluster.recover()
        await cluster.wait(10)
        assert 1 == await cluster.client("n1").counter("shop", "sales").get()

    simulate(scenario, system)


@pytest.mark.long
def test_node_with_ephemeral_storage_waits_for_a_peer_that_was_lost_during_the_drain(warned):
    async def scenario(cluster):
        with mock.patch.object(cluster.latest["n3"], "_would_lose_store", return_value=True):
            leaving = await lose_peers_during_the_drain(cluster)
            await cluster.wait(120)
            assert not leaving.done()
            cluster.heal()
            await cluster.until(leaving.done)
            await leaving
        await cluster.retire("n3")
        assert 1 == await cluster.client("n1").counter("shop", "sales").get()
        assert 0 == warned()

    simulate(scenario, system)


def test_node_answers_for_the_writes_of_a_node_that_has_left():
    async def scenario(cluster):
        cluster.partition("n1")
        await cluster.wait(40)
        await WRITES["entry"](cluster.client("n3"))
        await leave(cluster, "n3")
        await cluster.retire("n3")
        with pytest.raises(InvalidRequest, match="keeps serving"):
            await leave(cluster, "n2")

    simulate(scenario, system)


@pytest.mark.long
def test_isolated_nodes_that_leave_at_once_do_not_rely_on_each_other():
    async def scenario(cluster):
        for name in "n2", "n3":
            await restart(cluster, name, votes=False)
        cluster.partition("n2", "n3")
        await WRITES["entry"](cluster.client("n3"))
        await cluster.wait(40)
        results = await asyncio.gather(leave(cluster, "n2"), leave(cluster, "n3"), return_exceptions=True)
        assert any("keeps serving" in str(result) for result in results)

    simulate(scenario, system)


@pytest.mark.long
def test_earlier_confirmation_does_not_count_once_the_peer_has_returned_with_an_empty_disk():
    async def scenario(cluster):
        await restart(cluster, "n2", votes=False)
        await cluster.store("n1", 1, "shop")
        await cluster.wait(5)
        await cluster.retire("n2")
        await restart(cluster, "n1")
        cluster.limit_links(20_000)
        cluster.add("n2", votes=False)
        await cluster.wait(10)
        cluster.partition("n1")
        for _ in range(2):
            with pytest.raises(InvalidRequest, match="keeps serving"):
                await leave(cluster, "n1")
            await restart(cluster, "n1")

    simulate(scenario, system, nodes=2)


def test_all_nodes_leave_at_once_right_after_a_write():
    async def scenario(cluster):
        for name in cluster.names:
            await WRITES["entry"](cluster.client(name))
        await asyncio.gather(*[leave(cluster, name) for name in cluster.names])

    simulate(scenario, system)


def test_new_node_that_has_never_reached_its_cluster_refuses_to_leave_with_writes():
    async def scenario(cluster):
        cluster.partition("n2")
        cluster.add("n2", votes=False)
        await cluster.wait(40)
        await WRITES["entry"](cluster.client("n2"))
        with pytest.raises(InvalidRequest, match="keeps serving"):
            await leave(cluster, "n2")

    simulate(scenario, system, nodes=1, spare=1)


def test_due_times_of_timers_are_no_unsent_writes_but_an_isolated_node_may_have_a_last_copy():
    ticking = System("ticking")

    @ticking.actor("clock")
    class Clock:
        @timer(every=10)
        def tick(self, ctx):
            pass

    async def scenario(cluster):
        await cluster.wait(30)
        cluster.partition("n3")
        await cluster.wait(50)
        with pytest.raises(InvalidRequest, match="may have the last copy"):
            await leave(cluster, "n3")

    simulate(scenario, ticking)


def test_all_nodes_leave_in_turn_right_after_a_write(warned):
    async def scenario(cluster):
        for name in "n3", "n2", "n1":
            client = cluster.client(name, timeout=60)
            await WRITES["entry"](client)
            await leave(cluster, name)
            await cluster.retire(name)
        assert 0 == warned()

    simulate(scenario, system)


@pytest.mark.long
@pytest.mark.parametrize("crashes", [False, True])
def test_absent_member_is_listed_with_its_last_contact_after_a_restart(crashes, warned):
    async def scenario(cluster):
        await restart(cluster, "n3", votes=False)
        assert () == (await cluster.client("n1").status()).absent
        await WRITES["entry"](cluster.client("n3"))
        await cluster.retire("n3")
        await cluster.wait(20)
        (before,) = (await cluster.client("n1").status()).absent
        await cluster.retire("n2")
        if crashes:
            cluster.crash("n1")
            cluster.start("n1")
            await cluster.wait(15)
        else:
            await restart(cluster, "n1")
        client = cluster.client("n1")
        status = await client.status()
        assert ["n2", "n3"] == [member.name for member in status.absent]
        assert 0 < before.heard_at_ms
        assert pytest.approx(before.heard_at_ms, abs=100) == status.absent[1].heard_at_ms
        assert ["alive", "absent", "absent"] == [member.state for member in await client.members()]
        assert [] == [warning for warning in status.warnings if "n3" in warning]
        assert 0 == warned()

    simulate(scenario, system)


def test_last_contact_with_an_absent_member_does_not_move_while_this_machine_is_suspended():
    async def scenario(cluster):
        await cluster.retire("n2")
        stopped_ms = cluster.now.timestamp() * 1_000
        cluster.suspend("n1", 3_600)
        await cluster.advance(3_610)
        (absent,) = (await cluster.client("n1").status()).absent
        assert pytest.approx(stopped_ms, abs=10_000) == absent.heard_at_ms

    simulate(scenario, system, nodes=2)


def test_sync_says_when_a_member_stopped():
    async def scenario(cluster):
        await cluster.retire("n2")
        await cluster.wait(2)
        with pytest.raises(CallError, match=r"n2 was last heard at \d{4}-.*, when it stopped"):
            await cluster.client("n1").sync(timeout=2)

    simulate(scenario, system, nodes=2)


@pytest.mark.long
def test_sync_and_status_count_a_node_that_never_finished_its_join():
    async def scenario(cluster):
        await cluster.store("n1", 1, "shop")
        cluster.limit_links(20_000)
        cluster.add("n2")
        await cluster.wait(5)
        cluster.partition("n2")
        await cluster.wait(40)
        client = cluster.client("n1")
        assert ["n2"] == [member.name for member in (await client.status()).absent]
        with pytest.raises(CallError, match="n2 was last heard"):
            await client.sync(timeout=2)

    simulate(scenario, system, nodes=1, spare=1)
