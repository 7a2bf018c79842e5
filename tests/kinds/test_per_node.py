"""A per-node actor does its work on its own node, with or without a majority, and never anywhere else."""

import asyncio

import pytest

from crdtmesh.sdk import DefinitionError, Host, InvalidRequest, RegistrationRefused, System, UnknownActor, action, timer
from crdtmesh.testing import ActorTestKit, simulated
from tests.applications import machines
from tests.kinds.farm import DAILY, RAN, SYSTEM, farm, on_farm, ran_at

pytestmark = pytest.mark.slow


@pytest.mark.long
@on_farm(DAILY, per_node=True)
async def test_cron_runs_once_on_each_node_without_a_majority(cluster):
    cluster.stop("n2")
    cluster.partition("n3")
    cluster.restart("n3")
    await cluster.advance("11m")
    assert sorted(RAN) == [("n1", "cron"), ("n3", "cron")]
    cluster.crash("n3")
    await cluster.recover()
    await cluster.advance("2m")
    assert sorted(RAN) == [("n1", "cron"), ("n2", "cron"), ("n3", "cron")]


@pytest.mark.long
@on_farm(per_node=True)
async def test_delivered_call_runs_offline_after_a_restart(cluster):
    await cluster.client("n1").send(SYSTEM, "gateway", "open", "close", node="n3", delay="5m")
    await cluster.advance("1m")
    cluster.partition("n3")
    cluster.crash("n3")
    await cluster.advance("6m")
    cluster.restart("n3")
    await cluster.advance("1m")
    assert RAN == [("n3", "close")]
    await cluster.recover()
    assert (await cluster.dead_letters(), RAN) == ([], [("n3", "close")])


@pytest.mark.long
@on_farm(per_node=True)
async def test_call_waits_for_its_node_and_never_fails_over(cluster):
    cluster.stop("n3")
    await cluster.advance("26h")
    client = cluster.client("n1")
    await client.send(SYSTEM, "gateway", "open", "kept", node="n3", delay=0)
    with pytest.raises(UnknownActor, match="never hosted"):
        await client.send(SYSTEM, "gateway", "open", "misspelt", node="n33", delay=0)
    await cluster.advance("10m")
    assert RAN == []
    await cluster.recover()
    await cluster.settle()
    assert RAN == [("n3", "kept")]


@pytest.mark.long
@on_farm({"cron": "0 * * * *"}, per_node=True)
async def test_night_without_a_host_leaves_one_occurrence(cluster):
    cluster.stop("n3.host")
    await cluster.advance("8h")
    cluster.restart("n3.host")
    await cluster.advance("2m")
    assert RAN.count(("n3", "cron")) == 1, RAN.count(("n3", "cron"))


@pytest.mark.long
@on_farm(DAILY, per_node=True)
async def test_cron_goes_on_after_a_clock_was_far_ahead(cluster):
    cluster.partition("n3")
    cluster.skew("n3", "400d")
    await cluster.advance("1h")
    cluster.skew("n3", 0)
    await cluster.advance("1h")
    RAN.clear()
    await cluster.advance("24h")
    assert RAN.count(("n3", "cron")) == 1, RAN


@pytest.mark.long
@on_farm(DAILY, per_node=True)
async def test_start_in_1970_closes_the_valve_and_repeats_nothing(cluster):
    """A power cut at 05:02, and no battery. The node counts on from its disk, but cannot judge expiry."""
    await cluster.advance("10m")
    await cluster.client("n3").send(SYSTEM, "gateway", "open", "close", node="n3", delay="20m")
    await cluster.client("n3").send(SYSTEM, "gateway", "open", "stale", node="n3", delay="5m", expires="10m")
    await cluster.advance("1m")
    cluster.partition("n3")
    cluster.crash("n3")
    await cluster.advance("1h")
    cluster.skew("n3", 60 - cluster.now.timestamp())
    cluster.restart("n3")
    await cluster.advance("6h")
    assert (offline := [what for node, what in RAN if node == "n3"]) == ["cron", "close"], offline
    await cluster.recover()
    await cluster.advance("2m")
    assert [what for node, what in RAN if node == "n3"] == offline
    assert len(await cluster.dead_letters()) == 1


