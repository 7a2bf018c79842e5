"""One node whose clock is far ahead removes no entry, and a node without a majority still removes expired ones."""

import pytest

from crdtmesh.sdk import System
from crdtmesh.testing import simulated

# The nodes have no hosts, which would keep them reading the voters' clocks.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]

NO_ACTORS = System("shop")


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
