"""One node whose clock is wrong removes no entry, and a node without a majority still removes expired ones."""

from dataclasses import dataclass
from datetime import timedelta

import pytest

from crdtmesh.sdk import Context, PNCounter, System, action
from crdtmesh.testing import simulated
from tests.applications.machines import simulate

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]

NO_ACTORS = System("shop")  # hosts would keep their nodes reading the voters' clocks


async def isolated_for_a_day(cluster):
    cluster.partition("n3")
    cluster.skew("n3", "40d")
    await cluster.advance("26h")


async def beside_a_majority_while_a_voter_is_down(cluster):
    cluster.stop("n2")
    await cluster.advance("1m")
    cluster.skew("n3", "40d")
    await cluster.advance("26h")


async def writing_in_a_partition(cluster):
    cluster.partition("n3")
    cluster.skew("n3", "40d")
    await cluster.advance("5m")
    await cluster.client("n3").map("shop", "cart").put("eggs", 6)


@pytest.mark.long
@pytest.mark.parametrize("story", [isolated_for_a_day, beside_a_majority_while_a_voter_is_down, writing_in_a_partition])
def test_entry_outlives_one_fast_clock(story):
    @simulated(NO_ACTORS, seeds=1)
    async def run(cluster):
        cart = cluster.client("n1").map("shop", "cart", ttl="30d", write="all")
        await cart.put("milk", 2)
        await cluster.advance("1m")
        await story(cluster)
        await cluster.recover()
        await cluster.advance("1m")
        assert 2 == (await cart.get()).get("milk")

    run()


@pytest.mark.long
@pytest.mark.parametrize("is_isolated", [False, True])
def test_ttl_of_a_write_at_a_slow_clock_counts_from_the_time_of_the_voters(is_isolated):
    @simulated(NO_ACTORS, seeds=1)
    async def run(cluster):
        cluster.skew("n3", "-2h")
        await cluster.advance(10)
        if is_isolated:
            cluster.partition("n3")
            await cluster.advance("2m")
        await cluster.client("n3").map("shop", "cart", ttl="1h").put("milk", 2)
        requests = cluster.client("n3").counter("shop", "requests", ttl=10)
        for _ in range(2):
            assert 1 == await requests.increment(1)
            await cluster.advance(11)
            assert 0 == await requests.get()
        await cluster.recover()
        cart = cluster.client("n1").map("shop", "cart")
        await cluster.advance("55m")
        assert {"milk": 2} == await cart.get()
        await cluster.advance("6m")
        assert {} == await cart.get()

    run()


@pytest.mark.long
def test_node_without_hosts_notices_that_the_other_voters_have_corrected_their_clocks():
    async def scenario(cluster):
        for node in "n2", "n3":
            cluster.skew(node, "8h")
        await cluster.wait(5)
        cluster.stop("n1.host")
        await cluster.wait(100)  # its lease is no longer renewed
        for node in "n2", "n3":
            cluster.skew(node, 0)
        await cluster.wait(15)
        await cluster.client("n2").map("shop", "cart", ttl="1h", write="all").put("milk", 2)
        assert {"milk": 2} == await cluster.client("n1").map("shop", "cart").get()

    simulate(scenario, NO_ACTORS)


def test_right_clock_shows_an_entry_again_once_the_other_voters_have_corrected_theirs():
    async def scenario(cluster):
        cart = cluster.client("n1").map("shop", "cart", ttl="1h", write="all")
        await cart.put("milk", 2)
        for ahead, expected in ("8h", {}), (0, {"milk": 2}):
            for node in "n2", "n3":
                cluster.skew(node, ahead)
            await cluster.wait(6)
            assert expected == await cart.get()

    simulate(scenario, NO_ACTORS)