@pytest.mark.long
@on_farm(per_node=True)
async def test_start_in_1970_does_not_count_on_from_a_clock_that_was_once_far_ahead(cluster):
    cluster.skew("n3", "400d")
    await cluster.client("n3").counter(SYSTEM, "litres").increment(1)
    cluster.skew("n3", 0)
    await cluster.advance("1m")
    await cluster.client("n3").send(SYSTEM, "gateway", "open", "close", node="n3", delay="2h")
    cluster.partition("n3")
    cluster.skew("n3", 60 - cluster.now.timestamp())
    for _ in range(2):
        cluster.crash("n3")
        cluster.restart("n3")
        await cluster.advance("58m")
    assert "close" not in ran_at("n3")
    await cluster.advance("10m")
    assert ran_at("n3").count("close") == 1


async def cut_power(cluster, duration, *, unset):
    """Restarts all machines after a time. The clocks of the nodes `unset` then show 1970."""
    await cluster.advance(5)
    for node in cluster.names:
        cluster.crash(node)
    await cluster.advance(duration)
    for node in unset:
        cluster.skew(node, 60 - cluster.now.timestamp())
    for node in cluster.names:
        cluster.restart(node)


@pytest.mark.long
@on_farm(per_node=True)
async def test_voters_without_a_set_clock_do_not_extend_expiry(cluster):
    client = cluster.client("n1")
    for node in ("n1", "n2"):
        await client.send(SYSTEM, "gateway", "open", "stale", node=node, delay="1m", expires="10m")
        await client.send(SYSTEM, "gateway", "open", "in time", node=node, delay="1m", expires="9h")
    await cut_power(cluster, "8h", unset=["n2", "n3"])
    await cluster.advance("3m")
    assert [("n1", "in time"), ("n2", "in time")] == sorted(RAN)


@pytest.mark.long
@on_farm(per_node=True)
async def test_new_work_does_not_expire_while_most_voters_lack_a_set_clock(cluster):
    await cut_power(cluster, "8h", unset=["n2", "n3"])
    await cluster.advance("2m")
    for node in cluster.names:
        await cluster.client(node).send(SYSTEM, "gateway", "open", "new", node=node, delay="1m", expires="10m")
    await cluster.advance(50)
    assert [] == RAN
    await cluster.advance(20)
    assert [(node, "new") for node in cluster.names] == sorted(RAN)


@on_farm(per_node=True, count=1)
async def test_expiring_work_waits_for_a_clock_that_is_set_soon_after_the_start(cluster):
    await cluster.client("n1").send(SYSTEM, "gateway", "open", "in time", node="n1", delay=10, expires="30m")
    await cut_power(cluster, "2m", unset=["n1"])
    await cluster.advance(40)
    cluster.skew("n1", 0)
    await cluster.advance(10)
    assert ["in time"] == ran_at()


@on_farm(DAILY, per_node=True, count=1)
async def test_sole_node_makes_up_the_occurrence_that_it_missed_while_it_was_off(cluster):
    await cut_power(cluster, "15m", unset=[])
    await cluster.advance("1m")
    assert ["cron"] == ran_at()


@pytest.mark.long
@on_farm(DAILY, per_node=True, state=dict)
async def test_simulation_does_not_skip_the_first_turn_of_a_state_that_is_offline(cluster):
    cluster.partition("n3")
    await cluster.advance("15m")
    assert ["cron"] == ran_at("n3")


@pytest.mark.long
@on_farm(per_node=True)
async def test_own_work_does_not_wait_for_the_lease(cluster):
    await cluster.client("n3").send(SYSTEM, "gateway", "open", "close", node="n3", delay=65)
    await cluster.advance(60)
    cluster.partition("n3")
    await cluster.advance(7)
    assert RAN == [("n3", "close")]


@pytest.mark.long
@on_farm(per_node=True)
async def test_removed_node_runs_its_work_once(cluster):
    client = cluster.client("n1")
    await client.send(SYSTEM, "gateway", "open", "close", node="n3", delay="5m")
    await cluster.advance("1m")
    cluster.partition("n3")
    await cluster.advance("2m")
    await client.remove_member("n3")
    await cluster.advance("5m")
    assert [each for each in await client.kept_calls() if each.phase == "given up"] == []  # a retry would repeat it
    await cluster.recover()
    assert (await cluster.dead_letters(), RAN) == ([], [("n3", "close")])


