"""What clients and operators see of a join that is interrupted."""

import asyncio

import pytest

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing.cluster.runs import play
from crdtmesh.testing.cluster.world.shapes import PathShape
from tests.applications.machines import machines_of, without_machines

pytestmark = pytest.mark.slow

system = System("shop")


class Items:
    @action
    def add(self, ctx: Context, item: str) -> list[str]:
        ctx.state.setdefault("items", []).append(item)
        return ctx.state["items"]


system.actor("account", state=dict)(Items)
system.actor("cart", state=dict, write="local")(Items)
system.actor("session", state=dict, unnamed=True, ttl=5)(Items)


tills = System("tills")
HELD_WORK = {
    "message": lambda ctx: ctx.broadcast("sales", "work", keep=True),
    "named call": lambda ctx: ctx.effect("till", "add", "work", keep=True, call_id="receipt"),
    "named delayed call": lambda ctx: ctx.effect("till", "add", "work", delay=1, call_id="reminder"),
}
"""Work for which a node holds the turn's result until it has its cluster's state."""


@tills.actor("till", state="ORSet")  # a CRDT actor runs at the node that is called
class Till:
    @action
    def sell(self, ctx: Context, work: str) -> None:
        ctx.state.add("sale")
        HELD_WORK[work](ctx)

    @action
    def add(self, ctx: Context, item: str) -> list[str]:
        ctx.state.add(item)
        return sorted(ctx.state)


def simulate(scenario, absent=("n1", "n2"), systems=(system,)):
    with without_machines(absent):
        run = play(lambda cluster: scenario(cluster, machines_of(cluster)), systems, 1, count=3)
    if run.error is not None:
        raise run.error


async def warnings_at(cluster, node):
    return "\n".join((await cluster.client(node).status()).warnings)


async def until(machines, check, step_s=0.1):
    async with asyncio.timeout(60):
        while not check():
            await machines.wait(step_s)


def voters_at(machines, node):
    return machines.latest[node].engine.replica.voter_list().voters


async def lose_the_source(cluster, machines, *new, **settings):
    await cluster.client("n3").invoke("shop", "cart", "add", "old")
    await machines.fill(6)
    machines.add(*new, **settings)
    await machines.wait(1.5)
    cluster.crash("n3")
    await machines.wait(20)


