"""Direct updates at a node that has missed a write, or has no host of their actor."""

import asyncio

import pytest

from crdtmesh.sdk import CallTimeout
from crdtmesh.sdk.entries.json_values import plain_json
from tests.applications.machines import simulate
from tests.kinds.behind.states import other, shop, timed

pytestmark = pytest.mark.long


def test_value_that_an_offline_set_replaces_can_be_recovered():
    async def scenario(cluster):
        state = cluster.client("n2").state
        cluster.partition("n1")
        assert (await state.compare_and_set("shop", "seat", None, "anna")).applied
        await cluster.client("n1").register("shop", "seat").set("bert")
        await cluster.recover()
        await cluster.advance(30)
        saved = await state.get("shop", "seat", "LWWMap")
        assert ["anna"] == list(plain_json(saved.value).values())
        await state.delete("shop", "seat")
        assert await state.get("shop", "seat", "LWWMap") is None

    simulate(scenario, shop)


@pytest.mark.parametrize("behind_s", [0, 1])
def test_majority_set_after_the_first_compare_and_set_wins(behind_s):
    """Wrong: letting the ballot or the later clock win; a saved value that hides or outlasts the register."""

    async def scenario(cluster):
        state = cluster.client("n2").state
        await cluster.client("n2").counter("shop", "warm", write="all").increment()
        cluster.skew("n1", -behind_s)
        await cluster.advance(3)
        cluster.partition("n1")
        await cluster.advance(0.5)
        await state.compare_and_set("shop", "seat", None, "anna")
        asyncio.get_running_loop().call_later(0.3, cluster.heal)
        await cluster.client("n1").register("shop", "seat", write="majority").set("bert")
        await cluster.advance(20)
        assert "bert" == (await state.get("shop", "seat")).value
        assert ["bert"] == [entry.value async for entry in state.list("shop", "seat")]
        await state.delete("shop", "seat")
        await cluster.advance(60)
        assert None is await state.get("shop", "seat")
        assert [] == [entry async for entry in state.list("shop", "seat")]

    simulate(scenario, shop)


@pytest.mark.parametrize("how", ["control", "without a host"])
def test_direct_update_of_a_majority_actor_survives_its_node(how):
    async def scenario(cluster):
        if how != "control":
            cluster.restart("n1", other)
        await cluster.advance(15)
        cluster.partition("n1")  # for half a second, which nobody notices
        healing = asyncio.get_running_loop().call_later(0.5, cluster.heal)
        await cluster.client("n1").set("shop", "audit").add("paid")
        cluster.crash("n1")
        healing.cancel()
        assert {"paid"} == set(await cluster.client("n2").set("shop", "audit", read="majority").get())

    simulate(scenario, shop)


@pytest.mark.parametrize("offline_s", [0, 60])
def test_node_without_a_host_updates_offline_only_at_a_level_of_its_own(offline_s):
    async def scenario(cluster):
        cluster.restart("n1", other)
        await cluster.advance(15)
        cluster.partition("n1")
        await cluster.advance(offline_s)
        with pytest.raises(CallTimeout, match="actor shop/audit declares the level majority"):
            await cluster.client("n1").set("shop", "audit", timeout=1).add("paid")
        _, took_s = await timed(cluster.client("n1").set("shop", "audit", write="local").add("paid"))
        assert took_s < 0.1

    simulate(scenario, shop)


def test_single_writer_state_requires_the_announced_level():
    async def scenario(cluster):
        await cluster.client("n2").invoke("shop", "safe", "add", "first")
        cluster.restart("n1", other)
        await cluster.wait(15)
        safe = cluster.client("n1").register("shop", "safe", timeout=2)
        await safe.set({"warm": 1})
        cluster.pause("n3", 10)
        with pytest.raises(CallTimeout, match="actor shop/safe declares the level all"):
            await safe.set({"second": 1})

    simulate(scenario, shop)


def test_compare_and_set_matches_the_current_state():
    async def scenario(cluster):
        office = cluster.client("n2")
        await office.invoke("shop", "menu", "add", "soup")
        await cluster.advance(1)
        cluster.crash("n1")
        await cluster.advance(30)
        await office.invoke("shop", "menu", "add", "main")
        cluster.delay_links(50)
        cluster.restart("n1", other)
        assert (
            await cluster.client("n1").state.compare_and_set("shop", "menu", {"soup": 1, "main": 1}, {"tea": 1})
        ).applied
        await cluster.advance(3)
        assert ["tea"] == await office.invoke("shop", "menu", "items")

    simulate(scenario, shop)


def test_swap_at_a_node_that_lacks_the_state_and_a_host_stores_a_readable_state():
    async def scenario(cluster):
        office = cluster.client("n2")
        cluster.crash("n1")
        await cluster.advance(30)
        await office.invoke("shop", "menu", "add", "soup")
        cluster.delay_links(50)
        cluster.restart("n1", other)
        await cluster.client("n1").state.swap("shop", "menu", {"tea": 1})
        await cluster.advance(3)
        assert ["tea"] == await office.invoke("shop", "menu", "items")

    simulate(scenario, shop)


def test_majority_deletion_removes_earlier_writes_and_spares_those_after_its_reply():
    """Wrong: skipping the deletion if the entry is written while it reads."""

    async def scenario(cluster):
        till, office = cluster.client("n1"), cluster.client("n2")
        await office.counter("shop", "warm", write="all").increment()
        cluster.partition("n1")
        await office.set("shop", "cart", write="majority").add("before")
        deleting = asyncio.ensure_future(till.set("shop", "cart", write="majority").delete())
        await cluster.advance(0.2)
        await till.set("shop", "cart").add("during")
        cluster.heal()
        await deleting
        await till.set("shop", "cart").add("after")
        await cluster.advance(10)
        assert {"after"} == set(await office.set("shop", "cart").get()) - {"during"}

    simulate(scenario, shop)