@pytest.mark.long
@on_farm(per_node=True)
async def test_call_expires_behind_slow_turns(cluster):
    client = cluster.client("n3")
    for _ in range(3):
        await client.send(SYSTEM, "gateway", "rinse", node="n3", delay=0)
    await client.send(SYSTEM, "gateway", "open", "stale", node="n3", expires="30s")
    await cluster.advance("3m")
    assert ("n3", "stale") not in RAN
    assert len(await cluster.dead_letters()) == 1


@pytest.mark.long
@on_farm(per_node=True)
async def test_interrupted_call_may_have_run(cluster):
    await cluster.client("n3").send(SYSTEM, "gateway", "rinse", node="n3", expires="5m")
    await cluster.advance(5)
    cluster.crash("n3")
    await cluster.advance("10m")
    await cluster.recover()
    (letter,) = await cluster.dead_letters()
    assert RAN == [("n3", "rinse")]
    assert "may have run" in letter.reason


@pytest.mark.long
@on_farm(per_node=True, count=2)
async def test_slow_clock_of_one_of_two_nodes_does_not_extend_expiry(cluster):
    cluster.partition("n2")
    cluster.skew("n2", "-3h")
    await cluster.advance("2m")
    await cluster.client("n1").send(SYSTEM, "gateway", "open", "stale", node="n2", expires="10m")
    await cluster.advance("2h")
    cluster.heal()
    await cluster.advance("4h")
    assert RAN == [], RAN


@pytest.mark.long
@on_farm(per_node=True)
async def test_fast_clock_of_the_sender_does_not_extend_expiry(cluster):
    cluster.partition("n1")
    cluster.skew("n1", "1d")
    await cluster.advance("2m")
    await cluster.client("n1").send(SYSTEM, "gateway", "open", "stale", node="n3", expires="10m")
    await cluster.advance("8h")
    await cluster.recover()
    await cluster.advance("1m")
    assert RAN == []
    assert len(await cluster.dead_letters()) == 1


@pytest.mark.long
@on_farm(per_node=True)
async def test_effect_without_a_node_stays_on_a_per_node_actors_own(cluster):
    client = cluster.client("n1")
    await client.invoke(SYSTEM, "gateway", "request", {"what": "own", "terms": {"delay": 1}}, node="n2")
    await client.invoke(SYSTEM, "gateway", "request", {"what": "other", "terms": {"node": "n3"}}, node="n2")
    await client.invoke(SYSTEM, "office", "request", {"what": "office", "terms": {"node": "n1", "delay": 1}})
    await cluster.advance("1m")
    assert [("n1", "office"), ("n2", "own"), ("n3", "other")] == sorted(RAN)


@pytest.mark.long
@on_farm(per_node=True)
async def test_each_node_gets_a_durable_message_and_a_call_to_all(cluster):
    client = cluster.client("n1")
    assert {node: node for node in cluster.names} == await client.everywhere(SYSTEM, "gateway", "open", "all")
    cluster.stop("n3")
    await client.publish(SYSTEM, "orders", "order", keep=True)
    await cluster.advance("1m")
    await cluster.recover()
    await cluster.advance("1m")
    assert [["all", "order"]] * 3 == [ran_at(node) for node in cluster.names]


@pytest.mark.long
@on_farm(per_node=True)
async def test_requests_that_no_node_could_serve_are_refused(cluster):
    client = cluster.client("n1")
    for words, request in {
        "name one with node=": lambda: client.invoke(SYSTEM, "gateway", "open", "x"),
        "name one with node= or": lambda: client.send(SYSTEM, "gateway", "open", "x", delay=0),
        "runs no jobs": lambda: client.submit(SYSTEM, "n1", "open", "x", parent="gateway"),
        "per-node": lambda: client.spawn(SYSTEM, "n9", parent="gateway"),
        "is a member": lambda: client.delete(SYSTEM, "n3", parent="gateway"),
    }.items():
        with pytest.raises(InvalidRequest, match=words):
            await request()
    assert [] == RAN


@on_farm(per_node=True)
async def test_removed_nodes_instance_gets_no_calls_and_can_be_deleted(cluster):
    client = cluster.client("n1")
    cluster.stop("n3")
    await cluster.advance("2m")
    await client.remove_member("n3")
    await cluster.advance("1m")
    with pytest.raises(UnknownActor, match="no longer a member"):
        await client.send(SYSTEM, "gateway", "open", "late", node="n3", delay=0)
    await client.delete(SYSTEM, "n3", parent="gateway")
    assert ["n1", "n2"] == sorted(each.name for each in await client.instances(SYSTEM, parent="gateway"))