def test_node_with_part_of_the_data_waits_for_its_source_also_after_a_restart():
    async def scenario(cluster, machines):
        await lose_the_source(cluster, machines, "n1", "n2")
        assert not machines.is_ready("n1")
        assert not machines.is_ready("n2")

        cluster.crash("n1")
        cluster.restart("n1")
        await until(machines, lambda: machines.is_ready("n1"))
        assert "the transfer from 'n3' was interrupted" in await warnings_at(cluster, "n1")
        client = cluster.client("n1")
        for request in (
            lambda: client.invoke("shop", "cart", "add", "lost"),
            lambda: client.publish("shop", "sales", 1, keep=True),
        ):
            with pytest.raises(CallError, match="has not received its cluster's state from 'n3'"):
                await request()

        await cluster.recover()
        assert ["old", "new"] == await client.invoke("shop", "cart", "add", "new")

    simulate(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("work", HELD_WORK)
def test_work_that_times_out_at_an_incomplete_node_frees_its_actor_and_stores_nothing(work):
    async def scenario(cluster, machines):
        await lose_the_source(cluster, machines, "n1")
        cluster.crash("n1")  # with an incomplete copy, it becomes ready only after a restart
        cluster.restart("n1")
        await until(machines, lambda: machines.is_ready("n1"))
        client = cluster.client("n1")
        with pytest.raises(CallError):
            await client.invoke("tills", "till", "sell", work, timeout=2)
        await machines.wait(1)
        assert ["note"] == await client.invoke("tills", "till", "add", "note", timeout=2)

        cluster.restart("n3")
        await until(machines, lambda: "n1" in voters_at(machines, "n1"))
        await machines.wait(5)
        assert ["note"] == await client.invoke("tills", "till", "add", "note")

    simulate(scenario, systems=(system, tills))


def test_node_that_never_met_the_source_waits_for_it_too():
    async def scenario(cluster, machines):
        await lose_the_source(cluster, machines, "n2")
        machines.add("n1")
        await machines.wait(15)

        assert not machines.is_ready("n1")
        assert "n1" not in voters_at(machines, "n1")
        assert "members remove n3" in await warnings_at(cluster, "n1")

    simulate(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("node", "expected_nodes"), [("n1", 3), ("n2", 0)])
def test_removal_of_the_source_at_one_node_ends_all_waits_with_a_warning(node, expected_nodes):
    async def scenario(cluster, machines):
        await lose_the_source(cluster, machines, "n1", "n2", expected_nodes=expected_nodes)
        await cluster.client(node).remove_member("n3")
        await machines.wait(15)

        assert "copy is incomplete" in await warnings_at(cluster, node)
        for name in ("n1", "n2"):
            assert machines.is_ready(name)
            assert ("n1", "n2") == voters_at(machines, name)
            assert name in await cluster.client(name).invoke("shop", "cart", "add", name)

    simulate(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("settings", [{"votes": False}, {"voters_max": 3}])
def test_node_that_does_not_register_by_itself_replaces_its_removed_source(settings):
    async def scenario(cluster, machines):
        await machines.retire("n3")
        machines.add("n3", voters_max=settings.get("voters_max"))
        await until(machines, lambda: machines.is_ready("n3"))
        await machines.fill(6)
        machines.add("n1", **settings)
        await machines.wait(0.1)
        await until(machines, lambda: voters_at(machines, "n1"), 0.005)
        cluster.crash("n3")
        await machines.wait(20)
        assert "the transfer from 'n3' was interrupted" in await warnings_at(cluster, "n1")

        await cluster.client("n1").remove_member("n3")
        await until(machines, lambda: machines.is_ready("n1"))
        assert ["new"] == await cluster.client("n1").invoke("shop", "account", "add", "new")

    simulate(scenario)


def test_status_names_the_remedy_if_the_founder_dies_as_the_new_nodes_register():
    async def scenario(cluster, machines):
        await cluster.client("n3").invoke("shop", "account", "add", "old")
        machines.shape_links(PathShape(delay_ns_min=100_000_000, delay_ns_max=100_000_000))
        machines.add("n1", "n2", expected_nodes=3)
        await machines.wait(0.1)
        await until(machines, lambda: all(name in voters_at(machines, name) for name in ("n1", "n2")), 0.005)
        cluster.crash("n3")
        await machines.wait(20)

        assert "members remove n3 --force" in await warnings_at(cluster, "n1")
        await cluster.client("n1").remove_member("n3", force=True)
        await machines.wait(5)
        assert ["old", "new"] == await cluster.client("n1").invoke("shop", "account", "add", "new")

    simulate(scenario)


def test_voter_with_a_new_disk_is_ready_only_when_another_voter_may_stop():
    async def scenario(cluster, machines):
        await machines.fill(2)
        machines.shape_links(PathShape(delay_ns_min=100_000_000, delay_ns_max=101_000_000, bytes_per_s=500_000))
        await machines.retire("n3")
        machines.add("n3")
        await machines.wait(3)
        assert 0 == (await cluster.client("n1").status()).majority.may_be_away

        await until(machines, lambda: machines.is_ready("n3"))
        assert 1 == (await cluster.client("n3").status()).majority.may_be_away
        cluster.partition("n2")
        await machines.wait(15)
        assert ["new"] == await cluster.client("n1").invoke("shop", "account", "add", "new")

    simulate(scenario, absent=())


def test_abandoned_join_delays_expiry_until_the_peer_is_removed():
    async def scenario(cluster, machines):
        client = cluster.client("n3")
        await machines.fill(4)
        machines.add("n1")
        await machines.wait(1.5)
        cluster.crash("n1")
        await machines.wait(30)
        assert "'n1' became unreachable before it had joined" in await warnings_at(cluster, "n3")

        await client.remove_member("n1")
        await client.invoke("shop", "ann", "add", "old", parent="session")
        await machines.wait(30)
        assert "n1" not in await warnings_at(cluster, "n3")
        assert [] == await client.instances("shop", parent="session")

    simulate(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("non_voters", "voters"),
    [(["n1"], ["n3"]), (["n1", "n2"], ["n3"]), (["n1"], ["n2", "n3"])],
    ids=["one of each", "two non-voters", "two voters"],
)
def test_non_voter_removes_the_last_voters_only_by_force(non_voters, voters):
    async def scenario(cluster, machines):
        machines.add(*non_voters, votes=False)
        await machines.wait(6)
        client = cluster.client("n1")
        await client.invoke("shop", "account", "add", "old")
        for name in voters:
            await machines.retire(name)
        await machines.wait(20)

        for name in voters:
            with pytest.raises(CallError, match=rf"'{name}' stays on the voter list.*--force"):
                await client.remove_member(name)
            assert "older version" not in await warnings_at(cluster, "n1")
            await client.remove_member(name, force=True)
        assert ["old", "new"] == await client.invoke("shop", "account", "add", "new")

    simulate(scenario, absent={"n1", "n2"}.difference(voters))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("absent", "non_voters", "lost"),
    [(["n1"], [], ["n2"]), ([], [], ["n1", "n2"]), (["n1"], ["n1"], ["n2"]), (["n1"], ["n1"], ["n2", "n1"])],
    ids=["two voters", "three voters", "surviving non-voter", "lost non-voter"],
)
def test_restored_voter_counts_once_all_other_voters_are_removed(absent, non_voters, lost):
    async def scenario(cluster, machines):
        machines.add(*non_voters, votes=False)
        await machines.wait(6)
        client = cluster.client("n3")
        await client.invoke("shop", "account", "add", "old")
        for name in (*lost, "n3"):
            await machines.retire(name)
        machines.restore("n3")
        await machines.wait(6)

        for name in lost:
            await client.remove_member(name, force=len(lost) > 1)
        assert ["old", "new"] == await client.invoke("shop", "account", "add", "new")
        await until(machines, lambda: machines.is_ready("n3"))

    simulate(scenario, absent)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source_votes", [True, False])
def test_voter_with_a_new_disk_counts_once_its_only_source_is_removed(source_votes):
    async def scenario(cluster, machines):
        machines.add("n2", votes=source_votes)
        await machines.wait(6)
        await machines.fill(6)
        await machines.retire("n3")
        machines.add("n3")
        await machines.wait(0.1)
        await until(machines, lambda: voters_at(machines, "n3"), 0.005)
        cluster.crash("n2")
        await machines.wait(20)

        await cluster.client("n3").remove_member("unknown")
        assert machines.latest["n3"].engine.replica.bootstrap.is_uncounted
        await cluster.client("n3").remove_member("n2")
        assert ["new"] == await cluster.client("n3").invoke("shop", "account", "add", "new")

    simulate(scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("offline_s", "expected"), [(0.5, ["old", "missed", "new"]), (60, ["old", "new"])])
def test_local_writer_at_a_restarted_node_waits_briefly_for_links(offline_s, expected):
    async def scenario(cluster, machines):
        await cluster.client("n1").invoke("shop", "cart", "add", "old")
        await machines.wait(1)
        cluster.crash("n1")
        await machines.wait(20)
        await cluster.client("n2").invoke("shop", "cart", "add", "missed")
        await machines.wait(1)

        cluster.partition("n1")
        cluster.restart("n1")
        healing = asyncio.get_running_loop().call_later(offline_s, cluster.heal)
        assert expected == await cluster.client("n1").invoke("shop", "cart", "add", "new", timeout=4)
        healing.cancel()

    simulate(scenario, absent=())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("timeout_s", [0.25, 1])
def test_local_writer_meets_a_short_timeout_after_an_offline_restart(timeout_s):
    async def scenario(cluster, machines):
        await cluster.client("n1").invoke("shop", "cart", "add", "old")
        await machines.wait(1)
        for node in cluster.names:
            cluster.crash(node)
        cluster.restart("n1")
        await machines.wait(0.5)
        assert ["old", "new"] == await cluster.client("n1").invoke("shop", "cart", "add", "new", timeout=timeout_s)

    simulate(scenario, absent=())


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("sleeper", "other"), [("n1", "n2"), ("n2", "n3"), ("n3", "n1")])
def test_local_writer_keeps_what_was_written_during_each_sleep_of_a_node(sleeper, other):
    async def scenario(cluster, machines):
        items = await cluster.client(sleeper).invoke("shop", "cart", "add", "old")
        for _ in range(2):
            await machines.wait(5)
            cluster.pause(sleeper, 20)
            await machines.wait(18)
            await cluster.client(other).invoke("shop", "cart", "add", "missed")
            items += ["missed", "new"]
            assert items == await cluster.client(sleeper).invoke("shop", "cart", "add", "new")

    simulate(scenario, absent=())