@pytest.mark.long
def test_non_voter_empties_no_entry_after_it_has_reached_only_the_voter_with_a_fast_clock():
    async def scenario(cluster):
        cluster.add("n3", votes=False)
        await cluster.wait(15)
        cart = cluster.client("n3").map("shop", "cart", ttl="1h")
        await cart.put("milk", 2)
        cluster.skew("n2", "8h")
        cluster.partition("n1")
        await cluster.wait(80)
        cluster.heal()
        await cluster.wait(40)
        await cart.put("tea", 1)
        assert {"milk": 2, "tea": 1} == await cart.get()

    simulate(scenario, NO_ACTORS, nodes=2, spare=1)


@dataclass
class Stock:
    count: int = 0


def shop():
    system = System("shop")

    class Adding:
        @action
        def add(self, ctx: Context[Stock]) -> int:
            ctx.state.count += 1
            return ctx.state.count

    system.actor("basket", state=Stock, unnamed=True, ttl="30d")(type("Basket", (Adding,), {}))
    system.actor("ledger", state=Stock, history="30d")(type("Ledger", (Adding,), {}))

    @system.actor("fees", state=PNCounter)
    class Fees:
        @action
        def charge(self, ctx: Context[PNCounter]) -> None:
            ctx.state.increment(1)

    return system


@pytest.mark.long
def test_fast_clock_without_a_majority_ends_no_instance_history_or_operation_id_and_claims_no_occurrence():
    @simulated(shop(), seeds=1)
    async def run(cluster):
        client = cluster.client("n3")
        await client.invoke("shop", "ann", "add", parent="basket")
        await client.invoke("shop", "ledger", "add")
        due = cluster.now + timedelta(days=20)
        await client.schedule("shop", "fees", "charge", cron=f"0 0 {due.day} {due.month} *", zone="UTC")
        cluster.partition("n3")
        sales = client.counter("shop", "sales")
        await sales.increment(1, operation_id="sale-1")
        cluster.skew("n3", "40d")
        await cluster.advance("5m")
        await sales.increment(1, operation_id="sale-1")
        await cluster.advance("5m")
        await cluster.recover()
        await cluster.advance("1m")

        assert 1 == await sales.get()
        assert 2 == await client.invoke("shop", "ann", "add", parent="basket")
        assert 1 == len([event async for event in client.history("shop", "ledger")])
        assert 0 == await client.counter("shop", "fees").get()

    run()


@pytest.mark.long
@pytest.mark.parametrize(("node", "absent_s"), [("n1", 65), ("n2", 5)])  # a clock's reading lasts 60 s
def test_two_fast_clocks_of_five_end_nothing_although_two_other_voters_are_absent(node, absent_s):
    async def scenario(cluster):
        client = cluster.client(node)
        cart = client.map("shop", "cart", ttl="30d", write="all")
        await cart.put("milk", 2)
        await client.invoke("shop", "ann", "add", parent="basket")
        await client.invoke("shop", "ledger", "add")
        await client.send("shop", "fees", "charge", delay="20d")
        cluster.partition("n4", "n5")
        await cluster.wait(absent_s)
        for fast in "n2", "n3":
            cluster.skew(fast, "40d")
        await cluster.wait(70)
        await client.map("shop", "cart").put("tea", 1)
        await cluster.wait(5)
        for fast in "n2", "n3":
            cluster.skew(fast, 0)
        cluster.heal()
        await cluster.wait(20)

        found = {
            "cart": await cart.get(),
            "basket": await client.invoke("shop", "ann", "add", parent="basket"),
            "events": len([event async for event in client.history("shop", "ledger")]),
            "fees": await client.counter("shop", "fees").get(),
        }
        assert {"cart": {"milk": 2, "tea": 1}, "basket": 2, "events": 1, "fees": 0} == found

    simulate(scenario, shop(), nodes=5)


@pytest.mark.long
def test_till_that_is_offline_for_35_days_removes_its_short_lived_keys():
    @simulated(NO_ACTORS, seeds=1, count=2)
    async def run(cluster):
        await cluster.advance("1m")
        cluster.partition("n2")
        till = cluster.client("n2")
        for week in range(5):
            await till.map("shop", f"basket-{week}", ttl="30m").put("milk", 1)
            await cluster.advance("7d")
            assert not (await till.explain("shop", f"basket-{week}", "LWWMap")).found

    run()