@on_farm(per_node=True)
async def test_changing_per_node_needs_a_new_name(cluster):
    with pytest.raises(RegistrationRefused, match="needs a new name"):
        await asyncio.wait_for(Host(farm(), cluster.address("n1")).run(), 3)


@pytest.mark.long
def test_restored_node_repeats_no_occurrence_and_no_call():
    async def scenario(cluster):
        RAN.clear()
        await cluster.advance(10)
        await cluster.client("n3").send(SYSTEM, "gateway", "open", "close", node="n3", delay="5m")
        await cluster.wait(3)
        backup = cluster.back_up("n3")
        await cluster.advance("25h")
        assert ["close", "cron"] == sorted(set(before := ran_at("n3")))
        cluster.crash("n3")
        cluster.put_back("n3", backup)
        cluster.partition("n3")
        cluster.restart("n3")
        await cluster.advance("3m")
        assert before == ran_at("n3")
        await cluster.recover()
        await cluster.advance("1m")
        assert before == ran_at("n3")

    machines.simulate(scenario, farm(DAILY, per_node=True))


meters = System(SYSTEM)


@meters.actor("meter", per_node=True, state=dict)
class Meter:
    @action
    def add(self, ctx):
        ctx.state["added"] = ctx.state.get("added", 0) + 1
        return ctx.state["added"]

    @timer(every="1m")
    def sample(self, ctx):
        ctx.state["samples"] = ctx.state.get("samples", 0) + 1


@pytest.mark.long
@simulated(meters, seeds=1)
async def test_each_node_writes_its_own_state_offline_and_replicates_it_later(cluster):
    await cluster.advance(10)
    cluster.partition("n3")
    cluster.restart("n3")
    await cluster.advance("5m")
    for count in (1, 2):
        assert count == await cluster.client("n3").invoke(SYSTEM, "meter", "add", node="n3")
    offline = await cluster.client("n3").invoke(SYSTEM, "meter", "get", node="n3")
    assert offline["samples"] >= 3
    await cluster.recover()
    assert 1 == await cluster.client("n3").invoke(SYSTEM, "meter", "add", node="n1")
    assert 3 == await cluster.client("n1").invoke(SYSTEM, "meter", "add", node="n3")


def two_meters(first, **options):
    system = System(SYSTEM)
    system.actor(first, per_node=True, state=dict, **options)(Meter)
    system.actor("other", per_node=True, state=dict)(Meter)
    return system


@pytest.mark.long
@simulated(two_meters("meter"), seeds=1)
async def test_two_per_node_actors_keep_their_own_states_and_work_through_a_rename(cluster):
    client = cluster.client("n1")
    await cluster.advance(10)
    for name in ("meter", "meter", "other"):
        await client.invoke(SYSTEM, name, "add", node="n2")
    await client.send(SYSTEM, "meter", "add", node="n2", delay="2m")
    for node in cluster.names:
        cluster.restart(f"{node}.host", two_meters("gauge", was="meter"))
    await cluster.advance("5m")
    assert 4 == await client.invoke(SYSTEM, "gauge", "add", node="n2")
    assert 2 == await client.invoke(SYSTEM, "other", "add", node="n2")
    for name in ("gauge", "other"):
        assert (await client.invoke(SYSTEM, name, "get", node="n3"))["samples"] >= 3
    assert [] == await cluster.dead_letters()


@pytest.mark.parametrize(
    "options",
    [
        {"state": dict, "history": "1d"},
        {"state": dict, "ttl": "1d"},
        {"state": dict, "write": "majority"},
        {"state": dict, "placement": "available"},
        {"concurrent": True},
        {"unnamed": True},
    ],
    ids=lambda options: [*options][-1],
)
def test_unsupported_option_is_refused_when_it_is_declared(options):
    with pytest.raises(DefinitionError, match=f"{[*options][-1]}: .*per-node"):
        farm(per_node=True, **options)


async def test_the_test_kits_have_one_instance():
    assert 1 == await ActorTestKit(meters).invoke(SYSTEM, "meter", "add")
    async with ActorTestKit.running(meters) as kit:
        await kit.advance("150s")
        assert {"samples": 2} == await kit.invoke(SYSTEM, "meter", "get", node="kit")
